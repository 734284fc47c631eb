package backfill

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// An index on a field that a provider stores reads a copy of that field in the ledger. This file has the job that creates those
// copies for the values which exist already. It converts nothing: it only loads each grain's record, which repairs the copy.
// cluster/silo/internal/indexes describes the fields, and asks Copied whether the job is done.

// Copying is an indexed field at a provider. Loading a record of it repairs its copy in the ledger.
type Copying struct {
	Kind  string
	Field state.Field
	// Round returns the generation (Goal.Round) to work towards, or else the silos that may still save a value without a copy. A
	// new generation begins whenever such a silo starts.
	Round func(context.Context) (generation uint64, others []string, err error)
	// Doubt marks a grain's copy of the field as possibly out of date. The owner of the grain's slot then keeps trying to repair
	// the copy, and reports it. It needs no turn of the grain.
	Doubt func(context.Context, state.Owner) error
}

// copiesKey returns the key of the job's progress record. Backups omit that record, because the provider of a restored cluster
// may have different values than the copies.
func copiesKey(kind string, field uint32) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID(RecordsKind, fmt.Sprint(kind, " copies ", field)), State: commit.SlotState}
}

// Copied returns the last generation (Goal.Round) in which all values of a field have been copied, or 0.
func Copied(ledger *commit.Ledger, kind string, field uint32) uint64 {
	_, record, _ := ledger.Get(copiesKey(kind, field))
	return decodeProgress(record).Reached.Round
}

func (s *Service) newCopying(c Copying) *job {
	j := &job{
		Service: s, key: copiesKey(c.Kind, c.Field.Number), currentPlan: waitFor("the silo to start"),
		baseReport: link.Migration{Kind: c.Kind, Part: c.Field.Name},
		advice:     "The index has the values of the provider. siloctl status shows any that it cannot load",
	}

	records := func(provider state.Provider, number uint32) *durableSource {
		return &durableSource{
			Service:  s,
			kind:     c.Kind,
			provider: provider,
			name:     c.Field.Name,
			field:    number,
			matches:  func(record uint32) bool { return record == number },
		}
	}
	j.plan = func(ctx context.Context) (plan, error) {
		generation, others, err := c.Round(ctx)
		if err != nil || len(others) > 0 {
			return waitFor("the silos without this index or without its provider: %s. Upgrade or remove them", strings.Join(others, ", ")), err
		}

		provider, err := s.States.Of(ctx, c.Kind)
		if err != nil {
			return plan{}, err
		}

		// A copy may exist for a value that was deleted.
		all := []*durableSource{records(s.States.InLedger(), commit.CopyOf(c.Field.Number))}
		if m, ok := provider.(*txnhost.Move); ok {
			provider = m.To()
			if !m.Done() {
				all = append(all, records(m.From(), c.Field.Number))
			}
		}

		primary := records(provider, c.Field.Number)

		// Copies have no versions, so only the generation counts.
		goal := Goal{1, generation}
		return plan{goal: goal, source: copySource{primary, append(all, primary), c, func() progress { return j.progress().forGoal(goal) }}}, nil
	}

	return j
}

// copySource is the source of a copying job. A source lists and processes the records of an assignment, which is a set of slots.
// Its listings (the field all) yield the grains that have a value at the provider, a value at the old provider during a move
// between providers, or a copy. The embedded durableSource does the work. It has nothing to convert, so it only loads each record.
type copySource struct {
	*durableSource
	all      []*durableSource
	copying  Copying
	progress func() progress
}

func (c copySource) isCheapToList() bool { return false }

func (c copySource) prepare(ctx context.Context, assigned assignment) error {
	for _, d := range c.all {
		if err := d.prepare(ctx, assigned); err != nil {
			return err
		}
	}

	return nil
}

func (c copySource) list(ctx context.Context, assigned assignment, each func(int, state.Entry)) error {
	for _, d := range c.all {
		if err := d.list(ctx, assigned, func(slot int, e state.Entry) { each(slot, state.Entry{Grain: e.Grain, Field: c.copying.Field.Number}) }); err != nil {
			return err
		}
	}

	return nil
}

// process loads the records. If a grain fails in a slot that has failed before, process passes it to Copying.Doubt, so that the
// index does not wait for it. It does not do so while a provider is down.
func (c copySource) process(ctx context.Context, assigned assignment, records []state.Entry) []outcome {
	loadCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	outcomes := c.durableSource.process(loadCtx, assigned, records)
	cancel()
	ctx, cancel = context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	before := sync.OnceValue(c.progress)
	isUp := sync.OnceValue(func() bool {
		return !slices.ContainsFunc(c.all, func(d *durableSource) bool {
			p, canPing := d.provider.(state.Pinger)
			return canPing && p.Ping(ctx) != nil
		})
	})

	for i, o := range outcomes {
		// A view.Refusal or a fencing error is not a failure of the grain: this silo no longer serves the slot.
		if o.err == nil || errors.As(o.err, new(*view.Refusal)) || errors.Is(o.err, wire.ErrFenced) {
			continue
		}

		grain := records[i].Grain
		if slot := c.States.Host.Slot(grain); before().Failed[slot] > 0 && isUp() {
			outcomes[i] = outcome{err: c.copying.Doubt(ctx, state.Owner{Grain: grain, Slot: slot, Token: assigned.tokens[slot]})}
		}
	}

	return outcomes
}
