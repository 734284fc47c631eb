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
	// Patience is how long a watch goes on while no replica answers.
	Patience = 30 * time.Second
	// RetryPause is the least time between two requests that bring nothing.
	RetryPause = 500 * time.Millisecond
)

// Answer is the result of a read. It has a state, novelties, both or neither.
type Answer struct {
	At    wire.Tail
	State []byte
	// Withheld is the size of a state that was larger than the reader has allowed, and else zero.
	Withheld int
	Err      error
}

// Ask reads a variable once. With a position, it reads what follows that. The engine may withhold a state of more than most
// bytes, unless that is zero.
func Ask(ctx context.Context, read ReadFunc, id wire.ID, after *wire.Tail, most int) (a Answer) {
	raw := wire.RawRead{Max: most}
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

// Ask is the function Ask at the replicas that the copies of the set follow, without a position.
func (s *Set) Ask(ctx context.Context, id wire.ID, most int) Answer {
	return Ask(ctx, s.read, id, nil, most)
}

// IsTransient says whether a read that has failed may succeed when it is repeated.
func IsTransient(err error) bool {
	return errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrUnknown)
}

// Await reads until a delta or a state follows the position. It retries transient errors, for Patience since the last answer.
func Await(ctx context.Context, read ReadFunc, id wire.ID, after wire.Tail) Answer {
	for answered := time.Now(); ctx.Err() == nil; {
		asked := time.Now()
		a := Ask(ctx, read, id, &after, 0)
		if a.Err == nil && a.State == nil && len(a.At.Novelties) == 0 {
			answered = time.Now()
		} else if ctx.Err() == nil && (!IsTransient(a.Err) || time.Since(answered) > Patience) {
			return a
		}

		backoff.Sleep(ctx, RetryPause-time.Since(asked))
	}

	return Answer{Err: ctx.Err()}
}

// recoverPanic is deferred. Codecs and migrations of the application run on the goroutines of a copy, where a panic would end
// the process.
func recoverPanic(id wire.ID, err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("reading variable %.300v: %w: %v", id, wire.ErrPanic, value)
	}
}
