package backfill

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file keeps purses in use during a backfill. Each caller has purses of its own and remembers their amounts, so it
// notices a backfill that loses a write or converts a value twice.

// Load is callers that keep changing the states of the first purses. Each call must find what the call before has left.
type Load struct {
	stop    chan struct{}
	callers sync.WaitGroup

	mu      sync.Mutex
	amounts map[spot]int64
	took    []time.Duration
	failed  []error
	wrong   []error
}

type spot struct {
	key   string
	field Field
}

// StartLoad starts callers that share some purses, of which the n-th has n euros in the fields. Each pauses after a call.
func (c *Cluster) StartLoad(ctx context.Context, callers, purses int, pause time.Duration, fields ...Field) *Load {
	l := &Load{stop: make(chan struct{}), amounts: map[spot]int64{}}
	for first := range callers {
		l.callers.Go(func() {
			for i := 0; ; i++ {
				n := (first + i/len(fields)*callers) % (purses / callers * callers)
				l.raise(ctx, c, n, spot{Key(n), fields[i%len(fields)]})

				select {
				case <-time.After(pause):
				case <-l.stop:
					return
				case <-ctx.Done():
					return
				}
			}
		})
	}

	return l
}

// raise sets a state to one euro more. It repeats a call that fails.
func (l *Load) raise(ctx context.Context, c *Cluster, n int, at spot) {
	was := l.Amount(n, at.field)
	for tries := 0; ctx.Err() == nil; tries++ {
		began := time.Now()
		before, err := Do(ctx, c.Silo(n), at.key, Op{Field: at.field, Set: true, Euros: was + 1})
		l.mu.Lock()
		if err != nil {
			l.failed = append(l.failed, err)
			l.mu.Unlock()
			backoff.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		if before != was && (tries == 0 || before != was+1) {
			l.wrong = append(l.wrong, fmt.Errorf("%v has %d euros, and was given %d", at, before, was))
		}
		l.amounts[at], l.took = was+1, append(l.took, time.Since(began))
		l.mu.Unlock()

		return
	}
}

// Amount is what the n-th purse must have in a field.
func (l *Load) Amount(n int, f Field) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()

	if euros, changed := l.amounts[spot{Key(n), f}]; changed {
		return euros
	}

	return int64(n)
}

// Take returns how long the calls took that have succeeded since the last Take, and the errors of the others.
func (l *Load) Take() (took []time.Duration, failed []error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	took = l.took
	failed = l.failed
	l.took = nil
	l.failed = nil

	return took, failed
}

// Stop waits for the callers, and returns an error for each call that has found a wrong amount.
func (l *Load) Stop() (wrong []error) {
	close(l.stop)
	l.callers.Wait()
	return l.wrong
}
