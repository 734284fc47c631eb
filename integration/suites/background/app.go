// Package background has a grain whose durable methods and reminders do what a test says.
package background

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
)

// The tests of this package check timeouts, attempts, dead letters and moves of background work. Each passes a Script, which runs
// as the body of every method of the grain Hand, so the test decides when a call blocks or fails.

//go:generate go tool grainc .

// Hand does chores.
//
//grain:kind chores.Hand
type Hand interface {
	grains.Keyed[string]
	// Do is a plain method.
	Do(ctx context.Context, what string) error
	//grain:durable
	Work(ctx context.Context, what string) error
	//grain:durable
	//grain:timeout 2m
	//grain:tries 3
	Hurry(ctx context.Context, what string) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
	//grain:reminder
	//grain:timeout 10s
	//grain:tries 2
	Chime(ctx context.Context, t grains.Tick) error
	//grain:durable
	//grain:reentrant
	Juggle(ctx context.Context, what string) error
}

// Call is a call of a method, or of OnActivate.
type Call struct {
	Self         *hand
	Method, What string
	Tick         grains.Tick
}

// Script is the body of all methods.
type Script func(ctx context.Context, c Call) error

type hand struct {
	grains.Implements[Hand]
	script Script
}

func newHand(script Script) *hand { return &hand{script: script} }

func (h *hand) OnActivate(ctx context.Context) error {
	return h.script(ctx, Call{Self: h, Method: "OnActivate"})
}

func (h *hand) Do(ctx context.Context, what string) error {
	return h.script(ctx, Call{Self: h, Method: "Do", What: what})
}

func (h *hand) Work(ctx context.Context, what string) error {
	return h.script(ctx, Call{Self: h, Method: "Work", What: what})
}

func (h *hand) Hurry(ctx context.Context, what string) error {
	return h.script(ctx, Call{Self: h, Method: "Hurry", What: what})
}

func (h *hand) Ring(ctx context.Context, t grains.Tick) error {
	return h.script(ctx, Call{Self: h, Method: "Ring", Tick: t})
}

func (h *hand) Chime(ctx context.Context, t grains.Tick) error {
	return h.script(ctx, Call{Self: h, Method: "Chime", Tick: t})
}

func (h *hand) Juggle(ctx context.Context, what string) error {
	return h.script(ctx, Call{Self: h, Method: "Juggle", What: what})
}
