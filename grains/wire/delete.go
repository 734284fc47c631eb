package wire

import (
	"context"
	"errors"
	"fmt"
)

// ErrDeleted says that a variable was deleted. Its text is the reason of refusals to devices, so it must not change.
var ErrDeleted = errors.New("the variable was deleted, and stays deleted. Use another key")

// VariableDeleter is implemented by the engines of silos, grains and actions.
type VariableDeleter interface {
	DeleteVariable(ctx context.Context, variable ID) error
	// KeysToDelete returns the keys of all variables with a prefix that somebody has written.
	KeysToDelete(ctx context.Context, prefix ID) ([]string, error)
}

// DeleteVariable deletes a variable for good. It is refused unless e is a VariableDeleter, and inside an atomic block. e may
// be nil.
func DeleteVariable(ctx context.Context, e Engine, variable ID) error {
	d, err := deleterOf(ctx, e, variable)
	if err != nil {
		return err
	}
	return d.DeleteVariable(ctx, variable)
}

// KeysToDelete is that of a [VariableDeleter]. It is refused where [DeleteVariable] is.
func KeysToDelete(ctx context.Context, e Engine, prefix ID) ([]string, error) {
	d, err := deleterOf(ctx, e, prefix)
	if err != nil {
		return nil, err
	}
	return d.KeysToDelete(ctx, prefix)
}

func deleterOf(ctx context.Context, e Engine, variable ID) (VariableDeleter, error) {
	d, may := e.(VariableDeleter)
	switch {
	case !may:
		return nil, fmt.Errorf("variable %v: only silos, grains and actions delete variables. Call a grain that does: %w", variable, ErrDenied)
	case BlockOf(ctx) != nil:
		return nil, fmt.Errorf("variable %v: an atomic block could not undo its deletion. Delete it after the block: %w", variable, ErrUnsupported)
	}

	return d, nil
}
