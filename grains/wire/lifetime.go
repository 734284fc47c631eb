package wire

import (
	"context"
	"errors"
)

// ErrTurnOver is grains.ErrTurnOver: a grain's state was used with the context of a turn that has ended.
var ErrTurnOver = errors.New("the method or hook that this context belongs to has returned, so it cannot use the grain's own state. " +
	"Call a method of the grain instead")

// outlivesTurn reports whether ctx was created in a turn of the activation, and that turn has ended. Such a context no longer
// names a grain (TurnOf), but still has the activation as its Waiter (await.go).
func outlivesTurn(ctx context.Context, activation Activation) bool {
	return TurnOf(ctx).IsZero() && ctx.Value(WaiterKey{}) == any(activation)
}
