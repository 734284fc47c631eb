package indexes

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file determines when the copies of a field are complete. A copy is the duplicate in the ledger of an indexed state that an
// external provider stores. A silo with another build, or with another Config.States, saves without making copies, and so makes
// the copies stale. The registry, a JSON record in ledger 0, guards against that. For each field it contains a generation number
// (Round), and the incarnations that make copies.
//
//  1. Before its first load or save, each incarnation registers. It adds itself to the fields that it copies. It begins a new
//     generation for each field in the registry that it hosts without copies (savesWithoutCopy).
//  2. The backfill works on a generation only while all live silos that host the kind are registered for the field. It loads every
//     value, which repairs the copy, and then records the generation as finished.
//  3. The copies are valid while the finished generation is the current one (isComplete).
//
// So while a silo that saves without copies is a member, the current generation is unfinished and cannot be finished.

// registryKey names the record of all fields that have had copies.
var registryKey = commit.StateKey{Grain: wire.NewID("martinelli.copies", ""), State: wire.PlaceState}

type registry []registration

// registration is the registry's entry for one field.
type registration struct {
	field
	Round uint64 `json:"round"` // starts at 1
	// Runs has the incarnation of each silo that makes copies.
	Runs map[view.SiloID]uint64 `json:"runs"`
}

func decodeRegistry(b []byte) (r registry) {
	_ = json.Unmarshal(b, &r) // the record may not exist
	return r
}

// lookup returns the registration of a field, or the zero value if the field is not registered.
func (r registry) lookup(f field) registration {
	if i := slices.IndexFunc(r, func(e registration) bool { return e.field == f }); i >= 0 {
		return r[i]
	}
	return registration{}
}

func (e registration) has(run view.Run) bool {
	incarnation, ok := e.Runs[run.ID]
	return ok && incarnation == run.Incarnation
}

func (c *Copies) readRegistry() registry {
	_, b, _ := c.Providers.Ledger.Get(registryKey)
	return decodeRegistry(b)
}

// register adds this incarnation to the registry, and begins a new generation for the stale fields.
func (c *Copies) register(ctx context.Context, isStale func(field) bool) error {
	if err := c.Providers.CatchUp(ctx); err != nil {
		return err
	}

	self, table := c.Providers.Self, c.Providers.Host.Standing().Table()
	return c.Providers.Change(ctx, []commit.StateKey{registryKey}, func(values [][]byte) (err error) {
		r := decodeRegistry(values[0])
		for f := range c.fields {
			if r.lookup(f).Round == 0 {
				r = append(r, registration{f, 1, map[view.SiloID]uint64{}})
			}

			runs := r.lookup(f).Runs
			maps.DeleteFunc(runs, func(id view.SiloID, _ uint64) bool { // a silo that is not in the table yet will register again
				_, member := table.Member(id)
				return !member
			})

			runs[self.ID] = self.Incarnation
		}

		for i := range r {
			if isStale(r[i].field) {
				r[i].Round++
			}
		}

		if len(r) > 0 {
			values[0], err = json.Marshal(r)
		}

		return err
	})
}

// savesWithoutCopy reports whether this incarnation may save a field without a copy.
func (c *Copies) savesWithoutCopy(f field) bool {
	return c.fields[f] == nil && c.Kinds[f.Kind].Grain() != nil
}

// ensureRegistered adds this incarnation to the registry, once. The incarnation is a member by then, so a backfill that does not
// find it in the registry waits for it.
func (c *Copies) ensureRegistered(ctx context.Context) error {
	if c.registered.Load() {
		return nil
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	select {
	case c.registerLock <- struct{}{}:
		defer func() { <-c.registerLock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if c.registered.Load() {
		return nil
	}
	if err := c.register(ctx, c.savesWithoutCopy); err != nil {
		return fmt.Errorf("asking the ledger which states are indexed: %w", err)
	}

	c.registered.Store(true)
	return nil
}

// Distrust begins a new generation for the selected kinds, so that the backfill compares their copies with their providers again.
func (c *Copies) Distrust(ctx context.Context, selected func(kind string) bool) error {
	return c.register(ctx, func(f field) bool { return selected(f.Kind) })
}

// isComplete reports whether the backfill has finished the current generation of a field.
func (c *Copies) isComplete(e registration) bool {
	return e.Round > 0 && backfill.Copied(c.Providers.Ledger, e.Kind, e.Number) == e.Round
}

// Backfills returns the copying work that the backfill has to do.
func (c *Copies) Backfills() (all []backfill.Copying) {
	for _, f := range c.fields {
		if c.Kinds[f.Kind].Grain() != nil {
			generation := func(ctx context.Context) (uint64, []string, error) { return c.backfillGeneration(ctx, f.field) }
			markDirty := func(ctx context.Context, owner state.Owner) error { return c.markDirty(ctx, owner, f.Number) }
			all = append(all, backfill.Copying{Kind: f.Kind, Field: state.Field{Number: f.Number, Name: f.name}, Round: generation, Doubt: markDirty})
		}
	}

	slices.SortFunc(all, func(a, b backfill.Copying) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Field.Number, b.Field.Number))
	})

	return all
}

// backfillGeneration implements backfill.Copying.Round. It returns the current generation of a field, and the silos for which the
// backfill must wait because they do not make copies.
func (c *Copies) backfillGeneration(ctx context.Context, f field) (generation uint64, waitFor []string, _ error) {
	if !c.readRegistry().lookup(f).has(c.Providers.Self) {
		if err := c.register(ctx, func(field) bool { return false }); err != nil {
			return 0, nil, err
		}
	}

	e := c.readRegistry().lookup(f)
	if c.isComplete(e) {
		return e.Round, nil, nil
	}
	if !c.Providers.Blocks.Deletes() { // false while any silo runs an earlier release
		return 0, []string{"those of earlier releases"}, nil
	}
	if err := c.Leaders.CatchUpWithMembers(ctx); err != nil { // after reading the registry: a silo that joins later begins another generation
		return 0, nil, err
	}

	for _, m := range c.Providers.Host.Standing().Table().Living() {
		if m.Hosts(f.Kind) && !e.has(m.Run) {
			waitFor = append(waitFor, m.Addr)
		}
	}

	return e.Round, waitFor, nil
}
