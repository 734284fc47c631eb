package edge

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/embedded"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements embedded.Node, the methods beyond the public API that package worker needs to serve the TypeScript client.
// That package runs the node in a web worker. The worker may put a receipt into the context of a write. A receipt is a record of
// the worker that is stored atomically with the change, so that after a restart the worker can tell whether the write was made.

var _ embedded.Node = (*engine)(nil)

// withReceipt returns the records of a change, followed by the record of the context's receipt if there is one.
func withReceipt(ctx context.Context, records ...device.Record) []device.Record {
	if receipt, ok := ctx.Value(embedded.ReceiptKey{}).(embedded.Receipt); ok {
		return append(records, receipt.Record)
	}
	return records
}

// notifyBeforeSilo tells the context's receipt, if there is one, that the change is about to be sent to a silo, instead of being
// stored on the device as a pending change.
func notifyBeforeSilo(ctx context.Context) error {
	if receipt, ok := ctx.Value(embedded.ReceiptKey{}).(embedded.Receipt); ok {
		return receipt.BeforeSilo()
	}
	return nil
}

// NameOf implements embedded.Node. The name consists of the refusal's position in the store, the random name of the incarnation
// that made the change, and the change's number. The position alone may be used again after a restart.
func (e *engine) NameOf(refusal error) string {
	c := refusal.(*Refusal).change
	return fmt.Sprintf("%x.%x.%x", c.Place, uint64(c.Opening.Name), c.Number)
}

// Prefix implements embedded.Node.
func (e *engine) Prefix(family, text string) embedded.Range {
	return Range[string]{prefix{node: (*Node)(e), id: wire.NewID(family, text)}, func(key string) (string, error) { return key, nil }}
}

// Persist implements embedded.Node. It waits until the writer (writer.go) has stored the copies that reads show. It returns at once
// if no record is queued or being written, and with the writer's error if the last write of copies has failed.
func (e *engine) Persist(ctx context.Context) error {
	w := e.writer
	w.mu.Lock()
	hasUnwritten := w.writing || len(w.records) > 0
	failure := w.failure
	w.mu.Unlock()

	if !hasUnwritten || failure != nil {
		return failure
	}

	return w.sync(ctx)
}

// Pull implements embedded.Node.
func (e *engine) Pull(id wire.ID, position *wire.Tail) (state []byte, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	object, err := e.machine.Pull(id, position)
	if object != nil {
		state = object.State()
	}

	return state, wrapErr(id, err)
}

// Overtake implements embedded.Node. It waits until the node's copy includes everything that the replicas have now. A browser tab
// that has shown a value read from a silo calls it before switching to the node's copy, so that it never shows an older value.
//
// It reads the replicas' state once. After each change of the copy, it keeps only the part of that state that the copy still
// lacks, until nothing is left. The first call of awaitChange does not wait, because position is zero.
func (e *engine) Overtake(ctx context.Context, id wire.ID) error {
	missing, err := e.readFromReplicas(ctx, id)
	if err != nil {
		return wrapErr(id, err)
	}

	var position wire.Tail
	for len(missing) > 0 {
		if err := (*Node)(e).awaitChange(ctx, id, &position, (*Node)(e).whenHeld, func(wire.Object) {}); err != nil {
			return wrapErr(id, err)
		}

		missing, err = e.missingPart(ctx, id, missing)
		if err != nil {
			return err
		}
	}

	return nil
}

// missingPart returns the part of delta that the node's copy does not include. Join computes that part, so missingPart joins
// delta into a scratch copy.
func (e *engine) missingPart(ctx context.Context, id wire.ID, delta []byte) ([]byte, error) {
	var current []byte
	if err := e.Read(ctx, id, func(o wire.Object) { current = o.State() }); err != nil {
		return nil, err
	}

	scratch := e.kinds[id.Kind()].Variable().Lattice.New()
	if len(current) > 0 {
		if _, err := scratch.Join(current); err != nil {
			return nil, err
		}
	}

	return scratch.Join(delta)
}

// readFromReplicas returns the state of a variable at the highest consistency level that enough replicas answer.
func (e *engine) readFromReplicas(ctx context.Context, id wire.ID) (state []byte, err error) {
	silo, err := e.siloEngine(ctx)
	if err != nil {
		return nil, err
	}

	for _, level := range []wire.Level{wire.All, wire.Majority, wire.One} {
		err = silo.Read(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = level }), id, func(o wire.Object) { state = o.State() })
		if tooFewReplicas := errors.Is(err, wire.ErrNotExecuted) && !errors.Is(err, ErrOffline); !tooFewReplicas {
			break
		}
	}

	return state, err
}
