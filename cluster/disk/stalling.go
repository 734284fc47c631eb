package disk

import (
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// Stalling is a file system for tests whose operations can be made to hang, as on a network volume that has lost its server.
type Stalling struct {
	removals

	mu     sync.Mutex
	stalls []*stall
	syncs  int
	hook   func(op Ops, path string) error // may be nil
}

// Ops is a class of operations of a [Stalling].
type Ops int

// For [Stalling.Stall], each class includes Syncs, and Everything includes all classes. Removals are never stalled.
const (
	Syncs  Ops = iota // stalling only syncs: written data goes into a cache, but does not reach the disk
	Writes            // stalling writes too, as when that cache is full
	Everything
	Names // creating, linking, renaming and removing files and directories
)

type stall struct {
	pathPrefix string // ends with a separator
	ops        Ops
	resumed    chan struct{}
}

// NewStalling returns a Stalling that wraps fsys.
func NewStalling(fsys FS) *Stalling {
	s := &Stalling{}
	s.removals = removals{observed{fsys, s}, s.intercept}
	return s
}

// Stall makes operations on a file, or on a directory and everything below it, wait until resume is called. The waiting
// operations then take effect.
func (s *Stalling) Stall(path string, ops Ops) (resume func()) {
	added := &stall{asDir(path), ops, make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stalls = append(slices.Clip(s.stalls), added)
	return sync.OnceFunc(func() { close(added.resumed) })
}

// Intercept sets a function that is called before each operation, on the goroutine that performs it. op is Syncs, Writes or
// Names, or Everything for the other operations, which change nothing. The function may sleep. If it returns an error, the
// operation fails with that error, and has no effect. Passing nil removes the function.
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

// removals intercepts the removals, which observed passes through unobserved. It is a separate type so that these methods are in
// the method set of a Stalling value too.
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

// Synced returns the number of syncs that have begun.
func (s *Stalling) Synced() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.syncs
}

func asDir(path string) string {
	const separator = string(filepath.Separator)
	return strings.TrimSuffix(filepath.Clean(path), separator) + separator
}

func (s *Stalling) begin(op opKind, name string) (int, error) {
	s.mu.Lock()
	stalls := s.stalls
	if op == opSync {
		s.syncs++
	}
	s.mu.Unlock()

	for _, st := range stalls {
		matches := op == opSync || op.class == st.ops || st.ops == Everything
		if matches && strings.HasPrefix(asDir(name), st.pathPrefix) {
			<-st.resumed
		}
	}

	return 0, s.intercept(op.class, name)
}

func (s *Stalling) end(int) {}
