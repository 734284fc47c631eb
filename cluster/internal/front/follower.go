package front

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// patience is how long a watch goes on while no replica answers.
	patience = 30 * time.Second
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

	coming chan news // one: the answer to the request that is on its way; nil if there is none
	giveUp context.CancelFunc
}

// news is the answer to a read.
type news struct {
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

func (f *follower) forget() {
	if f.coming != nil {
		f.giveUp()
		f.coming = nil
	}
}

// next returns where the next news arrive. Give them to take.
func (f *follower) next() <-chan news {
	if f.coming == nil {
		ctx, giveUp := context.WithCancel(f.ctx)
		coming, at := make(chan news, 1), f.at
		f.coming, f.giveUp = coming, giveUp
		go func() { coming <- f.of.await(ctx, at) }()
	}
	return f.coming
}

func (v *variable) ask(ctx context.Context, after wire.Tail) news {
	state, err := v.state(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Tail = &after }))
	return news{after, state, err}
}

// await asks until something follows a position.
func (v *variable) await(ctx context.Context, after wire.Tail) news {
	for answered := time.Now(); ctx.Err() == nil; {
		asked := time.Now()
		n := v.ask(ctx, after)
		passing := errors.Is(n.err, wire.ErrNotExecuted) || errors.Is(n.err, wire.ErrUnknown)
		if n.err == nil && n.state == nil && len(n.at.Novelties) == 0 {
			answered = time.Now()
		} else if !passing || time.Since(answered) > patience {
			return n
		}
		backoff.Sleep(ctx, pollEvery-time.Since(asked))
	}
	return news{err: ctx.Err()}
}

// take brings news into the contents.
func (f *follower) take(n news) error {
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

// catchUp returns when the contents have a write that has returned.
func (f *follower) catchUp(leaves map[string]bool) error {
	if len(leaves) == 0 {
		return f.refresh()
	}
	for late := time.After(echoTime); !f.shows(leaves); {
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
