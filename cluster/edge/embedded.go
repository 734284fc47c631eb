package edge

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/embedded"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements embedded.Node: what package worker needs of a node to serve the TypeScript client, beyond the public
// API. The worker may put a receipt into the context of a write. That is a record of its own, which is stored with the change
// or not at all, so that after a restart the worker can tell whether the write was made.

var _ embedded.Node = (*engine)(nil)

// withReceipt returns the records of a change, and that of the context's receipt.
func withReceipt(ctx context.Context, records ...device.Record) []device.Record {
	if receipt, ok := ctx.Value(embedded.ReceiptKey{}).(embedded.Receipt); ok {
		return append(records, receipt.Record)
	}
	return records
}

// beforeSilo tells the context's receipt that its change leaves without being stored.
func beforeSilo(ctx context.Context) error {
	if receipt, ok := ctx.Value(embedded.ReceiptKey{}).(embedded.Receipt); ok {
		return receipt.BeforeSilo()
	}
	return nil
}

// NameOf implements embedded.Node. The name has the refusal's position in the store, the random name of the incarnation that
// has made the change, and the change's number. The position alone may be used again after a restart.
func (e *engine) NameOf(refusal error) string {
	c := refusal.(*Refusal).change
	return fmt.Sprintf("%x.%x.%x", c.Place, uint64(c.Opening.Name), c.Number)
}

// Prefix implements embedded.Node.
func (e *engine) Prefix(family, text string) embedded.Range {
	return Range[string]{prefix{node: (*Node)(e), id: wire.NewID(family, text)}, func(key string) (string, error) { return key, nil }}
}

// Persist implements embedded.Node. It waits until the writer has stored the copies that reads show. It returns at once if
// no record waits or is being written, and with the writer's error if the last write of copies has failed.
func (e *engine) Persist(ctx context.Context) error {
	w := e.writer
	w.mu.Lock()
	behind := w.writing || len(w.records) > 0
	failure := w.failure
	w.mu.Unlock()

	if !behind || failure != nil {
		return failure
	}

	return w.sync(ctx)
}

// Pull implements embedded.Node.
func (e *engine) Pull(id wire.ID, at *wire.Tail) (state []byte, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	object, err := e.machine.Pull(id, at)
	if object != nil {
		state = object.State()
	}

	return state, named(id, err)
}

// Overtake implements embedded.Node. It waits until the node shows all that the replicas have now. A tab that has shown a
// silo's value calls it before it changes over to the node's copy, so that the value does not go back.
//
// It reads the replicas' state once. After each change of the copy, it keeps only the part of that state that the copy still
// lacks, until none is left. The first call of tail does not wait, because at is zero.
func (e *engine) Overtake(ctx context.Context, id wire.ID) error {
	lacking, err := e.readWidely(ctx, id)
	if err != nil {
		return named(id, err)
	}

	var at wire.Tail
	for len(lacking) > 0 {
		if err := (*Node)(e).tail(ctx, id, &at, (*Node)(e).whenHeld, func(wire.Object) {}); err != nil {
			return named(id, err)
		}

		lacking, err = e.lacks(ctx, id, lacking)
		if err != nil {
			return err
		}
	}

	return nil
}

// lacks returns the part of a delta that the node does not show. Join returns that part, so lacks joins into a scratch copy.
func (e *engine) lacks(ctx context.Context, id wire.ID, delta []byte) ([]byte, error) {
	var shown []byte
	if err := e.Read(ctx, id, func(o wire.Object) { shown = o.State() }); err != nil {
		return nil, err
	}

	trial := e.kinds[id.Kind()].Variable().Lattice.New()
	if len(shown) > 0 {
		if _, err := trial.Join(shown); err != nil {
			return nil, err
		}
	}

	return trial.Join(delta)
}

// readWidely returns the state of a variable at as many replicas as answer.
func (e *engine) readWidely(ctx context.Context, id wire.ID) (state []byte, err error) {
	silo, err := e.silo(ctx)
	if err != nil {
		return nil, err
	}

	for _, level := range []wire.Level{wire.All, wire.Majority, wire.One} {
		err = silo.Read(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = level }), id, func(o wire.Object) { state = o.State() })
		if tooFew := errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, ErrOffline); !tooFew {
			break
		}
	}

	return state, err
}
