package wire

import (
	"context"
	"fmt"
)

// AccountDeleter deletes the account of a principal. It is implemented by the engines of silos, of grains, and of the actions of
// triggers and invariants.
type AccountDeleter interface {
	DeleteAccount(ctx context.Context, principal string) error
}

// DeleteAccount implements grains.DeleteAccount. It is refused unless e is an AccountDeleter, and inside a transaction. e may be
// nil.
func DeleteAccount(ctx context.Context, e Engine, principal string) error {
	deleter, ok := e.(AccountDeleter)
	switch {
	case !ok:
		return fmt.Errorf("only silos, grains and actions can delete an account. Call a grain that does: %w", ErrDenied)
	case BlockOf(ctx) != nil:
		return fmt.Errorf("a transaction cannot delete an account, because it could not undo that. Call a durable method that deletes it: %w", ErrUnsupported)
	}

	return deleter.DeleteAccount(ctx, principal)
}
