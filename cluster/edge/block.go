package edge

import (
	"context"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// An atomic block that a device begins runs at the silo, so its writes do not pass the device's machine. engine.mutateAtSilo
// notes each written variable in the block's context. After the commit, Atomic refreshes the node's copies of those
// variables.

// writtenKey is the key of a context's *sync.Map, whose keys are the variables that an atomic block has changed.
type writtenKey struct{}

func noteWritten(ctx context.Context, id wire.ID) {
	if written, ok := ctx.Value(writtenKey{}).(*sync.Map); ok {
		written.Store(id, nil)
	}
}

// Atomic implements wire.Engine. It returns when the node shows what the block's function has written.
func (e *engine) Atomic(ctx context.Context, c wire.Closure) error {
	if (*Node)(e).groupOf(ctx) != nil {
		return errBlockInGroup()
	}
	if wire.BlockOf(ctx) != nil { // it is a part of the outer one
		return e.link.Engine().Atomic(ctx, c)
	}

	var written sync.Map
	if err := e.link.Engine().Atomic(context.WithValue(ctx, writtenKey{}, &written), c); err != nil {
		return err
	}

	var all []wire.ID
	for id := range written.Range {
		all = append(all, id.(wire.ID))
	}

	(*Node)(e).catchUp(ctx, all...)
	return nil
}
