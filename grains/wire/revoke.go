package wire

import (
	"context"
	"fmt"
)

// Revoker is implemented by the engines of silos, grains and actions.
type Revoker interface {
	Revoke(ctx context.Context, principal string) error
}

// Revoke ends the sessions of a principal. It is refused unless e is a Revoker, and inside an atomic block. e may be nil.
func Revoke(ctx context.Context, e Engine, principal string) error {
	r, may := e.(Revoker)
	switch {
	case !may:
		return fmt.Errorf("revoke %q: only silos, grains and actions end sessions. Call a grain that does: %w", principal, ErrDenied)
	case BlockOf(ctx) != nil:
		return fmt.Errorf("revoke %q: its devices would be back before the atomic block commits. Call a durable method that revokes: %w",
			principal, ErrUnsupported)
	}

	return r.Revoke(ctx, principal)
}
