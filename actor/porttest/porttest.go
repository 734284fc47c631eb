// Package porttest, which is internal, reserves TCP ports for tests that listen on a port, close it, and need it again,
// or that need several in a row, as a silo does.
// It is an engine, and not for applications: see docs/stability.md.
//
// A port that the system picked is free for everybody again as soon as it is closed: the next listener on port 0 or
// the next connection may get it. Reserved ports lie below those that Linux, macOS and Windows pick by default, and
// processes that use this package leave one another's alone.
package porttest

import (
	"errors"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
)

const (
	lowest, highest = 10000, 20000
	// MaxPorts is how many ports can be reserved in a row.
	MaxPorts = blockSize - 1
	// blockSize is how many ports are reserved together. The first one is never given away: who listens on it has
	// the block. The system closes it when the process dies.
	blockSize = 10
)

// held are the listeners that have blocks: one that nobody refers to would be closed.
var held sync.Map

// Reserve returns the first of n free ports in a row on 127.0.0.1. They stay reserved until release is called.
func Reserve(n int) (first int, release func(), err error) {
	if n < 1 || n > MaxPorts {
		return 0, nil, errors.New("porttest: reserve " + strconv.Itoa(n) + " ports: between 1 and " + strconv.Itoa(MaxPorts) + " are possible")
	}

	const blocks = (highest - lowest) / blockSize
	for start, i := rand.IntN(blocks), 0; i < blocks; i++ {
		at := lowest + (start+i)%blocks*blockSize
		guard, err := net.Listen("tcp", local(at))
		if err != nil {
			continue
		}

		if free(at+1, n) {
			held.Store(guard, nil)
			return at + 1, func() {
				held.Delete(guard)
				_ = guard.Close()
			}, nil
		}

		_ = guard.Close()
	}

	return 0, nil, errors.New("porttest: no " + strconv.Itoa(n) + " free ports in a row on 127.0.0.1")
}

// free says whether nobody outside this package listens on the n ports.
func free(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", local(port))
		if err != nil {
			return false
		}
		_ = l.Close()
	}

	return true
}

func local(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// Addr returns an address on 127.0.0.1 whose port is the test's own until it ends, and so is the next port, for the log
// of a silo that starts there.
func Addr(t testing.TB) string {
	t.Helper()

	first, release, err := Reserve(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)

	return local(first)
}
