package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This is the last step of a write at its replica, after guarantees.go and the rightsManager (rights.go). It runs on the caller's
// goroutine. The type writer does not change the state. It queues the delta with the variable's new writer state (this
// store's dot counter, or its row of a counter, which holds the totals that it has contributed), and waits. The committer makes
// both durable, and only then joins the delta. The state that admits a write may therefore lack earlier writes, but
// variable.writerState is always up to date.

// writer performs writes at this replica. It passes an operation to the admitter, turns it into a delta with this store's dots,
// and queues the delta. It applies a write with an idempotency id only once: see receipts.go.
type writer struct {
	cfg      *Config
	store    storeRef
	table    *table
	queue    *queue
	receipts *receipts
	admitter *admitter
}

// mutate applies an operation on this silo, and returns its delta. idempotencyID is empty if the write has none.
func (w *writer) mutate(ctx context.Context, t target, op []byte, idempotencyID string) ([]byte, error) {
	if err := CheckID(t.id); err != nil {
		return nil, err
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("variable %v: %w: %w", t.id, wire.ErrNotExecuted, err)
	}

	enqueue := w.enqueue
	if idempotencyID != "" {
		enqueue = w.enqueueOnce
	}

	e, err := enqueue(w.table.getOrCreate(t.id, t.kind.Lattice), op, t.placement, idempotencyID, w.admitter.newAdmission(ctx, t, w.cfg.Actor))
	if err != nil {
		return nil, fmt.Errorf("variable %v: %w", t.id, err)
	}
	if e == nil || w.cfg.hooks.ackBeforeSync.On() {
		return nil, nil
	}
	if err := w.queue.wait(ctx, e); err != nil {
		return nil, fmt.Errorf("variable %v: %w", t.id, err)
	}

	return e.delta, nil
}

// enqueue turns an operation into a delta and queues it. The entry is nil if the operation changes nothing. enqueue holds the
// variable's lock throughout, so the updates of its writer state are queued in the order in which they were made.
func (w *writer) enqueue(v *variable, op []byte, p *placement, receipt string, a *admission) (*entry, error) {
	v.lock()
	defer v.mu.Unlock()

	if v.unloaded.Load() { // it was unloaded after the caller looked it up
		if w.table.deleted.has(v.id) {
			return nil, wire.ErrDeleted
		}
		return w.enqueue(w.table.getOrCreate(v.id, v.lattice), op, p, receipt, a)
	}

	if err := w.table.err(); err != nil {
		return nil, err
	}

	writerState := v.writerState
	prepared, err := w.admitter.prepare(v.object(), op, a)

	// a.Last is this store's last dot that the state has seen. A removal may have referred to dots before they were minted, and
	// an addition with such a dot would count as removed. Skip therefore moves the counter past it.
	if l, ok := v.lattice.(admittingLattice); ok && err == nil && !w.cfg.hooks.skipWriterState.On() {
		writerState, err = l.Skip(w.cfg.Actor, writerState, a.Last)
	}

	if err != nil {
		return nil, err
	}

	delta, writerState, err := w.effect(v.lattice, writerState, prepared)
	if err != nil {
		return nil, err
	}
	if limit := w.cfg.Limit - messageOverhead; len(delta) > limit {
		return nil, fmt.Errorf("%w: one change of it has %d bytes, the limit is %d: split it into several writes", wire.ErrTooLarge, len(delta), limit)
	}
	if hasChanges, err := checkDelta(v.lattice, delta); err != nil || !hasChanges {
		return nil, err
	}

	e := &entry{variable: v, delta: delta, writerState: writerState, placement: p, isLocalWrite: true, receipt: receipt, done: make(chan error, 1)}
	e.handoverDue = !p.holds(w.cfg.Kinds[v.id.Kind()].Variable(), v.id) // even a former replica lends rights, and accepts retries
	if bytes.Equal(writerState, v.writerState) {
		e.writerState = nil
	}

	if err := w.queue.put(e, false); err != nil {
		return nil, err
	}

	v.writerState = writerState
	return e, nil
}

// effect computes the delta of an admitted write. The state that admitted the write lacks the writes that are waiting for the
// disk, and those may have filled this store's row of a counter. Effect would then truncate the amount, so EffectExactly is used,
// which refuses the write instead.
func (w *writer) effect(l wire.Lattice, writerState, op []byte) (delta, newWriterState []byte, err error) {
	exact, ok := l.(wire.ExactLattice)
	if !ok {
		return l.Effect(w.cfg.Actor, writerState, op)
	}

	delta, newWriterState, err = exact.EffectExactly(w.cfg.Actor, writerState, op, nil, nil)
	if errors.Is(err, wire.ErrTooLarge) {
		err = fmt.Errorf("%w: %w", err, wire.ErrNotExecuted) // so the next replica is tried
	}

	return delta, newWriterState, err
}

// checkDelta verifies that a delta can be decoded before it is stored, and reports whether it contains any change.
func checkDelta(l wire.Lattice, delta []byte) (hasChanges bool, err error) {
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
