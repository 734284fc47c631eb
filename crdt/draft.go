package crdt

import (
	"errors"
	"fmt"
	"math"
)

// A draft is a delta that has no replica id yet. It lets a client, a device or a transaction change a variable without being a
// replica. The writer runs mutators on a copy of the state, with placeholders: NewDraft's minter for dots, its id (draftActor)
// for rows, and DraftTime for timestamps. The draft is encoded like any delta. At a replica, Observe adds the information that
// only a replica has. Effect then replaces the placeholders with the id of that replica, or of the ledger. Every type and
// every composition can be changed this way, and needs no operation type. The operation types that do exist, such as [SetOp], can
// be prepared without a copy of the state.
//
// A draft may refer to dots of other actors that it has observed, such as the dots that it removes. Effect leaves these
// unchanged. It refuses a new change under any replica id but the draft's: see ForeignChange.

// DraftTime is the timestamp of writes in a draft. It is above every other timestamp, so the draft's write always
// wins in the draft. Observe replaces it by a replica's timestamp.
const DraftTime int64 = math.MaxInt64

// NewDraft returns the minter for the mutators of one draft. All drafts use the same placeholder dots. So you may join the deltas
// of one draft into a single delta, but never join two drafts before both have taken effect.
func NewDraft() *Minter { return &Minter{Actor: draftActor, draft: true} }

// NewDraftOf returns NewDraft's minter if the lattice is an [Operation]. The deltas of any other lattice must not need a
// replica id. For such a lattice, it returns a minter without a replica id, which panics with the reason if it is used.
func NewDraftOf[L Lattice[L]]() *Minter {
	var none L
	if _, ok := any(none).(Operation[L]); ok {
		return NewDraft()
	}
	return &Minter{noEffect: fmt.Sprintf("%T", none)}
}

// Operation is implemented by lattices whose drafts can take effect. All types of this package implement it. The Effect of your
// own lattice can return the receiver if its deltas need no replica id.
type Operation[L any] interface {
	// Effect returns the delta that the receiver, a draft, produces under the id of m's replica, or nil if it changes nothing.
	// writerState is the part of the state that the replica stores durably for itself: its rows, and in compositions the dots that it
	// has minted for each part. It is not nil, and Effect updates it. Effect needs no other state, so equal drafts, minters and writer
	// states give equal deltas. It does not change the draft. After an error, writerState is as it was.
	Effect(m *Minter, writerState L) (L, error)
}

// Observer is implemented by lattices whose drafts need a replica's state or clock before they take effect.
type Observer[L any] interface {
	// Observe returns the draft completed with information from this state and the clock. The state may be nil, and now is in
	// nanoseconds since 1970. Observe changes neither the state nor the draft.
	Observe(draft L, now int64) L
}

// NoEffect means that a draft cannot take effect, because its type, or the type of a part, is not an [Operation].
type NoEffect struct{ Type string }

// Error names the type, and says what to do.
func (e *NoEffect) Error() string {
	return fmt.Sprintf("crdt: %s does not say what its changes are in another's name: give it the method "+
		"Effect(m *crdt.Minter, own %s) (%s, error), which may return the receiver if its deltas need no identity", e.Type, e.Type, e.Type)
}

// NotWritten means that a draft claims to have observed a change that Actor has not made, where Actor is the replica at which the
// draft was to take effect.
type NotWritten struct{ Actor Actor }

// Error names the replica whose id was used.
func (e *NotWritten) Error() string {
	return fmt.Sprintf("crdt: a draft names what replica %d never wrote: make drafts by the minter of NewDraft", e.Actor)
}

// ForeignChange means that a draft holds a change under a replica id other than the draft's: a live dot, a row or a write of a
// replica. Only that replica knows which of its dots are unused and what its rows contain. If the change were accepted, another
// change might use the same replica id, and one of the two would be lost.
type ForeignChange struct{ Actor Actor }

// Error names the replica whose id was used, and says what to do.
func (e *ForeignChange) Error() string {
	return fmt.Sprintf("crdt: a draft holds a change by replica %d: pass mutators the minter, or as.Actor, that Mutate gives, "+
		"and return their deltas, not the state", e.Actor)
}

// effectOptions selects what Effect does with a minter. Effect is the only method that reaches the parts of a type from another
// package. So this package also uses it to inspect drafts and states, with checkOnly, dependent, walk or admit set.
type effectOptions struct {
	// checkOnly makes Effect create no delta, and only look for errors that every replica would return. Effect's argument
	// writerState is then the state from which the draft was made.
	checkOnly bool
	// inLexFirst is set for the first part of a LexPair, which each delta repeats in full. Changes of other actors in that part
	// may be changes that the draft has only observed.
	inLexFirst bool
	// dependent, if not nil, is set to true by each part of the draft that might differ if it were made from a later state; see
	// Dependent.
	dependent *bool
	// transaction finds the dots that were assigned to earlier changes of the draft's transaction. It is nil outside a
	// transaction.
	transaction *transactionDots
	// leaveGaps keeps deltas from including the dots of other parts; see LeaveGaps.
	leaveGaps bool
	// replay makes Effect treat overflowActor like any other actor; see Replay.
	replay bool
	// mintedDots has the dots that were assigned to the parts of the draft's composition. It is nil unless Effect closes gaps.
	mintedDots *mintedDots
	// walk is set if Effect is only called to reach the parts of its receiver; see gapWalk.
	walk *gapWalk
	// deviceSettings is set if the draft comes from a device.
	deviceSettings *Naming
	// admit is set if Effect is only called to check the draft against a state; see admissionWalk.
	admit *admissionWalk
}

