package model

import (
	"context"
	"sync"
)

// Signal wakes the goroutines that wait for a condition. Its zero value is ready for use.
type Signal struct {
	mu     sync.Mutex
	raised chan struct{} // nil while nobody waits
}

// Raise has the waiters check their conditions again.
func (s *Signal) Raise() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.raised != nil {
		close(s.raised)
		s.raised = nil
	}
}

func (s *Signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.raised == nil {
		s.raised = make(chan struct{})
	}

	return s.raised
}

// Await waits until a condition holds. It returns false if ctx ends first.
func (s *Signal) Await(ctx context.Context, holds func() bool) bool {
	for ctx.Err() == nil {
		if holds() {
			return true
		}

		raised := s.next()
		if holds() {
			return true
		}

		select {
		case <-raised:
		case <-ctx.Done():
		}
	}

	return false
}
