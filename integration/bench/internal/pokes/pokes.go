// Package pokes has the grain on which one-way calls are measured.
package pokes

import (
	"context"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// Target does the same for each kind of call: it calls [Ran].
type Target interface {
	grains.Keyed[string]
	Call(ctx context.Context, sender int) error
	//grain:oneway
	Poke(ctx context.Context, sender int) error
	// PokeApart is reentrant, so it bypasses the grain's one-way queue, as if tuning.TrayTime were off.
	//
	//grain:oneway
	//grain:reentrant
	PokeApart(ctx context.Context, sender int) error
}

type target struct{ grains.Implements[Target] }

func (*target) Call(_ context.Context, sender int) error {
	Ran(sender)
	return nil
}
func (*target) Poke(_ context.Context, sender int) error {
	Ran(sender)
	return nil
}
func (*target) PokeApart(_ context.Context, sender int) error {
	Ran(sender)
	return nil
}

// Senders is how many there may be.
const Senders = 64

var bursts [Senders]struct {
	left atomic.Int64
	done chan struct{}
	_    [112]byte // a cache line of its own
}

// Expect returns a channel that is closed when n more calls of the sender have run.
func Expect(sender, n int) <-chan struct{} {
	b := &bursts[sender]
	b.done = make(chan struct{})
	b.left.Store(int64(n))
	return b.done
}

// Ran counts a call.
func Ran(sender int) {
	if b := &bursts[sender]; b.left.Add(-1) == 0 {
		close(b.done)
	}
}
