package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// stateStorage connects a State to its storage. It is an alias so that the embedded field is not exported.
//
//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
type stateStorage[T any] = wire.Keeper[T]

// State is a field of a grain that outlives its activations: an object in memory that the grain saves when it has
// changed it. A grain can have several.
//
//	type profile struct {
//		grains.Implements[Profile]
//		address grains.State[Address]
//	}
//
//	func (p *profile) Move(ctx context.Context, to Address) error {
//		p.address.Value = to
//		return p.address.Save(ctx)
//	}
//
// The silo loads it before the grain's first turn, and before OnActivate. If that fails, so does the call, with an
// [ErrNotExecuted]. T must be a type that grainc can encode. Embed [Unknown] in structs that are stored for a long time.
//
// The silo's Config.States (package grains/state) determines where it is kept, and when a save is durable. By default that is the
// replicated log, and Save returns when a majority of the silos has it on disk.
//
// With //grain:expire 30m on the field, silos clear the state 30 minutes after its last save.
//
// Use a [txn.State] for data that several grains change together atomically.
type State[T any] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	stateStorage[T]
	// Value is what the grain has in memory. Until something is saved, it is the zero T, or the value given to [NewState].
	Value T
}

// NewState returns a State whose Value is a copy of initial while nothing is stored: before the first Save, and after Clear or
// expiry. Use it in the grain's constructor, and nowhere else:
//
//	func newProfile() *profile {
//		return &profile{tags: grains.NewState(map[string]bool{})}
//	}
//
// A map that is not nil in initial is never nil after a load, even if it was saved empty. That covers the maps that are reachable
// through fields, arrays and pointers. Nothing else of initial is merged into a stored value, so a field that you add later is
// zero there.
//
// The initial value is not stored. Indexes, siloctl and SQL do not show it, and a build with another initial value changes it for
// all grains that have saved nothing. If it depends on the key, check IsSaved in OnActivate instead.
func NewState[T any](initial T) State[T] {
	return State[T]{stateStorage: wire.NewKeeper(initial), Value: initial}
}

// Save stores Value. Call it in a turn of the grain, outside of transactions. Errors:
//
//	ErrFenced            the grain has moved: return
//	ErrTurnOver          ctx is that of a method that has returned
//	txn.ErrReadOnly      the method is readonly
//	state.ErrChanged     somebody else has changed what is stored. The activation ends, and the next one loads it
//	ErrTooLarge          Value has more bytes than Config.MaxMessage
//
// After any other error the value may or may not have been stored. Value stays as it is: save it again, or return the error, and
// the next Save stores it.
func (s *State[T]) Save(ctx context.Context) error { return wire.SaveField(ctx, s) }

// Clear removes what is stored, and resets Value to the initial value. Its errors are those of Save.
func (s *State[T]) Clear(ctx context.Context) error { return wire.ClearField(ctx, s) }

// Load replaces Value with the stored value, and discards unsaved changes.
func (s *State[T]) Load(ctx context.Context) error { return wire.LoadField(ctx, s) }

// IsSaved reports whether anything is stored.
func (s *State[T]) IsSaved() bool { return wire.IsSaved(s) }
