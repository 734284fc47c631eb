package engine

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Revoke implements wire.Revoker.
func (e *Engine) Revoke(ctx context.Context, principal string) error {
	if e.Revoker == nil {
		return wire.Revoke(ctx, nil, principal)
	}

	wire.RecordChange(ctx)
	return e.Revoker.Revoke(ctx, principal)
}

// Revoke implements wire.Revoker. The Door is the entry point in front of the Engine, and forwards the call to it.
func (d *Door) Revoke(ctx context.Context, principal string) error {
	e, err := d.enter()
	if err != nil {
		return err
	}
	return e.Revoke(ctx, principal)
}
