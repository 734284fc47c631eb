package engine

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles the deletion of variables. Only a silo has a Deleter. Without one, the Engine passes nil to the functions of
// package wire, which then return the error for a place that cannot delete. The Door is the entry point in front of the Engine, and
// forwards each call to it.

// DeleteVariable implements wire.VariableDeleter.
func (e *Engine) DeleteVariable(ctx context.Context, variable wire.ID) error {
	if e.Deleter == nil {
		return wire.DeleteVariable(ctx, nil, variable)
	}

	wire.RecordChange(ctx)
	return e.Deleter.DeleteVariable(ctx, variable)
}

// DeleteVariable implements wire.VariableDeleter.
func (d *Door) DeleteVariable(ctx context.Context, variable wire.ID) error {
	e, err := d.enter()
	if err != nil {
		return err
	}
	return e.DeleteVariable(ctx, variable)
}

// KeysToDelete implements wire.VariableDeleter.
func (e *Engine) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	if e.Deleter == nil {
		return wire.KeysToDelete(ctx, nil, prefix)
	}
	return e.Deleter.KeysToDelete(ctx, prefix)
}

// KeysToDelete implements wire.VariableDeleter.
func (d *Door) KeysToDelete(ctx context.Context, prefix wire.ID) ([]string, error) {
	e, err := d.enter()
	if err != nil {
		return nil, err
	}
	return e.KeysToDelete(ctx, prefix)
}
