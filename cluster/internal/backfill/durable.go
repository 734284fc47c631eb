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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file has the source for values that a provider stores: grains.State and journals. Each silo lists the records of the
// slots that it serves, and rewrites each in a turn of its grain. Migrations, moves, copies and checks of expiries all use
// it, with different functions.

// durable is the records of a kind at a provider, which may be the ledger. The holder of a slot sees to them.
type durable struct {
	*Service
	kind  string
	at    state.Provider
	name  string // of the field
	field uint32 // its number; 0 for several
	has   func(record uint32) bool
	// older and convert are nil for a move: loading a record moves it.
	older   func(record []byte) bool
	convert func(record []byte) ([]byte, error)
	// visit, if set, is called with each record in the turn of its grain, in place of older and convert.
	visit func(ctx context.Context, grain wire.ID, record []byte) error
}

// held returns the slots of a kind that this silo holds.
func (s *Service) held(kind string) share {
	standing := s.States.Host.Standing()
	tokens := map[int]uint64{}
	return share{tokens: tokens, slots: view.SlotsWhere(func(slot int) bool {
		grant, holds := standing.HoldsSlot(kind, slot)
		if holds {
			tokens[slot] = grant.Token
		}
		return holds
	})}
}

func (d *durable) shares() []share { return []share{d.held(d.kind)} }

// prepare fences the earlier holders of the slots, so that none of them saves a value that the list would miss. A provider
// that is no state.Fencer cannot do so.
func (d *durable) prepare(ctx context.Context, of share) error {
	if inLedger(d.at) {
		return d.States.Fence(ctx, d.kind, of.tokens)
	}

	if f, ok := d.at.(state.Fencer); ok {
		if err := f.Fence(ctx, d.kind, of.tokens); err != nil {
			return err
		}
	}

	return d.States.CatchUp(ctx) // for the slots that grains have chosen
}

// list yields only the old values if the records are in the ledger, where it sees them. A provider lists names alone, so all
// its records are yielded, and rewrite tests each.
func (d *durable) list(ctx context.Context, of share, each func(int, state.Entry)) error {
	found := func(e state.Entry) {
		if slot := d.States.Host.Slot(e.Grain); of.slots.Has(slot) {
			each(slot, e)
		}
	}

	if inLedger(d.at) {
		return d.scan(ctx, of, func(e state.Entry, record []byte) {
			if value, held := blocks.Held(record); held && (d.older == nil || d.older(value)) {
				found(e)
			}
		})
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	silent := time.AfterFunc(listSilence, func() { cancel(errSilent) })
	defer silent.Stop()

	for e, err := range d.at.(state.Lister).List(ctx, d.kind) {
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}

		silent.Reset(listSilence)
		if e.Grain.Kind() == d.kind && d.has(e.Field) {
			found(e)
		}
	}

	return context.Cause(ctx)
}

// scan calls each with the records of a share in the ledgers, and with some others.
func (d *durable) scan(ctx context.Context, of share, each func(state.Entry, []byte)) error {
	// Unless Whole is set, ledger 0 has the saved states of all grains, and this silo has a replica of it.
	if !d.Ledgers.Whole {
		return scan(ctx, d.States.Ledger, d.kind, d.has, each)
	}

	return d.States.Blocks.ScanSaved(ctx, d.kind, d.field, of.slots, func(key commit.StateKey, record []byte) {
		if d.has(key.State) {
			each(state.Entry{Grain: key.Grain, Field: key.State}, record)
		}
	})
}

// listSilence is for how long a provider's list may yield nothing.
const listSilence = time.Minute

var errSilent = fmt.Errorf("the provider has listed nothing for %v", listSilence)

func (d *durable) isCheap() bool { return inLedger(d.at) }

// batch is larger for the ledger, which writes the saves of one moment as one entry. A database has few connections, which
// calls need too.
func (d *durable) batch() int {
	if inLedger(d.at) && d.convert != nil {
		return 128
	}
	return 32
}

// do works on different grains in parallel. The pass has sorted the records by their grains.
func (d *durable) do(ctx context.Context, _ share, records []state.Entry) []outcome {
	ctx, cancel := context.WithTimeout(ctx, 2*stepTime)
	defer cancel()

	outcomes := make([]outcome, len(records))
	var running sync.WaitGroup
	for from := 0; from < len(records); {
		to := from + 1
		for to < len(records) && records[to].Grain == records[from].Grain {
			to++
		}

		first := from
		running.Go(func() { // one at a time, so that a call of the grain waits for one at most
			for i := first; i < to; i++ {
				outcomes[i] = d.rewrite(ctx, records[i])
			}
		})

		from = to
	}

	running.Wait()
	return outcomes
}

// rewrite does the work of one record. Host.Rewrite loads it in a turn of its grain, and saves what the function returns,
// unless that is nil.
func (d *durable) rewrite(ctx context.Context, e state.Entry) (o outcome) {
	o.err = d.States.Host.Rewrite(ctx, e.Grain, state.Field{Number: e.Field, Name: d.name}, func(record []byte) ([]byte, error) {
		if d.visit != nil {
			return nil, d.visit(ctx, e.Grain, record)
		}

		o.changed = d.older == nil || d.older(record)
		if d.convert == nil || !o.changed {
			return nil, nil
		}

		return d.migrate(ctx, commit.StateKey{Grain: e.Grain, State: e.Field}, func() ([]byte, error) { return d.convert(record) })
	})

	return o
}
