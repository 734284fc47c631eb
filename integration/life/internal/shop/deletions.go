package shop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file checks that deleted states, journals, index rows and runs of sagas stay deleted. A Cubby is a grain that has
// each of them. Command life also uses it to check the change feed and erasure.

// Cubby stores a round in each way that can be deleted.
type Cubby interface {
	grains.Keyed[string]
	Fill(ctx context.Context, round int64) error
	Empty(ctx context.Context) error
	// Swap replaces the round of the txn.State, and returns the one before. 0 deletes it.
	Swap(ctx context.Context, round int64) (int64, error)
	//grain:readonly
	Peek(ctx context.Context) (int64, error)
	// Rounds returns those of the txn.State, the grains.State and the journal.
	Rounds(ctx context.Context) ([]int64, error)
	// Enter appends so many events, and returns the journal's length. With leave, the activation then ends.
	Enter(ctx context.Context, events int64, leave bool) (uint64, error)
	//grain:durable
	Dust(ctx context.Context) error
}

type cubby struct {
	grains.Implements[Cubby]
	held    txn.State[int64] //grain:indexed
	saved   grains.State[int64]
	journal grains.Journal[Tally, Entry]
}

// Filled has the keys of the cubbies that have a row.
var Filled = flow.Map("filled", CubbyHeldIndex, func(r CubbyHeldRow) string { return r.Key })

// Ranked has stored pages, whose groups name the cubbies too.
var Ranked = flow.StoreBy("Cubby-ranks", CubbyHeldIndex, func(r CubbyHeldRow) string { return r.Key }, func(r CubbyHeldRow) int64 { return r.Value })

// Tidy has a run for each cubby.
var Tidy = txn.Saga("tidy", txn.Step(dust, nil)).Keep(10 * 365 * 24 * time.Hour)

// Chore is the data of such a run: the idempotency key of its step.
type Chore struct{ Key string }

func dust(ctx context.Context, c grains.Caller, chore *Chore) error {
	chore.Key = txn.TryOf(ctx).Key
	return GetCubby(c, txn.TryOf(ctx).Run).Dust(ctx)
}

func (*cubby) Dust(context.Context) error { return nil }

func (c *cubby) Fill(ctx context.Context, round int64) error {
	for c.journal.Len() < 3*entries { // two segments and a snapshot
		if err := c.journal.Append(ctx, slices.Repeat([]Entry{{round}}, entries)...); err != nil {
			return err
		}
	}

	c.saved.Value = round
	_, err := c.Swap(ctx, round)
	return errors.Join(err, c.saved.Save(ctx))
}

func (c *cubby) Enter(ctx context.Context, events int64, leave bool) (uint64, error) {
	if leave {
		defer grains.Deactivate(c)
	}
	err := c.journal.Append(ctx, make([]Entry, events)...)
	return c.journal.Len(), err
}

func (c *cubby) Empty(ctx context.Context) error {
	return errors.Join(txn.Atomic(ctx, c, c.held.Delete), c.saved.Clear(ctx), c.journal.Delete(ctx))
}

func (c *cubby) Swap(ctx context.Context, round int64) (int64, error) {
	return txn.AtomicValue(ctx, c, func(ctx context.Context) (int64, error) {
		before, err := c.held.Read(ctx)
		if err == nil {
			err = c.held.Delete(ctx)
		}

		if err == nil && round != 0 {
			err = c.held.Update(ctx, func(held *int64) error {
				*held += round
				return nil
			})
		}

		return before, err
	})
}

func (c *cubby) Peek(ctx context.Context) (int64, error) { return txn.AtomicValue(ctx, c, c.held.Read) }

func (c *cubby) Rounds(ctx context.Context) ([]int64, error) {
	held, err := c.Peek(ctx)
	return []int64{held, c.saved.Value, c.journal.State().Sum / (3 * entries)}, err
}

// deletions use two cubbies in turn. Each round deletes one, and recreates the other.
func deletions() []probe.Feature {
	keys := func(u probe.Use) (full, empty string) {
		return fmt.Sprint(u.Key, " ", len(u.Rounds)%2), fmt.Sprint(u.Key, " ", 1-len(u.Rounds)%2)
	}
	const states = "deleted states and journals"
	return []probe.Feature{{
		Name: states, Single: true,
		Write: func(ctx context.Context, u probe.Use) error {
			full, empty := keys(u)
			return errors.Join(GetCubby(u, empty).Empty(ctx), GetCubby(u, full).Fill(ctx, u.Round()))
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			full, empty := keys(u)
			some, err := GetCubby(u, full).Rounds(ctx)
			none, failed := GetCubby(u, empty).Rounds(ctx)
			return slices.Concat(some, none), errors.Join(err, failed)
		},
		Want: func(rounds []int64) []int64 { return append(slices.Repeat(probe.Last(rounds), 3), 0, 0, 0) },
	}, {
		Name: "index of deleted states", Of: states, Single: true, Lags: true, Want: probe.Yes,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			full, empty := keys(u)
			all, err := FilledCubbies(ctx, u)
			return probe.Flag(slices.Contains(all, full) && !slices.Contains(all, empty), err)
		},
	}, {
		Name: "deleted runs", Single: true, Want: probe.Yes,
		Write: func(ctx context.Context, u probe.Use) error {
			full, empty := keys(u)
			if err := errors.Join(Tidy.At(u, empty).Delete(ctx), Tidy.At(u, full).Start(ctx, Chore{})); err != nil {
				return err
			}

			_, err := Tidy.At(u, full).Wait(ctx)
			return err
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			full, empty := keys(u)
			if _, err := Tidy.At(u, empty).Status(ctx); !errors.Is(err, txn.ErrNoRun) {
				return probe.Flag(false, err)
			}

			chore, err := Tidy.At(u, full).Data(ctx)
			if err == nil {
				u.Claim(chore.Key, fmt.Sprint("round ", u.Round()))
			}

			return probe.Flag(true, err)
		},
	}}
}

// FilledCubbies reads Filled.
func FilledCubbies(ctx context.Context, c grains.Caller) ([]string, error) {
	all, err := dataflow.On(c, Filled).All(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(all), nil
}
