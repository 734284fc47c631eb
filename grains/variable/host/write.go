package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Mutate and Prepare are where writes of callers on this silo begin. Both run on the caller's goroutine, at the nearest
// replica: this one, or another through the Client. Mutate makes the write (demands.go, then writer.go). A write of an
// atomic block is only admitted and prepared, because the ledger makes its delta when the block commits. prepareForLedger
// therefore refuses now what would fail then.

// Mutate applies an operation at the nearest replica: this silo if it is one, or else the first that is up
// and takes it (see Config.OwnZoneFirst). It returns when the operation is durable there.
//
// An error that is a wire.ErrNotExecuted says that nothing was done: no replica that is up could be
// reached. One that is a wire.ErrUnknown says that the operation may have been done; it was not tried
// anywhere else. Any other comes from a replica that refused the operation.
func (h *Host) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	k, err := h.cfg.writableKind(ctx, id)
	if err != nil {
		return err
	}

	return h.afterCause(ctx, id, causeOfWrite(ctx, k, op), func(cause uint64) error {
		return h.remote.observeForWrite(ctx, id, op, h.cfg.Self, cause, func(f freshness) error { return h.attemptWrite(ctx, k, id, op, f) })
	})
}

// attemptWrite is one attempt of Mutate.
func (h *Host) attemptWrite(ctx context.Context, k *wire.VariableKind, id wire.ID, op []byte, f freshness) error {
	d, err := demandsOf(wire.ConsistencyOf(ctx), id)
	if err != nil {
		return err
	}
	here := func(at *placement) error {
		stamps, err := h.writeAs(ctx, target{at, k, id}, d.with(f).at(h.cfg.Self), op)
		if d.served(id, stamps); !notExecuted(err) {
			d.reached(h.cfg.Self)
		}
		return err
	}
	elsewhere := func() error { return h.remote.mutate(ctx, id, op, h.cfg.Self, f) }
	// The repetition of a write with an id must go to the silo that may have made it, because only that silo has its
	// receipt. d.reached has pinned the write to that silo.
	switch at := h.placement.Load(); {
	case !d.again:
		return h.placer.chosen(ctx, k, id, f, here, elsewhere)
	case d.pinned() == h.cfg.Self && at.view != nil:
		return here(at)
	}
	return elsewhere()
}

// Prepare adds to the operation of an atomic block what it observes, and changes nothing. It asks the nearest replica that
// has applied the ledger up to the position after. at is the position that this replica had applied. Prepare refuses an
// operation that no replica could take when the block commits, with the errors of Mutate.
func (h *Host) Prepare(ctx context.Context, id wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error) {
	k, err := h.cfg.writableKind(ctx, id)
	if err != nil {
		return nil, 0, err
	}

	attempt := func(f freshness) error {
		here := func(by *placement) (err error) {
			if err := h.requirePosition(ctx, target{by, k, id}, f.position); err != nil {
				return err
			}

			prepared, at, err = h.prepareHere(ctx, k, id, op, max(after, h.remote.recent.of(id)))
			return err
		}
		elsewhere := func() (err error) {
			prepared, at, err = h.remote.prepare(ctx, id, op, h.cfg.Self, after, f)
			return err
		}

		return h.placer.chosen(ctx, k, id, f, here, elsewhere)
	}
	err = h.afterCause(ctx, id, causeOfWrite(ctx, k, op), func(cause uint64) error {
		return h.remote.atFreshReplica(ctx, id, h.cfg.Self, freshness{position: cause}, attempt)
	})

	return prepared, at, err
}

func (h *Host) prepareHere(ctx context.Context, k *wire.VariableKind, id wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error) {
	return h.prepareForLedger(ctx, k, id, op, after, true)
}

// prepareForLedger prepares an operation of a block, or a write of a global variable outside of blocks.
func (h *Host) prepareForLedger(ctx context.Context, k *wire.VariableKind, id wire.ID, op []byte, after uint64, inBlock bool) (prepared []byte, at uint64, err error) {
	if err := CheckID(id); err != nil {
		return nil, 0, err
	}
	if err := h.awaitRegion(ctx, k, id, demands{}); err != nil { // first: at a start, MayChange would refuse
		return nil, 0, err
	}
	if err := h.cfg.MayChange(id.Kind()); err != nil {
		return nil, 0, err
	}
	if h.cfg.MayApply != nil {
		if err := h.cfg.MayApply(id, op); err != nil {
			return nil, 0, err
		}
	}
	if err := h.behind(ctx, id, after); err != nil {
		return nil, 0, err
	}
	at = h.position.now()
	t := target{h.placement.Load(), k, id}
	if inBlock && !t.isSettled() && observesPast(k.Lattice, op) {
		if err := h.fetchCommitted(ctx, t); err != nil {
			return nil, 0, err
		}
	}
	v := h.table.get(id)
	if v == nil && h.IsDeleted(id) {
		return nil, 0, h.table.checkLives(id)
	}
	// Some additions need no preparing. Skipping it leaves the variable's unlogged deltas unjoined.
	if v != nil && v.isPlain(op) && h.table.err() == nil {
		return bytes.Clone(op), at, nil
	}
	// The write will take effect in the name of the ledger's actor, or of the region's for a global variable.
	a := h.admitter.admission(ctx, t, ledger)
	if k.Global { // any region may still write, so a stranger must not name dots that have not arrived
		a.Maker, a.InBlock, a.Member = h.region.Actor(), inBlock, func(crdt.Actor) bool { return true }
	}
	if v != nil {
		v.use(func(o wire.Object) { prepared, err = h.admitter.prepare(o, op, a) })
	} else {
		prepared, err = h.admitter.prepare(k.Lattice.New(), op, a)
	}
	if err == nil {
		err = firstOf(h.table.err(), tryEffect(k.Lattice, prepared))
	}
	if err != nil {
		return nil, 0, fmt.Errorf("variable %v: %w", id, err)
	}
	return prepared, at, nil
}

// tryEffect makes the delta of a prepared operation on trial, to find errors before its block is committed. It ignores a
// lack of rights, because only the ledger knows the rights of blocks.
func tryEffect(l wire.Lattice, prepared []byte) error {
	delta, _, err := l.Effect(trialActor, nil, prepared)
	if errors.As(err, new(*crdt.NoRights)) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = check(l, delta)
	return err
}

// trialActor is the actor of deltas that are made only to check an operation, and then dropped.
const trialActor crdt.Actor = 1<<63 - 1
