package edge

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A transaction that a device begins runs at the silo, so its writes bypass the node's state machine. engine.mutateAtSilo records
// each written variable in the transaction's context. After the commit, Atomic refreshes the node's copies of those variables.

// writtenKey is the context key of a *sync.Map whose keys are the variables that a transaction has changed.
type writtenKey struct{}

func recordWritten(ctx context.Context, id wire.ID) {
	if written, ok := ctx.Value(writtenKey{}).(*sync.Map); ok {
		written.Store(id, nil)
	}
}

// Atomic implements wire.Engine. It returns when the node shows what the atomic block has written.
func (e *engine) Atomic(ctx context.Context, c wire.Closure) error {
	if (*Node)(e).groupOf(ctx) != nil {
		return errTxnInGroup()
	}
	if wire.BlockOf(ctx) != nil { // ctx has a transaction already, and a nested transaction is part of the outer one
		return e.link.Engine().Atomic(ctx, c)
	}

	var written sync.Map
	if err := e.link.Engine().Atomic(context.WithValue(ctx, writtenKey{}, &written), c); err != nil {
		return err
	}

	var ids []wire.ID
	for id := range written.Range {
		ids = append(ids, id.(wire.ID))
	}

	(*Node)(e).refreshCopies(ctx, ids...)
	return nil
}
