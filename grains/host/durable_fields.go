package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/view"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the methods that a grain's fields of durable state call on its activation. They check that the turn may perform
// the operation, and leave the rest to durableStates.

// owner describes the activation to the provider of durable state.
func (a *activation) owner() states.Owner {
	silos := 0
	members := a.host.Standing().Table().Members
	for i := range members {
		if members[i].State != view.Dead {
			silos++
		}
	}

	return states.Owner{Grain: a.id(), Slot: int(a.slot), Token: a.token, Silos: silos}
}

// Look implements wire.Activation. It loads a field like the method Restore below, but also in a readonly method or a
// transaction.
func (a *activation) Look(ctx context.Context, s wire.Saved) error {
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	return a.afterWait(ctx, a.host.durable.load(ctx, a, []wire.Saved{s}))
}

// Restore implements wire.Activation.
func (a *activation) Restore(ctx context.Context, s wire.Saved) error {
	return a.changeSaved(ctx, s, func() error { return a.afterWait(ctx, a.host.durable.load(ctx, a, []wire.Saved{s})) })
}

// Save implements wire.Activation.
func (a *activation) Save(ctx context.Context, s wire.Saved, remove bool) error {
	return a.changeSaved(ctx, s, func() error {
		wire.RecordChange(ctx)
		return a.host.durable.store(ctx, a, s, remove)
	})
}

// changeSaved calls change if ctx may change a field of durable state. No other turn begins meanwhile, even if the method returns.
func (a *activation) changeSaved(ctx context.Context, s wire.Saved, change func() error) error {
	if err := a.maySave(ctx, s); err != nil {
		return err
	}

	if t := lastTurnOf(ctx); t != nil && t.activation == a {
		if !t.hold() {
			return fmt.Errorf("state %s of %s: %w", s.Name(), a.id(), wire.ErrTurnOver)
		}
		defer a.leave(t)
	}

	return change()
}

// maySave returns an error if the turn of ctx must not change a field of durable state.
func (a *activation) maySave(ctx context.Context, s wire.Saved) error {
	t := turnOf(ctx)
	var err error
	switch isOwnTurn := t != nil && t.activation == a; {
	case !isOwnTurn && a.isOutlivedBy(ctx):
		err = wire.ErrTurnOver
	case isOwnTurn && t.traits&readOnly != 0:
		err = wire.ErrReadOnly
	case wire.BlockOf(ctx) != nil, isOwnTurn && t.openBranch.Load() != nil:
		err = wire.ErrSaveInBlock
	default:
		return a.mayContinue(ctx)
	}

	return fmt.Errorf("state %s of %s: %w", s.Name(), a.id(), err)
}
