package wire

import (
	"context"
	"errors"
	"fmt"
)

// ErrDeleted means that a variable was deleted. Its text is sent to devices as the reason for a refusal, so it must not change.
var ErrDeleted = errors.New("the variable was deleted, and stays deleted. Use another key")

// VariableDeleter deletes variables permanently. It is implemented by the engines of silos, of grains, and of the actions of
// triggers and invariants.
type VariableDeleter interface {
	DeleteVariable(ctx context.Context, variable ID) error
	// KeysToDelete returns the keys of all variables of the family prefix.Kind() that begin with prefix.Key() and have been
	// written.
	KeysToDelete(ctx context.Context, prefix ID) ([]string, error)
}

// DeleteVariable deletes a variable permanently. It fails if it is called inside a transaction, or if e is not a
// VariableDeleter. e may be nil.
func DeleteVariable(ctx context.Context, e Engine, variable ID) error {
	d, err := deleterOf(ctx, e, variable)
	if err != nil {
		return err
	}
	return d.DeleteVariable(ctx, variable)
}

// KeysToDelete calls the method of that name of a [VariableDeleter]. It is refused wherever [DeleteVariable] is.
func KeysToDelete(ctx context.Context, e Engine, prefix ID) ([]string, error) {
	d, err := deleterOf(ctx, e, prefix)
	if err != nil {
		return nil, err
	}
	return d.KeysToDelete(ctx, prefix)
}

func deleterOf(ctx context.Context, e Engine, variable ID) (VariableDeleter, error) {
	deleter, ok := e.(VariableDeleter)
	switch {
	case !ok:
		return nil, fmt.Errorf("variable %v: only silos, grains and actions delete variables. Call a grain that does: %w", variable, ErrDenied)
	case BlockOf(ctx) != nil:
		return nil, fmt.Errorf("variable %v: a transaction could not undo its deletion. Delete it after the transaction: %w", variable, ErrUnsupported)
	}

	return deleter, nil
}
