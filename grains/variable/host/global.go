package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A global variable is shared by linked regions, and only the ledger changes it. Every write goes to the nearest replica, as for
// any other variable. The replica admits and prepares it, and then passes it to its silo's Region, which commits it to the
// ledger. The delta comes back through ApplyAt, so a global variable never contains a dot of a store. Reads and writes first call
// awaitRegion. Export and CheckDelta support the transfer between regions.

// Region is the interface that a host needs from its silo for global variables. Its methods are called from any goroutine.
type Region interface {
	// Await returns once variables of a kind can be used, and the region has the writes that the stamps in seen identify. Stamps are
	// the entries of a session token. Only the stamps of regions count (wire.Stamp.OfRegion). A replica reflects those writes once it
	// has applied the ledger up to pos. The error is a wire.ErrNotExecuted.
	Await(ctx context.Context, kind string, seen []wire.Stamp) (pos uint64, err error)
	// CatchUp returns a position of the ledger that includes everything that was committed before the call. The error is a
	// wire.ErrNotExecuted.
	CatchUp(ctx context.Context) (pos uint64, err error)
	// Stamps returns stamps that cover all global writes that the region had committed before the call. The error is a
	// wire.ErrNotExecuted.
	Stamps(ctx context.Context) ([]wire.Stamp, error)
	// Actor mints the dots of the region's writes.
	Actor() crdt.Actor
	// Write commits the operation that prepare returns to the ledger, unless the ledger has already applied a write whose
	// idempotency id is once. once may be empty. Write may call prepare several times. It returns a position that includes the
	// write. Its errors are like those of [Host.Mutate].
	Write(ctx context.Context, once string, prepare func() (commit.Operation, error)) (pos uint64, err error)
}

// SetRegion must be called before the first use of a global variable.
func (h *Host) SetRegion(r Region) { h.region = r }

// writableKind is like kindOf, for a write by a caller on this silo.
func (c *Config) writableKind(ctx context.Context, id wire.ID) (*wire.VariableKind, error) {
	k, err := kindOf(c.Kinds, id.Kind())

	// Derived marks a write of a process other than an invariant or a trigger.
	if err == nil && k.Global && wire.ConsistencyOf(ctx).Derived {
		err = fmt.Errorf("variable %s is global, and each region would run the process that writes it. Write it in a grain: %w", id.Kind(), wire.ErrUnsupported)
	}
	return k, err
}

// awaitRegion waits until a global variable may be used here as d requires. It does nothing for other variables.
func (h *Host) awaitRegion(ctx context.Context, k *wire.VariableKind, id wire.ID, d guarantees) error {
	if !k.Global {
		return nil
	}

	pos, err := h.region.Await(ctx, id.Kind(), d.stamps)
	// A level above One must see everything that the region has committed so far.
	if err == nil && d.level != wire.One {
		pos, err = h.region.CatchUp(ctx)
	}
	if err == nil {
		err = h.awaitLedger(ctx, pos)
	}

	if err != nil {
		return fmt.Errorf("variable %v: %w", id, err)
	}

	return nil
}

// checkAfterRegionWait is called when a read has waited in awaitRegion. A new region waits for long, and its silos join
// meanwhile. So this silo may have ceased to be a replica, and omitted the writes for which it has waited. The error is then a
// *NotCounted, which makes the caller choose a replica again.
func (pl *placer) checkAfterRegionWait(t target) error {
	if t.kind.Global && pl.placement.Load() != t.placement && pl.checkStillServes(t.kind, t.id) != nil {
		return &NotCounted{t.id, pl.cfg.Self}
	}

	return nil
}

// awaitLedger waits briefly until the local variables reflect the ledger up to pos.
func (h *Host) awaitLedger(ctx context.Context, pos uint64) error {
	if !h.position.await(ctx, pos) {
		return fmt.Errorf("silo %s is behind the ledger of its region: %w", h.cfg.Self, wire.ErrNotExecuted)
	}
	return nil
}

// AwaitSilos waits briefly until the variables of this silo, and of all silos in v that are up and store variables (v.Keepers),
// reflect the ledger up to pos.
func (h *Host) AwaitSilos(ctx context.Context, v *view.Table, pos uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 4*lagTimeout)
	defer cancel()

	storageSilos := v.Keepers()
	errs := make([]error, len(storageSilos))
	var wg sync.WaitGroup
	for i, s := range storageSilos {
		if s.Alive() && s.ID != h.cfg.Self {
			wg.Go(func() { _, errs[i] = h.remote.ask(ctx, s.ID, request{op: opApplied, applied: pos}.append(nil)) })
		}
	}

	wg.Wait()
	return firstError(h.awaitLedger(ctx, pos), errors.Join(errs...))
}

// writeGlobal performs a write through the ledger. Later reads on this silo see it.
func (h *Host) writeGlobal(ctx context.Context, t target, d guarantees, op []byte) error {
	pos, err := h.region.Write(ctx, d.once, func() (commit.Operation, error) {
		// The position is 0 because awaitRegion has already waited for the ledger. The write is not part of a transaction.
		prepared, appliedPos, err := h.prepareForLedger(ctx, t.kind, t.id, op, 0, false)
		if err == nil { // An addition that needs no preparation skips admission, so its fencing token has not been checked.
			err = h.fence.admit(d.grant)
		}
		if limit := h.cfg.Limit - messageOverhead; len(prepared) > limit {
			err = fmt.Errorf("%w: one change has %d bytes, the limit is %d: split it into several writes", wire.ErrTooLarge, len(prepared), limit)
		}

		return commit.Operation{Variable: t.id, Op: prepared, At: appliedPos}, err
	})
	if err != nil {
		return fmt.Errorf("writing a global variable of %s: %w", t.id.Kind(), err)
	}

	h.Committed(t.id, pos)
	if reached := h.position.await(ctx, pos); !reached && d.level != wire.One { // the level is met by replicating the local state
		return fmt.Errorf("variable %v: %w: the ledger has made the write, but silo %s lacks it", t.id, wire.ErrUnknown, h.cfg.Self)
	}

	return nil
}

// CheckDelta returns an error if this build cannot store a delta from another region. The error omits the variable's key.
func (h *Host) CheckDelta(id wire.ID, delta []byte) error {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err == nil {
		err = CheckID(id)
	}
	if err == nil {
		_, err = checkDelta(k.Lattice, delta)
	}

	return err
}

// Export returns the state of a variable for another region, as deltas of at most limit bytes, except for parts that cannot be
// split. The deltas include all commits up to pos that any store still has, because the other region would never ask for the
// rest. Export does not wait for this region, which may itself be waiting for the other.
func (h *Host) Export(ctx context.Context, id wire.ID, pos uint64, limit int) (deltas iter.Seq[[]byte], err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return nil, err
	}

	var splitErr error
	split := func(o wire.Object) { deltas, splitErr = o.Pieces(nil, limit) }
	err = h.placer.runAtNearest(ctx, k, id, func(p *placement) error {
		if err := h.awaitApplied(ctx, id, pos); err != nil {
			return err
		}
		if err := h.placer.checkStillServes(k, id); err != nil {
			return err
		}
		if err := h.fetchCommitted(ctx, target{p, k, id}); err != nil {
			return err
		}

		return h.readHere(k, id, split)
	}, func() error {
		_, err := h.remote.readState(ctx, id, pos, guarantees{skipRegionWait: true}, split, h.cfg.Self)
		return err
	})

	return deltas, firstError(err, splitErr, h.table.err())
}
