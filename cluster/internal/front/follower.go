package front

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps a copy of one variable current, for reads, watches and queries. It long-polls a replica: a read with a
// wire.Tail waits for the deltas after a position, or returns the whole state if the replica does not know that position.
// The variable's shape joins what arrives into the contents (variable.go).

const (
	// giveUpAfter is how long a watch goes on while no replica answers.
	giveUpAfter = 30 * time.Second
	// pollEvery is the least time between two requests that bring nothing.
	pollEvery = 500 * time.Millisecond
	// echoTime is how long a write may take to come back as a novelty. Then the whole state is read.
	echoTime = 50 * time.Millisecond
)

// follower keeps a copy of a variable. It joins what replicas send, so it does not go back when another one takes over. It
// asks only when its owner is ready, so nothing piles up for a slow one. One goroutine at a time may use it.
type follower struct {
	contents
	ctx  context.Context
	of   *variable
	join joiner
	at   wire.Tail

	coming chan readResult // one: the answer to the request that is on its way; nil if there is none
	giveUp context.CancelFunc
}

// readResult is the answer to a read.
type readResult struct {
	at    wire.Tail
	state []byte
	err   error
}

func (v *variable) follow(ctx context.Context) *follower {
	f := &follower{contents: newContents(), ctx: ctx, of: v}
	f.join = v.shape.open(v, &f.contents)
	return f
}

func (f *follower) close() {
	f.forget()
	f.release()
}

// forget cancels the read that is under way.
func (f *follower) forget() {
	if f.coming != nil {
		f.giveUp()
		f.coming = nil
	}
}

// next starts a read unless one is under way, and returns the channel of its result. Give that result to take.
func (f *follower) next() <-chan readResult {
	if f.coming == nil {
		ctx, giveUp := context.WithCancel(f.ctx)
		coming, at := make(chan readResult, 1), f.at
		f.coming, f.giveUp = coming, giveUp
		go func() { coming <- f.of.await(ctx, at) }()
	}
	return f.coming
}

func (v *variable) ask(ctx context.Context, after wire.Tail) readResult {
	state, err := v.state(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Tail = &after }))
	return readResult{after, state, err}
}

// await reads until a delta or a state follows the position. It retries passing errors, for giveUpAfter since the last
// answer.
func (v *variable) await(ctx context.Context, after wire.Tail) readResult {
	for answered := time.Now(); ctx.Err() == nil; {
		asked := time.Now()
		n := v.ask(ctx, after)
		passing := errors.Is(n.err, wire.ErrNotExecuted) || errors.Is(n.err, wire.ErrUnknown)
		if n.err == nil && n.state == nil && len(n.at.Novelties) == 0 {
			answered = time.Now()
		} else if !passing || time.Since(answered) > giveUpAfter {
			return n
		}
		backoff.Sleep(ctx, pollEvery-time.Since(asked))
	}
	return readResult{err: ctx.Err()}
}

// take joins the result of a read into the contents, and charges their memory.
func (f *follower) take(n readResult) error {
	if f.forget(); n.err != nil {
		return n.err
	}
	if n.at.Reset { // A device has taken a change back, or renamed it.
		f.clear()
		f.join = f.of.shape.open(f.of, &f.contents)
	}
	deltas := n.at.Novelties
	if n.state != nil {
		deltas = append(deltas, n.state)
	}
	for _, delta := range deltas {
		if err := f.join(delta); err != nil {
			return err
		}
	}
	f.at = wire.Tail{Trail: n.at.Trail, Number: n.at.Number}
	return f.charge(f.of.Data)
}

// refresh reads the whole state.
func (f *follower) refresh() error {
	f.forget()
	return f.take(f.of.ask(f.ctx, wire.Tail{}))
}

// catchUp returns when the contents include a write that has returned. It waits until they show what write.expected says. If
// that is empty, or does not show within echoTime, it reads the whole state.
func (f *follower) catchUp(expected map[string]bool) error {
	if len(expected) == 0 {
		return f.refresh()
	}
	for late := time.After(echoTime); !f.shows(expected); {
		select {
		case n := <-f.next():
			if err := f.take(n); err != nil {
				return err
			}
		case <-late: // Somebody else may have undone it.
			return f.refresh()
		}
	}
	return nil
}
