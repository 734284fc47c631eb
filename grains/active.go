package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// ErrNotActive is the error of a call through [IfActive] whose grain was not active. It matches [ErrNotExecuted] too.
var ErrNotActive = wire.ErrNotActive

// IfActive returns a Caller whose references do not activate their grain. A call to an inactive grain fails with [ErrNotActive]:
//
//	players, err := GetRoom(grains.IfActive(c), "lobby").Players(ctx)
//
// Otherwise it is an ordinary call, even in a transaction, which can continue after ErrNotActive. It waits for an activation that
// is under way, and resets the grain's idle time. The calls that the method makes activate their grains as usual, and so do
// references that are passed or returned. A grain that has moved to another silo is not active there until it is called.
//
// A one-way call to an inactive grain is dropped. An iterator whose grain is deactivated ends with [ErrStreamLost].
//
// The call fails with [ErrNoSuchMethod] if the method is durable or ordered, the grain is a stateless worker, or its silo runs
// release 0.5 or an earlier one. The functions for reminders fail with the same error.
func IfActive(c Caller) Caller { return wire.IfActive(c) }

// SetAlwaysActive keeps a grain active until [ClearAlwaysActive]. Silos do not deactivate it when it is idle or memory is short. They
// activate it again by themselves after a move, a crash, a restart of the cluster or a restore, and a second after [Deactivate].
// If OnActivate fails, they retry with exponential backoff of up to five minutes, and raise a health warning.
//
// The setting is stored as a reminder with the name "AlwaysActive". So a grain can pass itself as g, even in OnActivate, and
// inside a transaction the change is a part of the transaction. Setting it again changes nothing, and an erasure removes it.
// Incoming interceptors see each activation by a silo as a call of the method "AlwaysActive".
//
// It fails with [ErrNoSuchMethod] while a silo runs release 0.5 or an earlier one. For a stateless worker the error is an
// *[Invalid]. Devices, and clients that connect through Silo.Edges or Silo.API, get [ErrDenied], and other clients need permission
// for the method "AlwaysActive".
func SetAlwaysActive(ctx context.Context, g wire.Referrer) error { return wire.SetAlwaysActive(ctx, g) }

// ClearAlwaysActive undoes [SetAlwaysActive], if that was called. The grain is then deactivated when it is idle, like any other.
func ClearAlwaysActive(ctx context.Context, g wire.Referrer) error {
	return wire.ClearAlwaysActive(ctx, g)
}
