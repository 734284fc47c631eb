package grains

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/grains/wire"
)

//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
type journal[S, E any] = wire.Log[S, E]

// Folded is a state that is computed from events. Fold returns the state after an event. It must depend on nothing else, and
// must not change anything that the earlier state refers to.
type Folded[S, E any] interface{ Fold(event E) S }

// Journal is a field of a grain that uses event sourcing: it stores events, and the state that is derived from them. Nothing that
// was appended is ever changed, but the journal can be deleted as a whole.
//
//	type account struct {
//		grains.Implements[Account]
//		entries grains.Journal[Balance, Entry]
//	}
//
//	func (b Balance) Fold(e Entry) Balance { b.Cents += e.Cents; return b }
//
//	func (a *account) Deposit(ctx context.Context, cents int64) error {
//		return a.entries.Append(ctx, Entry{Cents: cents})
//	}
//
// The silo loads the state before the grain's first turn, from a snapshot and the events after it. The journal is stored where
// [State] is, by the same rules. E and S must be types that grainc can encode. Embed [Unknown] in the structs of both types,
// because they are stored for a long time. If Fold or S changes, each grain folds its events again when it is next activated. It
// then saves a new snapshot. A long journal saves one every 64 segments (the records in which its events are stored), so a call
// that times out loses little of that work.
//
// Fold receives each event in the form in which it is stored. After every 64 events or 64 KiB, it also receives the state in the
// form in which a snapshot stores it. In those forms, times are in UTC, and empty slices and maps are nil. So the state is the
// same before and after a deactivation.
//
// A state larger than silo.Config.MaxMessage gets no snapshot. Append still works, but activations become slower, and
// the silo shows a health warning.
type Journal[S Folded[S, E], E any] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	journal[S, E]
}

// State returns the state after all events, or the zero S if there are none. Do not change what it refers to.
func (j *Journal[S, E]) State() S { return j.journal.State() }

// Len returns how many events there are.
func (j *Journal[S, E]) Len() uint64 { return j.journal.Len() }

// Append saves events atomically, and folds them into the state. Their total size may be up to Config.MaxMessage minus 64 KiB.
// Its errors are those of [State.Save]. An activation loads a snapshot and at most 64 events. A state that exceeds MaxMessage
// gets no snapshot. Append still succeeds, but each activation then folds all events since the last snapshot, and the silo shows
// a health warning.
//
// After an error the state is unchanged. If the error leaves it unknown whether the events were saved, a later Append removes
// them.
func (j *Journal[S, E]) Append(ctx context.Context, events ...E) error {
	return j.journal.AppendEvents(ctx, events)
}

// Events returns the events in order, starting at number from. The first event is number 0. It reads older events from storage,
// and ends with an error if that fails.
func (j *Journal[S, E]) Events(ctx context.Context, from uint64) iter.Seq2[E, error] {
	return j.journal.Events(ctx, from)
}

// Delete removes all events, and makes the state the zero S. The next event is number 0 again. It costs up to three saves, and
// one for each 64 events or 64 KiB. Its errors are those of [State.Save], and txn.ErrUnsupported while a silo runs a release that
// cannot delete journals.
//
// After an error the grain has all events or none, but some may still be stored, where administrators see them: call Delete again.
func (j *Journal[S, E]) Delete(ctx context.Context) error { return wire.DeleteJournal(ctx, j) }
