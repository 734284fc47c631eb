package engine

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// DeleteVariable implements wire.VariableDeleter.
func (e *Engine) DeleteVariable(ctx context.Context, variable wire.ID) error {
	if e.Deleter == nil {
		return wire.DeleteVariable(ctx, nil, variable)
	}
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
