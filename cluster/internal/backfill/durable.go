package backfill

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file has the source for values that a provider stores: grains.State and journals. Each silo lists the records of the
// slots that it serves, and rewrites each in a turn of its grain. Migrations, moves between providers, copies of indexed fields and
// checks of expiries all use it, with different functions. A source lists and processes the records of an assignment, which is a
// set of slots.

// durableSource is the source for the records of a kind at a provider, which may be the ledger. The owner of a slot processes
// the slot's records.
type durableSource struct {
	*Service
	kind     string
	provider state.Provider
	name     string // the field's name
	field    uint32 // the field's number; 0 for several fields
	matches  func(record uint32) bool
	// isOld and convert are nil for a move: loading a record moves it.
	isOld   func(record []byte) bool
	convert func(record []byte) ([]byte, error)
	// visit, if set, is called with each record in the turn of its grain, instead of isOld and convert.
	visit func(ctx context.Context, grain wire.ID, record []byte) error
}

// ownAssignment returns the slots of a kind that this silo holds.
func (s *Service) ownAssignment(kind string) assignment {
	ownership := s.States.Host.Standing() // the slots that this silo may serve, with their fencing tokens
	tokens := map[int]uint64{}
	return assignment{tokens: tokens, slots: view.SlotsWhere(func(slot int) bool {
		grant, holds := ownership.HoldsSlot(kind, slot)
		if holds {
			tokens[slot] = grant.Token
		}
		return holds
	})}
}

func (d *durableSource) assignments() []assignment { return []assignment{d.ownAssignment(d.kind)} }

// prepare fences the earlier owners of the slots, so that none of them saves a value that the list would miss. A provider that
// is not a state.Fencer cannot do so.
func (d *durableSource) prepare(ctx context.Context, assigned assignment) error {
	if inLedger(d.provider) {
		return d.States.Fence(ctx, d.kind, assigned.tokens)
	}

	if f, ok := d.provider.(state.Fencer); ok {
		if err := f.Fence(ctx, d.kind, assigned.tokens); err != nil {
			return err
		}
	}

	return d.States.CatchUp(ctx) // for the slots of grains with an explicit placement
}

// list yields only the old values if the records are in the ledger, where it can see their values. A provider lists only names,
// so all its records are yielded, and rewrite tests each.
func (d *durableSource) list(ctx context.Context, assigned assignment, each func(int, state.Entry)) error {
	found := func(e state.Entry) {
		if slot := d.States.Host.Slot(e.Grain); assigned.slots.Has(slot) {
			each(slot, e)
		}
	}

	if inLedger(d.provider) {
		return d.scan(ctx, assigned, func(e state.Entry, record []byte) {
			if value, held := txnhost.Held(record); held && (d.isOld == nil || d.isOld(value)) { // held is false for a cleared value
				found(e)
			}
		})
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	idleTimer := time.AfterFunc(listIdleTimeout, func() { cancel(errListIdle) })
	defer idleTimer.Stop()

	for e, err := range d.provider.(state.Lister).List(ctx, d.kind) {
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}

		idleTimer.Reset(listIdleTimeout)
		if e.Grain.Kind() == d.kind && d.matches(e.Field) {
			found(e)
		}
	}

	return context.Cause(ctx)
}

// scan calls each with the records of an assignment in the ledgers, and possibly with records of slots outside the assignment.
func (d *durableSource) scan(ctx context.Context, assigned assignment, each func(state.Entry, []byte)) error {
	// Unless view.Ledgers.Whole is set, ledger 0 has the saved states (grains.State) of all grains, and this silo has a replica
	// of it.
	if !d.Ledgers.Whole {
		return scan(ctx, d.States.Ledger, d.kind, d.matches, each)
	}

	return d.States.Blocks.ScanSaved(ctx, d.kind, d.field, assigned.slots, func(key commit.StateKey, record []byte) {
		if d.matches(key.State) {
			each(state.Entry{Grain: key.Grain, Field: key.State}, record)
		}
	})
}

// listIdleTimeout is how long a provider's list may yield nothing.
const listIdleTimeout = time.Minute

var errListIdle = fmt.Errorf("the provider has listed nothing for %v", listIdleTimeout)

func (d *durableSource) isCheapToList() bool { return inLedger(d.provider) }

// batchSize is larger for the ledger, which writes concurrent saves as one entry. A database has few connections, which calls
// need too.
func (d *durableSource) batchSize() int {
	if inLedger(d.provider) && d.convert != nil {
		return 128
	}
	return 32
}

// process works on different grains in parallel. The pass has sorted the records by their grains.
func (d *durableSource) process(ctx context.Context, _ assignment, records []state.Entry) []outcome {
	ctx, cancel := context.WithTimeout(ctx, 2*stepTimeout)
	defer cancel()

	outcomes := make([]outcome, len(records))
	var wg sync.WaitGroup
	for start := 0; start < len(records); {
		end := start + 1
		for end < len(records) && records[end].Grain == records[start].Grain {
			end++
		}

		first := start
		wg.Go(func() { // one record at a time, so that a call of the grain waits for at most one
			for i := first; i < end; i++ {
				outcomes[i] = d.rewrite(ctx, records[i])
			}
		})

		start = end
	}

	wg.Wait()
	return outcomes
}

// rewrite processes one record. Host.Rewrite loads it in a turn of its grain, and saves what the function returns, unless that is
// nil.
func (d *durableSource) rewrite(ctx context.Context, e state.Entry) (o outcome) {
	o.err = d.States.Host.Rewrite(ctx, e.Grain, state.Field{Number: e.Field, Name: d.name}, func(record []byte) ([]byte, error) {
		if d.visit != nil {
			return nil, d.visit(ctx, e.Grain, record)
		}

		o.changed = d.isOld == nil || d.isOld(record)
		if d.convert == nil || !o.changed {
			return nil, nil
		}

		return d.migrate(ctx, commit.StateKey{Grain: e.Grain, State: e.Field}, func() ([]byte, error) { return d.convert(record) })
	})

	return o
}
