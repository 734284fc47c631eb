package wire

import (
	"context"
	"errors"
)

// ErrTurnOver is grains.ErrTurnOver.
var ErrTurnOver = errors.New("the method or hook that this context belongs to has returned, so it cannot use the grain's own state. " +
	"Call a method of the grain instead")

// outlivesTurn reports whether ctx was created in a turn of the activation, and that turn has ended. Such a context still has its
// Waiter.
func outlivesTurn(ctx context.Context, activation Activation) bool {
	return TurnOf(ctx).IsZero() && ctx.Value(WaiterKey{}) == any(activation)
}
