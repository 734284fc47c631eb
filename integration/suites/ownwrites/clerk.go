// Package ownwrites tests that a transaction sees its own writes to variables, on every silo and at every size.
package ownwrites

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// The variables. Serials counts the numbers that were issued, and Notes makes a transaction large.
var (
	Serials = variable.By[string](variable.Counter("serials"))
	Notes   = variable.By[string](variable.Set[string]("notes"))
)

// Order says what a clerk does.
type Order struct {
	Series string
	Via    []int64  // the clerks to which the order is passed, one after the other
	Notes  []string // the first clerk adds these to the notes of the series
	Cargo  []byte   // makes the call large
}

// Clerk reads and writes in its caller's transaction.
type Clerk interface {
	grains.Keyed[int64]
	// Issue has the last clerk of an order issue the next number of its series.
	Issue(ctx context.Context, o Order) (int64, error)
	// Count passes an order on, then adds its notes, and returns the number of notes that its series has.
	Count(ctx context.Context, o Order) (int, error)
	// List returns the keys of Notes.
	List(ctx context.Context) ([]string, error)
}

type clerk struct{ grains.Implements[Clerk] }

func (c *clerk) Issue(ctx context.Context, o Order) (int64, error) {
	if err := Notes.At(c, o.Series).Add(ctx, o.Notes...); err != nil {
		return 0, err
	}
	if len(o.Via) > 0 {
		return GetClerk(c, o.Via[0]).Issue(ctx, Order{Series: o.Series, Via: o.Via[1:]})
	}

	serials := Serials.At(c, o.Series)
	if err := serials.Add(ctx, 1); err != nil {
		return 0, err
	}
	return serials.Value(ctx)
}

func (c *clerk) Count(ctx context.Context, o Order) (int, error) {
	if len(o.Via) > 0 {
		if _, err := GetClerk(c, o.Via[0]).Count(ctx, Order{Series: o.Series, Via: o.Via[1:]}); err != nil {
			return 0, err
		}
	}

	notes := Notes.At(c, o.Series)
	if len(o.Notes) > 0 {
		if err := notes.Add(ctx, o.Notes...); err != nil {
			return 0, err
		}
	}

	return notes.Len(ctx)
}

func (c *clerk) List(ctx context.Context) ([]string, error) { return noteKeys(ctx, c) }

func noteKeys(ctx context.Context, p variable.Place) (keys []string, _ error) {
	for key, err := range Notes.Keys(ctx, p) {
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}

	return keys, nil
}
