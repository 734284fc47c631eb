package txn

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrUnsupported: a silo, or the client that began the block, runs a release that cannot validate reads of variables, or
// cannot delete.
var ErrUnsupported = wire.ErrUnsupported

// ReadAtomic runs f as a block that only reads, and returns its value. The variables and states that f reads, itself or
// in the grains that it calls, show all or none of the changes of each block, and all of those that had returned
// before. Writes to variables outside of blocks show as they arrive, and so do views and the Keys of a family.
//
// f may run several times. If blocks change its states meanwhile, it runs on their values of one moment, without locks.
// That moment lies within the block, so the result is strictly serializable. The block locks, and has an entry in the
// ledger, only if it has a plan, calls a method that changes something, or keeps failing. The same holds for a block
// that begins in a method with //grain:readonly.
//
// A method still has its grain's turn while it runs. So a slow readonly method delays the writers of its own grain, and
// a slow ReadAtomic outside the grains delays nobody.
//
// A client can make the methods that it calls read the values of an earlier moment, and gets their results before
// anything is validated. So a method may see committed values that are up to 15 seconds old, also those that hold
// access rules. The states that one call reads of its grain are always of one moment. The values themselves stay on the
// silos.
//
// If blocks change its variables meanwhile, f runs up to three times, at last on copies of one moment. That costs as
// much as reading them whole. Only the variables that f reads itself are copied. Another one that blocks change all the
// time may keep it from ending before ctx does. So may any, if f reads a State in a cluster with several ledgers.
//
// Inside another block it is f under [Validate]. Errors: those of f, ErrAborted, ErrReadOnly for a change, and
// ErrUnsupported.
func ReadAtomic[T any](ctx context.Context, c grains.Caller, f func(context.Context) (T, error)) (T, error) {
	var value T
	err := wire.Of(c).Atomic(ctx, wire.Closure{
		Run: func(ctx context.Context) (err error) {
			value, err = f(Validate(ctx))
			return err
		},
		Encode: encodeNothing, Restore: restoreNothing, ReadOnly: true,
	})
	if err != nil {
		var none T
		return none, err
	}

	return value, nil
}

// Validate returns a context under which reads of variables are a part of the block's conflict check. If another block, or
// a device, changes such a variable between the read and the commit, the block runs again. Other writes are not noticed.
// So blocks can keep a rule over a variable that only blocks change:
//
//	n, err := Seats.At(c, show).Len(txn.Validate(ctx))
//
// A grain that is called under it has its reads checked too, and so may be all later reads of the block. A read fails with
// ErrNoBlock outside a block. It may fail with ErrUnsupported.
//
// Views and the Keys of a family are not checked, so a key that another block has just added may be missing.
func Validate(ctx context.Context) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
}
