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
}

// DeleteVariable deletes a variable for good, if the engine may. That may be nil.
func DeleteVariable(ctx context.Context, e Engine, variable ID) error {
	d, may := e.(VariableDeleter)
	switch {
	case !may:
		return fmt.Errorf("variable %v: only silos, grains and actions delete variables. Call a grain that does: %w", variable, ErrDenied)
	case BlockOf(ctx) != nil:
		return fmt.Errorf("variable %v: an atomic block could not undo its deletion. Delete it after the block: %w", variable, ErrUnsupported)
	}
	return d.DeleteVariable(ctx, variable)
}
