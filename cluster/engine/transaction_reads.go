package engine

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file has the helpers of Engine.Read for reads inside a transaction. A validated read must still be current when the
// transaction commits. A read-only transaction reads from copies at its coordinator: see link.Copies.

// errNoTransaction matches wire.ErrNoBlock, but has its own message, because the message of that error refers to txn.State.
type errNoTransaction struct{}

func (errNoTransaction) Error() string {
	return "txn.Validate was used outside an atomic block. Use it inside txn.Atomic"
}
func (errNoTransaction) Is(target error) bool { return target == wire.ErrNoBlock }

// needsValidation reports whether a read of a variable takes part in the conflict check. branch is the transaction's current
// attempt, or nil outside transactions.
func needsValidation(ctx context.Context, branch *link.Branch) (bool, error) {
	switch {
	case branch != nil && branch.IsClosed():
		return false, link.ErrFinished
	case !wire.ConsistencyOf(ctx).Validated && (branch == nil || !branch.Validates()):
		return false, nil
	case branch == nil:
		return false, errNoTransaction{}
	case branch.Mode&link.ModeChecks == 0:
		return false, txnhost.ErrNoChecks
	}

	return true, nil
}

// readCopy reads the transaction's own copy of a variable, and creates the copy if there is none.
func (e *Engine) readCopy(ctx context.Context, branch *link.Branch, variable wire.ID, use func(wire.Object)) error {
	if branch.ReadCopy(variable, use) {
		return nil
	}

	var encoded []byte
	position, err := e.Variables.ReadAt(wire.WithQuestion(ctx, nil), variable, branch.After, func(o wire.Object) { encoded = o.State() })
	if err != nil {
		return err
	}

	state := e.Kinds[variable.Kind()].Variable().Lattice.New()
	if len(encoded) > 0 {
		if _, err := state.Join(encoded); err != nil {
			return fmt.Errorf("copying variable %v: %w", variable, err)
		}
	}

	branch.Copies.Keep(variable, state, position)
	branch.ReadCopy(variable, use)
	return nil
}
