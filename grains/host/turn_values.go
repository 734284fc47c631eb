package host

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides which values a method finds in its context.

type turnKey struct{}

// Value finds the turn itself, and the grain whose turn it is.
func (t *turn) Value(key any) any {
	if own := t.ownContext.Load(); own != nil {
		return t.value(key, own) // context.Cause and child contexts look for the nearest cancellable context
	}
	return t.value(key, t.Context)
}

// value answers the keys that belong to the turn, hides the keys that must not reach the method from its caller, and asks parent
// for the rest. For a kind with location transparency, the rest is limited to what a call from another silo would have.
func (t *turn) value(key any, parent context.Context) any {
	switch key.(type) {
	case turnKey, wire.EffectsKey:
		return t
	case wire.KeptReplyKey:
		if !t.hasStoredReply() {
			return nil
		}
		return t
	case wire.TurnKey:
		if t.flags.has(isOver) {
			return nil
		}
		return t.activation.id()
	case wire.WaiterKey, wire.TellerKey: // the wire.Waiter and the wire.ObserverHost
		return t.activation
	case wire.StreamKey, wire.ConsistencyKey, wire.RetryKey, wire.InterceptionKey:
		return nil
	case wire.SiloKey:
		return t.activation.host.Addr
	case wire.DeactivationKey:
		if t.traits&inOnDeactivate == 0 {
			return nil
		}
		return parent.Value(key)
	case wire.OriginKey:
		return t.callValues(parent)
	case wire.ValuesKey:
		return t.callValues(parent).Onward() // the values for the calls that the method makes
	case wire.InterceptedKey:
		if len(t.activation.host.Incoming) == 0 {
			return nil
		}
		return t
	}

	if t.activation.kind.Of.HidesValue(key) {
		return nil
	}

	return parent.Value(key)
}

// callValues returns the values of the call that t serves.
func (t *turn) callValues(parent context.Context) *wire.Values {
	if t.traits&activating != 0 {
		return wire.ValuesOf(parent).From(wire.Origin{})
	}
	return wire.ValuesOf(parent)
}

// turnOf returns the turn that ctx is in, or nil if there is none or ctx has outlived it.
func turnOf(ctx context.Context) *turn {
	t := lastTurnOf(ctx)
	if t != nil && t.isOutlivedBy(ctx) {
		return nil
	}
	return t
}
