// Package porttest, which is internal, reserves TCP ports for tests that listen on a port, close it, and need it again, or that
// need several consecutive ports, as a silo does. It is an engine, and not for applications: see docs/stability.md.
//
// A port that the system picked is free for everybody again as soon as it is closed: the next listener on port 0 or the next
// connection may get it. Reserved ports lie below those that Linux, macOS and Windows pick by default, and processes that use
// this package do not take one another's ports.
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
	// MaxPorts is how many consecutive ports can be reserved.
	MaxPorts = blockSize - 1
	// blockSize is how many ports are reserved together. The first port of a block is never handed out: the process that listens
	// on it owns the block. The system closes that listener when the process dies.
	blockSize = 10
)

// held keeps the listeners that own blocks reachable, because the garbage collector would close an unreferenced listener.
var held sync.Map

// Reserve returns the first of n consecutive free ports on 127.0.0.1. They stay reserved until release is called.
func Reserve(n int) (first int, release func(), err error) {
	if n < 1 || n > MaxPorts {
		return 0, nil, errors.New("porttest: reserve " + strconv.Itoa(n) + " ports: between 1 and " + strconv.Itoa(MaxPorts) + " are possible")
	}

	const blocks = (highest - lowest) / blockSize
	for start, i := rand.IntN(blocks), 0; i < blocks; i++ {
		blockStart := lowest + (start+i)%blocks*blockSize
		guard, err := net.Listen("tcp", loopbackAddr(blockStart))
		if err != nil {
			continue
		}

		if areFree(blockStart+1, n) {
			held.Store(guard, nil)
			return blockStart + 1, func() {
				held.Delete(guard)
				_ = guard.Close()
			}, nil
		}

		_ = guard.Close()
	}

	return 0, nil, errors.New("porttest: no " + strconv.Itoa(n) + " free ports in a row on 127.0.0.1")
}

// areFree reports whether nobody outside this package listens on the n ports.
func areFree(first, n int) bool {
	for port := first; port < first+n; port++ {
		l, err := net.Listen("tcp", loopbackAddr(port))
		if err != nil {
			return false
		}
		_ = l.Close()
	}

	return true
}

func loopbackAddr(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// Addr returns an address on 127.0.0.1 whose port is reserved until the test ends. The next port is reserved too, for the Raft
// logs of a silo that starts at the address.
func Addr(t testing.TB) string {
	t.Helper()

	first, release, err := Reserve(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)

	return loopbackAddr(first)
}
