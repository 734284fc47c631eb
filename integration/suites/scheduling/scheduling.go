// Package scheduling has the grains with which tests and the simulator check delayed calls, grains that are always active, and calls
// that do not activate their grain.
package scheduling

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Self is a room, as its own code sees it.
type Self interface {
	grains.Caller
	grains.Implementation
	// Count counts one in a transaction, which fails if the silo has lost the room.
	Count(ctx context.Context) error
}

// Hooks decide what rooms do. All must be set.
type Hooks struct {
	OnActivate func(ctx context.Context, self Self) error
	// OnCall is the body of the methods that take an id.
	OnCall func(ctx context.Context, self Self, id int64) error
}

// Room has a method of each sort.
type Room interface {
	grains.Keyed[string]
	Ping(ctx context.Context) error
	Close(ctx context.Context) error
	Run(ctx context.Context, id int64) error
	//grain:oneway
	Poke(ctx context.Context, id int64) error
	//grain:durable
	Ring(ctx context.Context, id int64) error
	//grain:durable
	//grain:tries 2
	Knock(ctx context.Context, id int64) error
	// Echo returns its argument, after a call of it if call is set.
	Echo(ctx context.Context, other Room, call bool) (Room, error)
	Numbers(ctx context.Context) iter.Seq2[int, error]
}

type room struct {
	grains.Implements[Room]
	hooks *Hooks
	count txn.State[int64]
}

func newRoom(hooks *Hooks) *room { return &room{hooks: hooks} }

func (r *room) OnActivate(ctx context.Context) error      { return r.hooks.OnActivate(ctx, r) }
func (r *room) Ping(context.Context) error                { return nil }
func (r *room) Run(ctx context.Context, id int64) error   { return r.hooks.OnCall(ctx, r, id) }
func (r *room) Poke(ctx context.Context, id int64) error  { return r.hooks.OnCall(ctx, r, id) }
func (r *room) Ring(ctx context.Context, id int64) error  { return r.hooks.OnCall(ctx, r, id) }
func (r *room) Knock(ctx context.Context, id int64) error { return r.hooks.OnCall(ctx, r, id) }

func (r *room) Close(context.Context) error {
	grains.Deactivate(r)
	return nil
}

func (r *room) Echo(ctx context.Context, other Room, call bool) (Room, error) {
	if !call {
		return other, nil
	}

	return other, other.Ping(ctx)
}

func (r *room) Numbers(context.Context) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) {
		for n := 0; yield(n, nil); n++ {
		}
	}
}

func (r *room) Count(ctx context.Context) error {
	return txn.Atomic(ctx, r, func(ctx context.Context) error {
		return r.count.Update(ctx, func(n *int64) error {
			*n++
			return nil
		})
	})
}

// Desk is placed by its first call.
type Desk interface {
	grains.Keyed[string]
	Ping(ctx context.Context) error
}

//grain:place local
type desk struct{ grains.Implements[Desk] }

func (*desk) Ping(context.Context) error { return nil }

// Porter is a worker.
type Porter interface {
	grains.Keyed[string]
	Ping(ctx context.Context) error
}

//grain:worker 2
type porter struct{ grains.Implements[Porter] }

func (*porter) Ping(context.Context) error { return nil }
