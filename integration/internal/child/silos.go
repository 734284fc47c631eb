package child

import (
	"errors"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/actor/porttest"
)

// Silos are the processes of a cluster.
type Silos []*Process

// SpawnSilos starts n silos at once, because each waits for the others. Spawn starts silo i at addr. Join has the
// addresses of all, separated by commas. If one silo fails to start, the others are killed.
func SpawnSilos(n int, spawn func(i int, addr, join string) (*Process, error)) (_ Silos, join string, _ error) {
	addrs, err := SiloAddrs(n)
	if err != nil {
		return nil, "", err
	}

	s := make(Silos, n)
	join = strings.Join(addrs, ",")
	if err := Together(len(s), func(i int) (err error) {
		s[i], err = spawn(i, addrs[i], join)
		return err
	}); err != nil {
		s.Kill()
		return nil, "", err
	}

	return s, join, nil
}

// Stop stops all silos at the same time. If they stopped one by one, the last would wait for a majority that is gone.
func (s Silos) Stop() error {
	return Together(len(s), func(i int) error { return s[i].Stop() })
}

// Kill ends silos whose data nobody needs.
func (s Silos) Kill() {
	for _, p := range s {
		if p != nil {
			p.Kill()
		}
	}
}

// Together calls do for 0 to n-1 at once, and returns all errors.
func Together(n int, do func(i int) error) error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = do(i) })
	}

	all.Wait()
	return errors.Join(errs...)
}

// SiloAddrs returns addresses on loopback whose ports, and the ports after them, are this process's own until it ends.
func SiloAddrs(n int) ([]string, error) {
	var addrs []string
	for range n {
		port, _, err := porttest.Reserve(2)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	}

	return addrs, nil
}
