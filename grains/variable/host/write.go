package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Mutate and Prepare are the entry points for the writes of callers on this silo. Both run on the caller's goroutine, at the
// nearest replica, which is this silo or another one through the Client. Mutate performs the write (guarantees.go, then writer.go).
// A write in a transaction is only admitted and prepared, because the ledger computes its delta when the transaction commits.
// prepareForLedger therefore refuses in advance any operation that would fail at that point.

// Mutate applies an operation at the nearest replica: this silo if it is one, or else the first that is up and accepts it (see
// Config.OwnZoneFirst). It returns when the operation is durable there.
//
// A wire.ErrNotExecuted means that nothing was done, because no replica that is up could be reached. A wire.ErrUnknown means that
// the operation may have been applied. In that case it was not tried at any other replica. Any other error comes from a replica
// that refused the operation.
func (h *Host) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	k, err := h.cfg.writableKind(ctx, id)
	if err != nil {
		return err
	}

	return h.afterCause(ctx, id, causeOfWrite(ctx, k, op), func(cause uint64) error {
		return h.remote.ensureFreshWrite(ctx, id, op, h.cfg.Self, cause, func(f freshness) error { return h.attemptWrite(ctx, k, id, op, f) })
	})
}

// attemptWrite is one attempt of Mutate.
func (h *Host) attemptWrite(ctx context.Context, k *wire.VariableKind, id wire.ID, op []byte, f freshness) error {
	d, err := guaranteesOf(wire.ConsistencyOf(ctx), id)
	if err != nil {
		return err
	}

	local := func(p *placement) error {
		stamps, err := h.writeWithGuarantees(ctx, target{p, k, id}, d.withFreshness(f).forReplica(h.cfg.Self), op)
		d.recordStamps(id, stamps)
		if !notExecuted(err) {
			d.pinTo(h.cfg.Self)
		}

		return err
	}

	remote := func() error { return h.remote.mutate(ctx, id, op, h.cfg.Self, f) }

	// The retry of a write with an id must go to the silo that may have made the write, because only that silo has recorded the id.
	// d.pinTo has pinned the write to that silo.
	switch p := h.placement.Load(); {
	case !d.again:
		return h.placer.runAtChosen(ctx, k, id, f, local, remote)
	case d.pinned() == h.cfg.Self && p.view != nil:
		return local(p)
	}

	return remote()
}

// Prepare completes a transaction's operation with the state that it observes, and changes nothing. It asks the nearest replica
// that has applied the ledger up to the position after. appliedPos is the position that this replica had applied. Prepare refuses
// an operation that no replica could accept when the transaction commits, with the same errors as Mutate.
func (h *Host) Prepare(ctx context.Context, id wire.ID, op []byte, after uint64) (prepared []byte, appliedPos uint64, err error) {
	k, err := h.cfg.writableKind(ctx, id)
	if err != nil {
		return nil, 0, err
	}

	attempt := func(f freshness) error {
		local := func(current *placement) (err error) {
			if err := h.requirePosition(ctx, target{current, k, id}, f.position); err != nil {
				return err
			}

			prepared, appliedPos, err = h.prepareHere(ctx, k, id, op, max(after, h.remote.recent.positionOf(id)))
			return err
		}
		remote := func() (err error) {
			prepared, appliedPos, err = h.remote.prepare(ctx, id, op, h.cfg.Self, after, f)
			return err
		}

		return h.placer.runAtChosen(ctx, k, id, f, local, remote)
	}
	err = h.afterCause(ctx, id, causeOfWrite(ctx, k, op), func(cause uint64) error {
		return h.remote.atFreshReplica(ctx, id, h.cfg.Self, freshness{position: cause}, attempt)
	})

	return prepared, appliedPos, err
}

func (h *Host) prepareHere(ctx context.Context, k *wire.VariableKind, id wire.ID, op []byte, after uint64) (prepared []byte, appliedPos uint64, err error) {
	return h.prepareForLedger(ctx, k, id, op, after, true)
}

// prepareForLedger prepares an operation of a transaction, or a write to a global variable outside of transactions.
func (h *Host) prepareForLedger(ctx context.Context, k *wire.VariableKind, id wire.ID,
	op []byte, after uint64, inTransaction bool) (prepared []byte, appliedPos uint64, err error) {
	if err := CheckID(id); err != nil {
		return nil, 0, err
	}
	if err := h.awaitRegion(ctx, k, id, guarantees{}); err != nil { // must come first, because MayChange would refuse during startup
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

	if err := h.awaitApplied(ctx, id, after); err != nil {
		return nil, 0, err
	}

	appliedPos = h.position.now()
	t := target{h.placement.Load(), k, id}

	// Outside of transactions, the state of any replica suffices. But this silo may have ceased to be one while it waited, or it
	// may serve a retry or act as a proxy.
	needsCommits := inTransaction || h.placer.checkServes(t) != nil
	if needsCommits && !t.canIgnoreEarlierEpochs() && dependsOnEarlierCommits(k.Lattice, op) {
		if err := h.fetchCommitted(ctx, t); err != nil {
			return nil, 0, err
		}
	}

	v := h.table.get(id)
	if v == nil && h.IsDeleted(id) {
		return nil, 0, h.table.checkNotDeleted(id)
	}

	// Some additions need no preparation. Skipping it avoids joining the ledger's deferred deltas (ledger_unlogged.go).
	if v != nil && v.needsNoPreparation(op) && h.table.err() == nil {
		return bytes.Clone(op), appliedPos, nil
	}

	// The write will take effect in the name of the ledger's actor, or of the region's for a global variable.
	a := h.admitter.newAdmission(ctx, t, ledgerActor)
	if k.Global { // any region may still write, so an untrusted user must not refer to dots that have not arrived
		// Maker is the writing actor, InBlock marks a transaction, and Member reports whether an actor may still write.
		a.Maker, a.InBlock, a.Member = h.region.Actor(), inTransaction, func(crdt.Actor) bool { return true }
	}

	if v != nil {
		v.use(func(o wire.Object) { prepared, err = h.admitter.prepare(o, op, a) })
	} else {
		prepared, err = h.admitter.prepare(k.Lattice.New(), op, a)
	}

	if err == nil {
		err = firstError(h.table.err(), tryEffect(k.Lattice, prepared))
	}

	if err != nil {
		return nil, 0, fmt.Errorf("variable %v: %w", id, err)
	}

	return prepared, appliedPos, nil
}

// tryEffect computes the delta of a prepared operation as a dry run, to find errors before its transaction is committed. It
// ignores a lack of rights, because only the ledger knows the rights of transactions.
func tryEffect(l wire.Lattice, prepared []byte) error {
	delta, _, err := l.Effect(dryRunActor, nil, prepared)
	if errors.As(err, new(*crdt.NoRights)) {
		return nil
	}
	if err != nil {
		return err
	}

	_, err = checkDelta(l, delta)
	return err
}

// dryRunActor is the actor of deltas that are computed only to check an operation, and are then discarded.
const dryRunActor crdt.Actor = 1<<63 - 1
