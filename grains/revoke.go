package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Revoke ends all sessions of a principal, on all silos. It waits and fails as silo.Silo.Revoke does, and can be repeated.
//
// c is a silo, a grain, or the Caller that is passed to the action of an invariant or a trigger, or to a saga's txn.Call.
// Clients, devices, rules and authorization hooks get [ErrDenied]. Inside a transaction the error is txn.ErrUnsupported. Let the
// transaction call a durable method that calls Revoke: that method runs after the commit, even if a silo dies in between.
func Revoke(ctx context.Context, c Caller, principal string) error {
	return wire.Revoke(ctx, wire.Of(c), principal)
}
