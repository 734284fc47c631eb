package disk

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Stalling is a file system whose operations can be made to wait, as on a network volume that has lost its server. For tests.
type Stalling struct {
	removals

	mu     sync.Mutex
	stalls []*stall
	syncs  int
	hook   func(op Ops, path string) error // may be nil
}

// Ops is a class of operations of a [Stalling].
type Ops int

// For [Stalling.Stall], each class includes Syncs, and Everything includes all. No removal is stalled.
const (
	Syncs  Ops = iota // what is written goes into a cache, and no further
	Writes            // the cache is full too
	Everything
	Names // creating, linking, renaming and removing files and directories
)

type stall struct {
	below string // ends with a separator
	ops   Ops
	over  chan struct{}
}

// NewStalling returns a file system that does what another does.
func NewStalling(on FS) *Stalling {
	s := &Stalling{}
	s.removals = removals{observed{on, s}, s.intercept}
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

// Intercept sets a function that is called before each operation, on the goroutine that makes it. Op is Syncs, Writes or
// Names, and Everything for the other operations, which change nothing. The function may sleep. If it returns an error, the
// operation fails with it, and has no effect. Nil removes the function.
func (s *Stalling) Intercept(f func(op Ops, path string) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = f
}

func (s *Stalling) intercept(op Ops, path string) error {
	s.mu.Lock()
	hook := s.hook
	s.mu.Unlock()

	if hook == nil {
		return nil
	}

	return hook(op, path)
}

// removals intercepts the operations that observed passes through. It is a type of its own, so that a Stalling has these
// methods as a value too.
type removals struct {
	observed
	before func(op Ops, path string) error
}

// Remove implements FS.
func (r removals) Remove(name string) error {
	if err := r.before(Names, name); err != nil {
		return err
	}
	return r.FS.Remove(name)
}

// RemoveAll implements FS.
func (r removals) RemoveAll(name string) error {
	if err := r.before(Names, name); err != nil {
		return err
	}
	return r.FS.RemoveAll(name)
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

func (s *Stalling) begin(op action, name string) (int, error) {
	s.mu.Lock()
	stalls := s.stalls
	if op == opSync {
		s.syncs++
	}
	s.mu.Unlock()

	for _, one := range stalls {
		waits := op == opSync || op.class == one.ops || one.ops == Everything
		if waits && strings.HasPrefix(asDir(name), one.below) {
			<-one.over
		}
	}

	return 0, s.intercept(op.class, name)
}

func (s *Stalling) end(int) {}
