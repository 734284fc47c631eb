package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Mutate applies an operation at the nearest replica: this silo if it is one, or else the first in the
// view's order that is up and takes it. It returns when the operation is durable there.
//
// An error that is a wire.ErrNotExecuted says that nothing was done: no replica that is up could be
// reached. One that is a wire.ErrUnknown says that the operation may have been done; it was not tried
// anywhere else. Any other comes from a replica that refused the operation.
func (h *Host) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}
	d, err := demandsOf(wire.ConsistencyOf(ctx), id)
	if err != nil {
		return err
	}
	here := func(at *placing) error {
		h.position.await(ctx, h.remote.known.of(id))
		stamps, err := h.writeAs(ctx, target{at, k, id}, d, op)
		if d.served(id, stamps); !notExecuted(err) {
			d.reached(h.cfg.Self)
		}
		return err
	}
	elsewhere := func() error { return h.remote.mutate(ctx, id, op, h.cfg.Self) }
	switch at := h.placing.Load(); {
	case !d.again:
		return h.nearest(ctx, k, id, here, elsewhere)
	case d.pinned() == h.cfg.Self && at.view != nil:
		return here(at)
	}
	return elsewhere()
}

// mutateHere applies an operation on this silo, and returns its delta. once is its id, if it has one.
func (h *Host) mutateHere(ctx context.Context, t target, op []byte, once string) ([]byte, error) {
	if err := CheckID(t.id); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("variable %v: %w: %w", t.id, wire.ErrNotExecuted, err)
	}
	enqueue := h.enqueue
	if once != "" {
		enqueue = h.enqueueOnce
	}
	e, err := enqueue(h.table.make(t.id, t.kind.Lattice), op, t.at, once, h.admission(ctx, t, h.cfg.Actor))
	if err != nil {
		return nil, fmt.Errorf("variable %v: %w", t.id, err)
	}
	if e == nil || h.cfg.hooks.ackNow.On() {
		return nil, nil
	}
	if err := h.wait(ctx, e); err != nil {
		return nil, fmt.Errorf("variable %v: %w", t.id, err)
	}
	return e.delta, nil
}

// enqueue turns an operation into a delta and queues it; nil if it changes nothing. The variable's lock
// makes the order of what it keeps for itself that of the queue.
func (h *Host) enqueue(v *variable, op []byte, at *placing, receipt string, a *admission) (*entry, error) {
	v.lock()
	defer v.mu.Unlock()
	if v.rests.Load() { // since the caller got it
		if h.IsDeleted(v.id) {
			return nil, wire.ErrDeleted
		}
		return h.enqueue(h.table.make(v.id, v.lattice), op, at, receipt, a)
	}
	if err := h.table.err(); err != nil {
		return nil, err
	}
	own := v.own
	prepared, err := h.prepare(v.object(), op, a)
	if l, ok := v.lattice.(admittingLattice); ok && err == nil && !h.cfg.hooks.skipOwn.On() {
		own, err = l.Skip(h.cfg.Actor, own, a.Last)
	}
	if err != nil {
		return nil, err
	}
	delta, own, err := h.effect(v.lattice, own, prepared)
	if err != nil {
		return nil, err
	}
	if limit := h.cfg.Limit - slack; len(delta) > limit {
		return nil, fmt.Errorf("%w: one change of it has %d bytes, the limit is %d: make it in several", wire.ErrTooLarge, len(delta), limit)
	}
	if changes, err := check(v.lattice, delta); err != nil || !changes {
		return nil, err
	}
	e := &entry{variable: v, delta: delta, own: own, at: at, original: true, receipt: receipt, done: make(chan error, 1)}
	e.displaced = !at.holds(h.cfg.Kinds[v.id.Kind()].Variable(), v.id) // a former replica lends rights, and takes repetitions
	if bytes.Equal(own, v.own) {
		e.own = nil
	}
	if err := h.queue.put(e, false); err != nil {
		return nil, err
	}
	v.own = own
	return e, nil
}

// check makes sure, before a delta is stored, that it can be read again, and says whether there is
// anything in it.
func check(l wire.Lattice, delta []byte) (changes bool, err error) {
	if len(delta) == 0 {
		return false, nil
	}
	if l, ok := l.(interface {
		Check(delta []byte) (bool, error)
	}); ok {
		return l.Check(delta)
	}
	novelty, err := l.New().Join(delta)
	return len(novelty) > 0, err
}

// Prepare adds to an operation what it observes at the nearest replica that has applied what atomic blocks did up to
// the position after of the ledger. It changes nothing. at is what that replica had applied. What no replica could
// take when the block commits is refused, as by Mutate.
func (h *Host) Prepare(ctx context.Context, id wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return nil, 0, err
	}
	err = h.nearest(ctx, k, id,
		func(*placing) (err error) {
			prepared, at, err = h.prepareHere(ctx, k, id, op, max(after, h.remote.known.of(id)))
			return err
		},
		func() (err error) { prepared, at, err = h.remote.prepare(ctx, id, op, h.cfg.Self, after); return err })
	return prepared, at, err
}

