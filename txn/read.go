package txn

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrUnsupported means that a silo, or the client that began the transaction, runs a release that cannot validate reads of
// variables, or cannot delete a [State].
var ErrUnsupported = wire.ErrUnsupported

// ReadAtomic runs f as a read-only transaction, and returns its value. The variables and states that f reads, directly or in the
// grains that it calls, show either all or none of the changes of each transaction, and all changes of the transactions that had
// returned before. Writes to variables outside of transactions become visible as they arrive, and so do views and the Keys of a
// family.
//
// f may run several times. If other transactions change its states meanwhile, it runs on a snapshot of those states, without
// locks. The time of the snapshot lies within the transaction, so the result is strictly serializable. The transaction takes
// locks, and has an entry in the ledger, only if it has a [Plan], calls a method that changes something, or keeps failing. The
// same holds for a transaction that begins in a method with //grain:readonly.
//
// A method still holds its grain's turn while it runs. So a slow readonly method delays the writers of its own grain, whereas a
// slow ReadAtomic outside the grains delays nobody.
//
// A client can make the methods that it calls read an earlier snapshot, and gets their results before anything is validated. So a
// method may see committed values that are up to 15 seconds old, including values that hold access rules. The states that one
// call reads from its grain always come from the same snapshot. The values themselves stay on the silos.
//
// If other transactions change its variables meanwhile, f runs up to three times, the last time on a snapshot of the variables.
// Taking that snapshot costs as much as reading them in full. Only the variables that f reads directly are copied. Any other
// variable that transactions change continuously may keep ReadAtomic from finishing before ctx ends. If f reads a State in a
// cluster with several ledgers, that applies to all variables.
//
// Inside another transaction, ReadAtomic calls f under [Validate]. Errors: those of f, ErrAborted, ErrReadOnly for a change, and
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
		var zero T
		return zero, err
	}

	return value, nil
}

// Validate returns a context under which reads of variables are part of the transaction's conflict check. If another transaction,
// or a device, changes such a variable between the read and the commit, the transaction runs again. Other writes are not
// detected. So transactions can enforce a constraint on a variable that only transactions change:
//
//	n, err := Seats.At(c, show).Len(txn.Validate(ctx))
//
// The reads of a grain that is called with this context are checked too, and all later reads of the transaction may be checked as
// well. A read fails with ErrNoBlock outside a transaction. It may fail with ErrUnsupported.
//
// Views and the Keys of a family are not checked, so a key that another transaction has just added may be missing.
func Validate(ctx context.Context) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
}
