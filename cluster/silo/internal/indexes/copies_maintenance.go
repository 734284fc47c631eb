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

// This file contains the background work for copies: the duplicates in the ledger of indexed states that an external provider
// stores. A copy is dirty (InDoubt) if it may differ from the provider's value. Each silo handles the grains of its own slots. It
// repairs the copies that are dirty, and deletes the copies of fields that its build no longer indexes.

const (
	// sweepInterval is how often a silo looks for copies that it no longer keeps up to date.
	sweepInterval = time.Minute
	// sweepDelay gives the views on other silos time to stop following the copies before they are deleted.
	sweepDelay = 10 * time.Second
	// A silo works on up to maxConcurrentCopies copies at a time, with a timeout of copyTimeout for each.
	maxConcurrentCopies, copyTimeout = 32, 5 * time.Second
)

// Start maintains the copies of this silo's slots until the incarnation ends. Call it once the silo is serving.
func (c *Copies) Start() {
	repeat := func(interval time.Duration, f func()) { c.Life.Go(func() { c.Life.Repeat(interval, f) }) }
	for _, f := range c.fields {
		repeat(maintenanceInterval, func() {
			f.backfillFailure.Note(c.checkCopies(f.field))
			f.repairFailure.Note(c.repair(f))
		})
	}

	repeat(sweepInterval, func() { c.sweepFailure.NoteFor(c.sweep(), 2*sweepInterval) })
	repeat(maintenanceInterval, c.checkWatches)
}

// repair loads the values whose copies a failed save, a dead silo or the backfill has left dirty. The load repairs the copy.
// It skips a copy whose save began less than copyTimeout ago.
func (c *Copies) repair(f *copiedField) error {
	return c.forEachOwned(f.field, ledgers.CopiesInDoubt, func(ctx context.Context, r *record) error {
		start, saving := c.saveStarts.Load(state.Entry{Grain: r.owner.Grain, Field: f.Number})
		if saving && time.Since(start.(time.Time)) < copyTimeout || !ledgers.DecodeCopy(r.Value).InDoubt {
			return nil
		}

		// Rewrite loads the value through Copies.Load in a turn of the grain, so no save runs concurrently. Returning nil saves
		// nothing.
		return c.Providers.Host.Rewrite(ctx, r.owner.Grain, state.Field{Number: f.Number, Name: f.name}, func([]byte) ([]byte, error) { return nil, nil })
	})
}

// sweep deletes the copies of the fields that this incarnation saves without copies, because the copies would outlive their
// values. It registers first (copies_registry.go), which marks the copies of those fields as incomplete. So no index reads these
// copies while this incarnation is a member.
func (c *Copies) sweep() (failures error) {
	for _, e := range c.readRegistry() {
		if !c.savesWithoutCopy(e.field) {
			continue
		}
		if err := c.ensureRegistered(c.Life.Context()); err != nil {
			return err
		}

		backoff.Sleep(c.Life.Context(), sweepDelay)
		remove := func(ctx context.Context, r *record) error { return r.replace(ctx, ledgers.Copy{}) }
		failures = errors.Join(failures, c.forEachOwned(e.field, ledgers.AllCopies, remove))
	}

	return failures
}

// forEachOwned calls do for each copy of a field whose slot this silo holds. list selects the copies: ledgers.AllCopies or
// ledgers.CopiesInDoubt.
func (c *Copies) forEachOwned(f field, list string, do func(context.Context, *record) error) error {
	if !c.Providers.Blocks.Deletes() { // earlier releases keep no lists of copies
		return nil
	}

	var work errgroup.Group
	work.SetLimit(maxConcurrentCopies)

	listErr := c.Leaders.EachCopy(c.Life.Context(), f.Kind, f.Number, list, func(key string) {
		id := wire.NewID(f.Kind, key)
		slot := c.Providers.Host.Slot(id)
		grant, holds := c.Providers.Host.Standing().HoldsSlot(f.Kind, slot)
		if !holds {
			return
		}

		work.Go(func() error {
			ctx, cancel := context.WithTimeout(c.Life.Context(), copyTimeout)
			defer cancel()

			r, err := c.loadCopy(ctx, state.Owner{Grain: id, Slot: slot, Token: grant.Token}, f.Number)
			if err == nil {
				err = do(ctx, r)
			}

			if err != nil {
				return fmt.Errorf("%s: %w", id, err)
			}

			return nil
		})
	})

	return errors.Join(listErr, work.Wait())
}

// Examine reports health warnings for copies that are incomplete, or cannot be repaired or deleted.
func (c *Copies) Examine(findings *wire.Findings) {
	for _, f := range c.fields {
		f.backfillFailure.Report(findings, wire.Trouble{
			Area: wire.AreaView, Name: "index of " + f.Kind, What: "its pages wait, and its views do not follow",
			Next: "Finish the deployment, and wait for the backfill",
		})

		f.repairFailure.Report(findings, wire.Trouble{
			Area: wire.AreaView, Name: "index of " + f.Kind, What: "it cannot load a value, so that row may be old or missing",
			Next: "See whether the storage of Config.States works, and whether the grain that the cause names hangs",
		})
	}

	c.sweepFailure.Report(findings, wire.Trouble{
		Area: wire.AreaView, Name: "dropped indexes", What: "their copies of states cannot be deleted",
		Next: "See with siloctl status whether each ledger has a leader",
	})
}