func (h *Host) prepareHere(ctx context.Context, k *wire.VariableKind, id wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error) {
	if err := CheckID(id); err != nil {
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
	v := h.table.get(id)
	if v == nil && h.IsDeleted(id) {
		return nil, 0, h.checkLives(id)
	}
	if v != nil && v.isPlain(op) && h.table.err() == nil {
		return bytes.Clone(op), at, nil
	}
	a := h.admission(ctx, target{h.placing.Load(), k, id}, ledger)
	if v != nil {
		v.use(func(o wire.Object) { prepared, err = h.prepare(o, op, a) })
	} else {
		prepared, err = h.prepare(k.Lattice.New(), op, a)
	}
	if err == nil {
		err = firstOf(h.table.err(), try(k.Lattice, prepared))
	}
	if err != nil {
		return nil, 0, fmt.Errorf("variable %v: %w", id, err)
	}
	return prepared, at, nil
}

// try makes the delta of a prepared operation, to find out what is wrong with it before its block is committed. What
// rights the block has the ledger alone can tell.
func try(l wire.Lattice, prepared []byte) error {
	delta, _, err := l.Effect(trier, nil, prepared)
	if errors.As(err, new(*crdt.NoRights)) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = check(l, delta)
	return err
}

// trier is the actor of deltas that nobody gets to see.
const trier crdt.Actor = 1<<63 - 1

// Read calls use with the variable's object if this silo is a replica, and with a copy of the nearest
// replica's otherwise. use must not keep or change the object, nor call the host; the variable is locked
// meanwhile. When no replica can be reached, a copy that this silo keeps because it follows the kind
// serves, however old it is.
func (h *Host) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	_, err := h.ReadAt(ctx, id, 0, use)
	return err
}

// ReadAt is Read for an atomic block, at a replica that shows what blocks did up to the position after of the ledger,
// if one does in a moment. at is up to where it does.
func (h *Host) ReadAt(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (at uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}
	how := wire.ConsistencyOf(ctx)
	d, err := demandsOf(how, id)
	if err != nil {
		return 0, err
	}
	err = h.nearest(ctx, k, id, func(by *placing) error {
		read := func() error {
			h.position.await(ctx, max(after, h.remote.known.of(id)))
			at = h.position.now()
			stamps, err := h.readAs(ctx, target{by, k, id}, d, func() error { return h.readHere(k, id, use) })
			d.served(id, stamps)
			return err
		}
		if how.Tail == nil {
			return read()
		}
		return advance(how.Tail, id, func(r request) (reply, error) { return h.tail(ctx, id, r, tailTime) }, read)
	}, func() (err error) {
		at, err = h.remote.read(ctx, id, after, use, h.cfg.Self, h.followedStamp(how, id)...)
		if err != nil && !d.any() && how.Tail == nil && h.placing.Load().follow(h.cfg.Self, id) && h.table.get(id) != nil {
			return h.readHere(k, id, use)
		}
		return err
	})
	return at, err
}

// ReadCopy is Read of what this silo holds, replica or not. It shows all that watchers here were told.
func (h *Host) ReadCopy(id wire.ID, use func(wire.Object)) error {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}
	return h.readHere(k, id, use)
}

func (h *Host) readHere(k *wire.VariableKind, id wire.ID, use func(wire.Object)) error {
	switch v := h.table.get(id); {
	case v != nil:
		v.use(use)
	case h.table.err() != nil:
		return h.table.err()
	default:
		use(k.Lattice.New())
	}
	return nil
}

// Apply hands over deltas that were made elsewhere and are durable there: they are joined, in their
// order, where this silo holds the variable, and then shared as if written here. It returns when they are
// queued; Durable waits for them. Applying a delta again is harmless.
//
// Size does not matter here, since others get the delta from where it was made; if it is too large for a
// message it cannot be repaired, which is logged. A delta that no replica could keep is left out and logged, here as
// everywhere; the others are taken. The error says that nothing is taken any more.
func (h *Host) Apply(deltas []Delta) error { return h.ApplyAt(0, deltas) }

// ApplyAt is Apply of what was done at a position of the ledger; see Applied. One goroutine calls it, in the order of the
// log. It keeps the bytes of the deltas, but not the list.
func (h *Host) ApplyAt(pos uint64, deltas []Delta) error {
	at := h.placing.Load()
	if pos > 0 {
		defer h.noteApplied(at, pos, deltas) // after what is omitted
		deltas = deltas[h.keepUnlogged(at, deltas):]
	}
	var entries []*entry
	for _, d := range deltas {
		k := h.cfg.Kinds[d.Variable.Kind()].Variable()
		if k == nil || k.Lattice == nil {
			continue
		}
		holds := at.holds(k, d.Variable)
		if !holds && pos > 0 {
			h.unlogged.omit(pos, d.Variable.Kind())
		}
		if !holds && !h.replays(at) && !at.held(k, d.Variable) {
			continue
		}
		err := CheckID(d.Variable)
		changes := false
		if err == nil {
			changes, err = check(k.Lattice, d.Bytes)
		}
		if err != nil {
			h.leftOut(d.Variable, err)
			continue
		}
		if changes {
			entries = append(entries, &entry{variable: h.table.make(d.Variable, k.Lattice), delta: d.Bytes, at: at, displaced: !holds,
				applied: pos > 0, replayed: pos > 0 && at.common(k)})
		}
	}
	if len(entries) == 0 {
		return nil
	}
	if pos > 0 {
		entries[len(entries)-1].pos = pos
		h.position.handed.Store(pos)
	}
	for _, e := range entries {
		if err := h.queue.put(e, true); err != nil {
			return err
		}
	}
	return nil
}

func (h *Host) leftOut(id wire.ID, err error) {
	h.logger.Error("variable: what an atomic block did to it cannot be kept, and is left out on all silos", "variable", id.String(), "error", err)
}

// replays says whether the views do not have this run yet. They are then those of a log that is being replayed, and
// say what this silo kept long ago. Whatever the ledger hands over meanwhile is kept: a power cut may have taken it
// from all replicas. What turns out to belong elsewhere goes there by [Host.HandOver]'s rules.
func (h *Host) replays(at *placing) bool {
	own, _ := memberOf(at.view, h.cfg.Self)
	return own.Incarnation < h.cfg.Incarnation && !h.cfg.hooks.trustOldViews.On()
}
