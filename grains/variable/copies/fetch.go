package copies

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes the requests to replicas. A read with a wire.Tail waits for the deltas after a position, or returns the whole
// state if the replica does not know that position.

const (
	// Patience is the timeout for which a watch keeps retrying while no replica answers.
	Patience = 30 * time.Second
	// RetryPause is the minimum interval between two requests that return nothing new.
	RetryPause = 500 * time.Millisecond
)

// Answer is the result of a read. It has a whole state, novelties (the new parts of deltas, in At.Novelties), both or neither.
// At is the position after the read.
type Answer struct {
	At    wire.Tail
	State []byte
	// Withheld is the size of a state that was not returned because it exceeds the reader's limit. Otherwise it is zero.
	Withheld int
	Err      error
}

// Ask reads a variable once. If after is set, it reads the changes after that position. The wire.Engine behind read may withhold
// a state that is larger than maxBytes, unless maxBytes is zero.
func Ask(ctx context.Context, read ReadFunc, id wire.ID, after *wire.Tail, maxBytes int) (a Answer) {
	raw := wire.RawRead{Max: maxBytes}
	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) {
		c.Raw = &raw
		if after != nil {
			a.At, c.Tail = *after, &a.At
		}
	})

	a.Err = read(ctx, id, func(o wire.Object) { a.State = o.State() })
	a.Withheld = raw.Withheld
	return a
}

// Ask calls the function [Ask], without a position, on the replicas that the copies of the Set follow.
func (s *Set) Ask(ctx context.Context, id wire.ID, maxBytes int) Answer {
	return Ask(ctx, s.read, id, nil, maxBytes)
}

// IsTransient reports whether a read that has failed may succeed when it is retried.
func IsTransient(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrUnknown)
}

// Await reads until there is a delta or a state after the given position. It retries transient errors until no replica has
// answered for [Patience].
func Await(ctx context.Context, read ReadFunc, id wire.ID, after wire.Tail) Answer {
	for lastAnswer := time.Now(); ctx.Err() == nil; {
		start := time.Now()
		a := Ask(ctx, read, id, &after, 0)
		if a.Err == nil && a.State == nil && len(a.At.Novelties) == 0 {
			lastAnswer = time.Now()
		} else if ctx.Err() == nil && (!IsTransient(a.Err) || time.Since(lastAnswer) > Patience) {
			return a
		}

		backoff.Sleep(ctx, RetryPause-time.Since(start))
	}

	return Answer{Err: ctx.Err()}
}

// recoverPanic turns a panic into an error, and must be deferred. The application's codecs and migrations run on the goroutines
// of a copy, where a panic would crash the process.
func recoverPanic(id wire.ID, err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("reading variable %.300v: %w: %v", id, wire.ErrPanic, value)
	}
}
