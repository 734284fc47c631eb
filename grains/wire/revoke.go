package wire

import (
	"context"
	"fmt"
)

// Revoker ends the sessions (connections) of a principal. It is implemented by the engines of silos, of grains, and of the
// actions of triggers and invariants.
type Revoker interface {
	Revoke(ctx context.Context, principal string) error
}

// Revoke ends the sessions of a principal. It is refused unless e is a Revoker, and inside a transaction. e may be nil.
func Revoke(ctx context.Context, e Engine, principal string) error {
	revoker, ok := e.(Revoker)
	switch {
	case !ok:
		return fmt.Errorf("revoke %q: only silos, grains and actions end sessions. Call a grain that does: %w", principal, ErrDenied)
	case BlockOf(ctx) != nil:
		return fmt.Errorf("revoke %q: its devices would reconnect before the transaction commits. Call a durable method that revokes: %w",
			principal, ErrUnsupported)
	}

	return revoker.Revoke(ctx, principal)
}
