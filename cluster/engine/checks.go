package engine

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/host"
)

// Helpers of Engine.Read for reads inside an atomic block. A checked read must still hold when the block commits. A
// read-only block reads from copies at its coordinator: see link.Copies.

// errNoBlock is a wire.ErrNoBlock, whose own text speaks of txn.State.
type errNoBlock struct{}

func (errNoBlock) Error() string {
	return "txn.Validate was used outside an atomic block. Use it inside txn.Atomic"
}
func (errNoBlock) Is(target error) bool { return target == wire.ErrNoBlock }

// checks says whether a read of a variable is a part of the conflict check. in is nil outside of blocks.
func checks(ctx context.Context, in *link.Branch) (bool, error) {
	switch {
	case in != nil && in.IsClosed():
		return false, link.ErrFinished
	case !wire.ConsistencyOf(ctx).Validated && (in == nil || !in.Validates()):
		return false, nil
	case in == nil:
		return false, errNoBlock{}
	case in.Mode&link.ModeChecks == 0:
		return false, host.ErrNoChecks
	}

	return true, nil
}

// readCopy reads the block's own copy of a variable, which it makes if there is none.
func (e *Engine) readCopy(ctx context.Context, in *link.Branch, variable wire.ID, use func(wire.Object)) error {
	if in.ReadCopy(variable, use) {
		return nil
	}

	var encoded []byte
	at, err := e.Variables.ReadAt(wire.WithQuestion(ctx, nil), variable, in.After, func(o wire.Object) { encoded = o.State() })
	if err != nil {
		return err
	}

	state := e.Kinds[variable.Kind()].Variable().Lattice.New()
	if len(encoded) > 0 {
		if _, err := state.Join(encoded); err != nil {
			return fmt.Errorf("copying variable %v: %w", variable, err)
		}
	}

	in.Copies.Keep(variable, state, at)
	in.ReadCopy(variable, use)
	return nil
}
