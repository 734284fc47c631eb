package engine

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// DeleteAccount implements wire.AccountDeleter.
func (e *Engine) DeleteAccount(ctx context.Context, principal string) error {
	if e.Accounts == nil {
		return wire.DeleteAccount(ctx, nil, principal)
	}

	wire.RecordChange(ctx)
	return e.Accounts.DeleteAccount(ctx, principal)
}

// DeleteAccount implements wire.AccountDeleter. The Door is the entry point in front of the Engine, and forwards the call to it.
func (d *Door) DeleteAccount(ctx context.Context, principal string) error {
	e, err := d.enter()
	if err != nil {
		return err
	}
	return e.DeleteAccount(ctx, principal)
}
