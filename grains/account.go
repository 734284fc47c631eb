package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// DeleteAccount ends a principal's login and sessions, and schedules the erasure of its data. It requires silo.Config.Accounts,
// which names the kinds and the file stores (package grains/files) that hold a principal's data. The erasure follows in a batch,
// by default at most once per hour.
//
// It first stores the request, and the cluster then finishes it despite crashes. If it returns nil, the login has ended. After
// [ErrUnknown], the request may have been stored. The call can be repeated. If the principal is the caller, its own call may end
// with ErrUnknown, because its session ends.
//
// c is a silo, a grain, or the Caller that is passed to the action of an invariant or a trigger, or to a saga's txn.Call. No rule
// is evaluated, so check who is calling. Inside a transaction the error is txn.ErrUnsupported: let the transaction call a durable
// method that calls DeleteAccount.
func DeleteAccount(ctx context.Context, c Caller, principal string) error {
	return wire.DeleteAccount(ctx, wire.Of(c), principal)
}
