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

// This file says when the copies of a field are complete. A silo of another build, or with another Config.States, saves
// without copies, and so makes them stale. The roll, a JSON record in ledger 0, guards against that. For each field it has a
// round, and the incarnations that make copies.
//
//  1. Before its first load or save, each incarnation enrols. It adds itself to the fields that it copies. It begins a new round
//     for each field on the roll that it hosts without copies (neglects).
//  2. The backfill works on a round only while all living silos that host the kind are on the field's list. It loads every
//     value, which mends the copy, and then notes the round as finished.
//  3. The copies count while the finished round is the present one (isWhole).
//
// So while a silo that saves without copies is a member, the present round is unfinished and cannot be finished.

// rollKey names the record of all fields that have had copies.
var rollKey = commit.StateKey{Grain: wire.NewID("martinelli.copies", ""), State: wire.PlaceState}

type roll []enrolment

// enrolment is the roll's entry for one field.
type enrolment struct {
	field
	Round uint64 `json:"round"` // from 1
	// Runs has the incarnation of each silo that makes copies.
	Runs map[view.SiloID]uint64 `json:"runs"`
}

func decodeRoll(b []byte) (r roll) {
	_ = json.Unmarshal(b, &r) // there may be none
	return r
}

// of is zero for a field that is not enrolled.
func (r roll) of(f field) enrolment {
	if i := slices.IndexFunc(r, func(e enrolment) bool { return e.field == f }); i >= 0 {
		return r[i]
	}
	return enrolment{}
}

func (e enrolment) has(run view.Run) bool {
	incarnation, ok := e.Runs[run.ID]
	return ok && incarnation == run.Incarnation
}

func (c *Copies) roll() roll {
	_, b, _ := c.Providers.Ledger.Get(rollKey)
	return decodeRoll(b)
}

// enter puts this incarnation on the roll, and begins a new round for the stale fields.
func (c *Copies) enter(ctx context.Context, stale func(field) bool) error {
	if err := c.Providers.CatchUp(ctx); err != nil {
		return err
	}

	self, table := c.Providers.Self, c.Providers.Host.Standing().Table()
	return c.Providers.Change(ctx, []commit.StateKey{rollKey}, func(values [][]byte) (err error) {
		r := decodeRoll(values[0])
		for f := range c.fields {
			if r.of(f).Round == 0 {
				r = append(r, enrolment{f, 1, map[view.SiloID]uint64{}})
			}

			runs := r.of(f).Runs
			maps.DeleteFunc(runs, func(id view.SiloID, _ uint64) bool { // one that the table lacks yet enters again
				_, member := table.Member(id)
				return !member
			})

			runs[self.ID] = self.Incarnation
		}

		for i := range r {
			if stale(r[i].field) {
				r[i].Round++
			}
		}

		if len(r) > 0 {
			values[0], err = json.Marshal(r)
		}

		return err
	})
}

// neglects says whether this incarnation may save a field without a copy.
func (c *Copies) neglects(f field) bool {
	return c.fields[f] == nil && c.Kinds[f.Kind].Grain() != nil
}

// enrol enters the roll once. The incarnation is a member by then. So a backfill that does not find it on the roll waits for
// it.
func (c *Copies) enrol(ctx context.Context) error {
	if c.enrolled.Load() {
		return nil
	}

	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	select {
	case c.entering <- struct{}{}:
		defer func() { <-c.entering }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if c.enrolled.Load() {
		return nil
	}
	if err := c.enter(ctx, c.neglects); err != nil {
		return fmt.Errorf("asking the ledger which states are indexed: %w", err)
	}

	c.enrolled.Store(true)
	return nil
}

// Distrust has the copies of some kinds compared with their providers again.
func (c *Copies) Distrust(ctx context.Context, of func(kind string) bool) error {
	return c.enter(ctx, func(f field) bool { return of(f.Kind) })
}

// isWhole says whether the backfill has finished the present round of a field.
func (c *Copies) isWhole(e enrolment) bool {
	return e.Round > 0 && backfill.Copied(c.Providers.Ledger, e.Kind, e.Number) == e.Round
}

// Backfills returns the work of the backfill.
func (c *Copies) Backfills() (all []backfill.Copying) {
	for _, f := range c.fields {
		if c.Kinds[f.Kind].Grain() != nil {
			round := func(ctx context.Context) (uint64, []string, error) { return c.round(ctx, f.field) }
			doubt := func(ctx context.Context, by state.Owner) error { return c.doubt(ctx, by, f.Number) }
			all = append(all, backfill.Copying{Kind: f.Kind, Field: state.Field{Number: f.Number, Name: f.name}, Round: round, Doubt: doubt})
		}
	}

	slices.SortFunc(all, func(a, b backfill.Copying) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Field.Number, b.Field.Number))
	})

	return all
}

// round is backfill.Copying.Round. It returns the present round of a field, and the silos for which the backfill must wait
// because they do not make copies.
func (c *Copies) round(ctx context.Context, f field) (round uint64, others []string, _ error) {
	if !c.roll().of(f).has(c.Providers.Self) {
		if err := c.enter(ctx, func(field) bool { return false }); err != nil {
			return 0, nil, err
		}
	}

	e := c.roll().of(f)
	if c.isWhole(e) {
		return e.Round, nil, nil
	}
	if !c.Providers.Blocks.Deletes() {
		return 0, []string{"those of earlier releases"}, nil
	}
	if err := c.Leaders.CatchUpWithMembers(ctx); err != nil { // after the roll was read: who joins later begins another round
		return 0, nil, err
	}

	for _, m := range c.Providers.Host.Standing().Table().Living() {
		if m.Hosts(f.Kind) && !e.has(m.Run) {
			others = append(others, m.Addr)
		}
	}

	return e.Round, others, nil
}
