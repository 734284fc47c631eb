// Package ordered tests //grain:ordered on whole clusters. The simulator uses its grain too.
package ordered

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Inbox is a grain whose methods run a Script.
type Inbox interface {
	grains.Keyed[string]
	//grain:ordered
	Put(ctx context.Context, n int64, padding []byte) error
	// Ask is an ordinary method.
	Ask(ctx context.Context, n int64) error
	// Stored returns the numbers that Store has appended.
	//
	//grain:readonly
	Stored(ctx context.Context) ([]int64, error)
}

// Script has the bodies of an inbox's methods. A nil function does nothing.
type Script struct {
	Put, Ask   func(ctx context.Context, self Self, n int64) error
	OnActivate func(self Self) error
}

// Self is an inbox as its Script sees it.
type Self = *inbox

type inbox struct {
	grains.Implements[Inbox]
	script  *Script
	numbers txn.State[[]int64]
}

func newInbox(script *Script) *inbox { return &inbox{script: script} }

func (i *inbox) OnActivate(context.Context) error {
	if i.script.OnActivate == nil {
		return nil
	}

	return i.script.OnActivate(i)
}

func (i *inbox) Put(ctx context.Context, n int64, _ []byte) error {
	if i.script.Put == nil {
		return nil
	}

	return i.script.Put(ctx, i, n)
}

func (i *inbox) Ask(ctx context.Context, n int64) error {
	if i.script.Ask == nil {
		return nil
	}

	return i.script.Ask(ctx, i, n)
}

// Store appends a number to the inbox's state, in a transaction.
func (i *inbox) Store(ctx context.Context, n int64) error {
	return txn.Atomic(ctx, i, func(ctx context.Context) error {
		return i.numbers.Update(ctx, func(numbers *[]int64) error {
			*numbers = append(*numbers, n)
			return nil
		})
	})
}

func (i *inbox) Stored(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, i, i.numbers.Read)
}
