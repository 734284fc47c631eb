package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// DeactivationReason describes why an activation ends. It is a string type without methods, and its values are the constants such
// as [DeactivatedIdle]. Later releases may add reasons.
type DeactivationReason = wire.DeactivationReason

// The reasons for a deactivation. If several apply, the hooks get the first that the silo has acted on.
const (
	// DeactivatedIdle: nobody has called the grain for its idle time.
	DeactivatedIdle = wire.DeactivatedIdle
	// DeactivatedMemoryPressure: the silo is short of memory, and the grain is among those that have been idle the longest.
	DeactivatedMemoryPressure = wire.DeactivatedMemoryPressure
	// DeactivatedOnRequest: the grain has called [Deactivate].
	DeactivatedOnRequest = wire.DeactivatedOnRequest
	// DeactivatedMoved: the grain moves to another silo, because one has joined or for load balancing. Its own silo keeps running.
	DeactivatedMoved = wire.DeactivatedMoved
	// DeactivatedShutdown: its silo shuts down, or is drained.
	DeactivatedShutdown = wire.DeactivatedShutdown
	// DeactivatedStateExpired: the TTL of one of its states has passed. A save would store that state again.
	DeactivatedStateExpired = wire.DeactivatedStateExpired
	// DeactivatedStateChanged: an administrator or another writer has replaced a stored [State], so its Value is out of date.
	DeactivatedStateChanged = wire.DeactivatedStateChanged
)

// DeactivationReasonOf returns why the activation ends. Pass it the context of OnDeactivate or HandOver. For any other context it
// returns "", even in the grains that these hooks call.
func DeactivationReasonOf(ctx context.Context) DeactivationReason {
	reason, _ := ctx.Value(wire.DeactivationKey{}).(DeactivationReason)
	return reason
}

// SiloOf returns the name of the silo that runs a grain. That is the address which Silo.Addr returns, and which siloctl shows and
// accepts. Pass it the context of a method, a timer, a lifecycle hook or an incoming interceptor. Outside of grains it returns
// "".
//
// Use it for logs and diagnostics. The grain's next activation may run on another silo.
func SiloOf(ctx context.Context) string {
	name, _ := ctx.Value(wire.SiloKey{}).(string)
	return name
}
