package disk

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Stalling is a file system whose operations can be made to wait, as on a network volume that has lost its server. For tests.
type Stalling struct {
	observed

	mu     sync.Mutex
	stalls []*stall
	syncs  int
}

// Ops says which operations of a [Stalling] wait.
type Ops int

// Each includes those before it.
const (
	Syncs  Ops = iota // what is written goes into a cache, and no further
	Writes            // the cache is full too
	Everything
)

type stall struct {
	below string // ends with a separator
	ops   Ops
	over  chan struct{}
}

// NewStalling returns a file system that does what another does.
func NewStalling(on FS) *Stalling {
	s := &Stalling{}
	s.observed = observed{on, s}
	return s
}

// Stall makes operations on a file, or on a directory and all below it, wait until resume is called. They take effect then.
func (s *Stalling) Stall(path string, ops Ops) (resume func()) {
	one := &stall{asDir(path), ops, make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stalls = append(slices.Clip(s.stalls), one)
	return sync.OnceFunc(func() { close(one.over) })
}

// Synced is how many syncs have begun.
func (s *Stalling) Synced() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.syncs
}

func asDir(path string) string {
	const separator = string(filepath.Separator)
	return strings.TrimSuffix(filepath.Clean(path), separator) + separator
}

func (s *Stalling) begin(op, name string) int {
	s.mu.Lock()
	stalls := s.stalls
	if op == opSync {
		s.syncs++
	}
	s.mu.Unlock()
	for _, one := range stalls {
		waits := op == opSync || op == opWrite && one.ops == Writes || one.ops == Everything
		if waits && strings.HasPrefix(asDir(name), one.below) {
			<-one.over
		}
	}
	return 0
}

func (s *Stalling) end(int) {}