// checkActor returns *ForeignChange for a change by an actor a that is not the draft's. In the first part of a LexPair, the draft
// may have merely observed such a change. CheckDraft can verify this, because it passes Effect the state from which the draft was
// made, and known reports whether that state has the change. A replica's writer state is too small for that, so the replica trusts
// the draft.
func (m *Minter) checkActor(a Actor, known bool) error {
	if a == draftActor || m.options.walk != nil || m.options.inLexFirst && (known || !m.options.checkOnly) {
		return nil
	}
	return &ForeignChange{a}
}

// checkRow is like checkActor, for a counter's row. known reports whether the writer state has at least the row's amounts. A draft
// may repeat the row of m's actor up to the amounts that the writer state has. A larger row is refused with *NotWritten, because it
// would absorb the actor's next addition.
func (m *Minter) checkRow(a Actor, known bool) error {
	switch {
	case a == overflowActor && !m.options.checkOnly && !m.options.replay && m.options.walk == nil:
		return &ForeignChange{a} // even where changes of other actors count as observed
	case a == draftActor || a != m.Actor: // every row except that of the actor at which the draft takes effect
		return m.checkActor(a, known)
	case !known:
		return &NotWritten{a}
	}

	return nil
}

// errNotObserved refuses a write that still has DraftTime, which would win over every later write.
var errNotObserved = errors.New("crdt: a draft has a write without a time: call Observe on it at a replica first")

// Effect creates the delta of a draft; see [Operation]. Errors: *NoEffect if the type is not an Operation, *ForeignChange if a
// change is not the draft's, and [ErrOverflow]. After an error, m and writerState are as they were.
//
// In a composition, the delta of a part also contains, as dead dots, the dots that m has minted for other parts since this part's
// last dot. So the contexts of the parts have no gaps, and the size of a state does not depend on the number of changes; see
// [CloseGaps].
func Effect[L Lattice[L]](draft L, m *Minter, writerState L) (delta L, err error) {
	if draft.IsEmpty() {
		return delta, nil
	}

	op, ok := any(draft).(Operation[L])
	if !ok {
		return delta, &NoEffect{fmt.Sprintf("%T", draft)}
	}

	before := m.checkpoint()
	defer trackDots(m, writerState)()

	delta, err = op.Effect(m, writerState)
	if err != nil {
		m.rollback(before)
		if m == nil || !m.options.replay { // ledgers store the error text, so a replay must not change it
			err = explainOverflow(err)
		}

		var none L
		return none, err
	}

	checkTranslatable(draft, delta, m)
	return orNil(delta), nil
}

// minterCheckpoint holds the fields of a minter that an Effect changes.
type minterCheckpoint struct {
	next    uint64
	clipped bool
}

// checkpoint returns the minter's current state. m may be nil, because the drafts of many types need no minter.
func (m *Minter) checkpoint() minterCheckpoint {
	if m == nil {
		return minterCheckpoint{}
	}
	return minterCheckpoint{m.Next, m.clipped}
}

// rollback restores the minter to a checkpoint, after an Effect has failed.
func (m *Minter) rollback(saved minterCheckpoint) {
	if m != nil {
		m.Next = saved.next
		m.clipped = saved.clipped
	}
}

// CheckDraft returns an error if no replica at all could apply the draft. Call it before the draft is sent. Errors: *NoEffect if
// the draft changes a part whose type is not an [Operation], *ForeignChange if it holds a change under another replica id than the
// draft's, and [ErrOverflow] if its amounts exceed a counter's row.
//
// state is the state from which the draft was made, or a later one. It is the empty state if the draft was made
// without any. Only a [LexPair] needs it, because its deltas carry the first part as it is: what is also in the
// state's first part was observed, and anything else is a change. CheckDraft changes neither argument. It costs a
// walk over the draft, and a copy of those parts of state that the draft changes.
func CheckDraft[L Lattice[L]](draft, state L) error {
	_, err := effectPart(draft, &Minter{Actor: draftActor, options: effectOptions{checkOnly: true}}, &state)
	return explainOverflow(err)
}

// isInvalidDraft reports whether an error is one that CheckDraft looks for, because every replica would return it.
func isInvalidDraft(err error) bool {
	var noEffect *NoEffect
	var foreign *ForeignChange
	return errors.As(err, &noEffect) || errors.As(err, &foreign) || errors.Is(err, ErrOverflow)
}

// Observe adds to a draft the information that a replica with the given state has; see [Observer].
func Observe[L Lattice[L]](state, draft L, now int64) L {
	if o, ok := any(state).(Observer[L]); ok && !draft.IsEmpty() {
		return o.Observe(draft, now)
	}
	return draft
}

// effectPart runs Effect for one part of a composition. It works on a copy of *writerState, and stores that copy in *writerState if
// it succeeds. The original is not changed, so the caller can keep it if a later part is refused.
func effectPart[L Lattice[L]](draft L, m *Minter, writerState *L) (delta L, err error) {
	if draft.IsEmpty() {
		return delta, nil
	}

	stateCopy := (*writerState).Clone()
	delta, err = Effect(draft, m, stateCopy)
	if err != nil && m.options.checkOnly && !isInvalidDraft(err) {
		return delta, nil // any other error depends on the replica
	}

	if err == nil {
		*writerState = stateCopy
	}

	return delta, err
}
