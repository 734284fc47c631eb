package indexes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the background work for copies. Each silo sees to the grains of its own slots. It mends the copies that are
// in doubt, and deletes those of fields that its build no longer indexes.

const (
	// sweepEvery is how often a silo looks for copies that it does not keep up.
	sweepEvery = time.Minute
	// sweepAfter lets the views of other silos stop following first.
	sweepAfter = 10 * time.Second
	// A silo works on copiesAtOnce, and gives each copyTime.
	copiesAtOnce, copyTime = 32, 5 * time.Second
)

// Start tends the copies of this silo's slots until the incarnation ends. Call it when the silo serves.
func (c *Copies) Start() {
	repeat := func(every time.Duration, f func()) { c.Life.Go(func() { c.Life.Repeat(every, f) }) }
	for _, f := range c.fields {
		repeat(tendEvery, func() {
			f.waiting.Note(c.checkCopies(f.field))
			f.mending.Note(c.mend(f))
		})
	}

	repeat(sweepEvery, func() { c.sweeping.NoteFor(c.sweep(), 2*sweepEvery) })
	repeat(tendEvery, c.checkWatches)
}

// mend loads the values whose copies a failed save, a dead silo or the backfill has left in doubt. The load mends the copy.
// It skips a copy whose save began less than copyTime ago.
func (c *Copies) mend(f *copied) error {
	return c.eachOwn(f.field, ledgers.CopiesInDoubt, func(ctx context.Context, r *record) error {
		began, saving := c.saving.Load(state.Entry{Grain: r.by.Grain, Field: f.Number})
		if saving && time.Since(began.(time.Time)) < copyTime || !ledgers.DecodeCopy(r.Value).InDoubt {
			return nil
		}

		// Rewrite loads the value through Copies.Load in a turn of the grain, so no save runs beside it. The nil result
		// saves nothing.
		return c.Providers.Host.Rewrite(ctx, r.by.Grain, state.Field{Number: f.Number, Name: f.name}, func([]byte) ([]byte, error) { return nil, nil })
	})
}

// sweep deletes the copies of the fields that this incarnation saves without copies, because those would outlive their
// values. It enrols first, which begins a new round. So no index reads these copies while this incarnation is a member.
func (c *Copies) sweep() (failures error) {
	for _, e := range c.roll() {
		if !c.neglects(e.field) {
			continue
		}
		if err := c.enrol(c.Life.Context()); err != nil {
			return err
		}

		backoff.Sleep(c.Life.Context(), sweepAfter)
		remove := func(ctx context.Context, r *record) error { return r.replace(ctx, ledgers.Copy{}) }
		failures = errors.Join(failures, c.eachOwn(e.field, ledgers.AllCopies, remove))
	}

	return failures
}

// eachOwn calls do with the copies in a list whose slots this silo holds.
func (c *Copies) eachOwn(f field, list string, do func(context.Context, *record) error) error {
	if !c.Providers.Blocks.Deletes() { // earlier releases have no lists
		return nil
	}

	var work errgroup.Group
	work.SetLimit(copiesAtOnce)

	unlisted := c.Leaders.EachCopy(c.Life.Context(), f.Kind, f.Number, list, func(key string) {
		id := wire.NewID(f.Kind, key)
		slot := c.Providers.Host.Slot(id)
		grant, holds := c.Providers.Host.Standing().HoldsSlot(f.Kind, slot)
		if !holds {
			return
		}

		work.Go(func() error {
			ctx, cancel := context.WithTimeout(c.Life.Context(), copyTime)
			defer cancel()

			r, err := c.open(ctx, state.Owner{Grain: id, Slot: slot, Token: grant.Token}, f.Number)
			if err == nil {
				err = do(ctx, r)
			}

			if err != nil {
				return fmt.Errorf("%s: %w", id, err)
			}

			return nil
		})
	})

	return errors.Join(unlisted, work.Wait())
}

// Examine tells of the copies that cannot be mended or deleted.
func (c *Copies) Examine(to *wire.Findings) {
	for _, f := range c.fields {
		f.waiting.Report(to, wire.Trouble{
			Area: wire.AreaView, Name: "index of " + f.Kind, What: "its pages wait, and its views do not follow",
			Next: "Finish the deployment, and wait for the backfill",
		})

		f.mending.Report(to, wire.Trouble{
			Area: wire.AreaView, Name: "index of " + f.Kind, What: "it cannot load a value, so that row may be old or missing",
			Next: "See whether the storage of Config.States works, and whether the grain that the cause names hangs",
		})
	}

	c.sweeping.Report(to, wire.Trouble{
		Area: wire.AreaView, Name: "dropped indexes", What: "their copies of states cannot be deleted",
		Next: "See with siloctl status whether each ledger has a leader",
	})
}
