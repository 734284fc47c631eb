package crdt

import (
	"errors"
	"fmt"
	"math"
)

// A draft is a delta that has no identity yet. It lets a client, a device or an atomic block change a variable without being
// a replica. The writer runs mutators on a copy of the state, with placeholders: NewDraft's minter for dots, its id
// (draftActor) for rows, and DraftTime for timestamps. The draft is encoded like any delta. At a replica, Observe adds what
// only a replica knows. Effect then replaces the placeholders by the identity of that replica, or of the ledger. So every
// type and every composition can be changed this way, and needs no operation type. The types that have one, such as
// [SetOp], can be prepared without a copy of the state.
//
// A draft may name dots of others that it has observed, such as those that a remove ends. Effect keeps these as they are.
// It refuses a new change under any identity but the draft's: see ForeignChange.

// DraftTime is the timestamp of writes in a draft. It is above every other timestamp, so the draft's write always
// wins in the draft. Observe replaces it by a replica's timestamp.
const DraftTime int64 = math.MaxInt64

// NewDraft returns the minter for the mutators of one draft. Two drafts use the same dots. So join the deltas of one
// draft to one delta, but never join two drafts before both have taken effect.
func NewDraft() *Minter { return &Minter{Actor: draftActor, draft: true} }

// NewDraftOf returns NewDraft's minter if the lattice is an [Operation]. The deltas of any other lattice must need no
// identity. For such a lattice, it returns a minter without a replica id, which panics with the reason if it is used.
func NewDraftOf[L Lattice[L]]() *Minter {
	var none L
	if _, ok := any(none).(Operation[L]); ok {
		return NewDraft()
	}
	return &Minter{noEffect: fmt.Sprintf("%T", none)}
}

// Operation is implemented by lattices whose drafts can take effect. All types of this package implement it. Your
// own lattice can return the receiver if its deltas need no identity.
type Operation[L any] interface {
	// Effect returns the delta that the receiver, a draft, makes under the id of m's replica, or nil if it changes
	// nothing. own is the part of the state that the replica stores durably for itself: its rows, and in compositions
	// the dots that it has made for each part. own is not nil, and Effect updates it. Effect needs no other state, so
	// equal drafts, minters and own parts give equal deltas. It does not change the draft. After an error, own is as it
	// was.
	Effect(m *Minter, own L) (L, error)
}

// Observer is implemented by lattices whose drafts need a replica's state or clock before they take effect.
type Observer[L any] interface {
	// Observe returns the draft with what this state and the clock add to it. The state may be nil, and now is in
	// nanoseconds since 1970. Observe changes neither the state nor the draft.
	Observe(draft L, now int64) L
}

// NoEffect says that a draft cannot take effect, because its type, or the type of a part, is not an [Operation].
type NoEffect struct{ Type string }

// Error says which type and what to do.
func (e *NoEffect) Error() string {
	return fmt.Sprintf("crdt: %s does not say what its changes are in another's name: give it the method "+
		"Effect(m *crdt.Minter, own %s) (%s, error), which may return the receiver if its deltas need no identity", e.Type, e.Type, e.Type)
}

// NotWritten says that a draft claims to have observed something that the replica has not written. The draft was to
// take effect at that replica.
type NotWritten struct{ Actor Actor }

// Error says whose name was used.
func (e *NotWritten) Error() string {
	return fmt.Sprintf("crdt: a draft names what replica %d never wrote: make drafts by the minter of NewDraft", e.Actor)
}

// ForeignChange says that a draft holds a change under another identity than the draft's: a live dot, a row or a
// write of a replica. Only that replica knows which of its dots are free and how far its rows are. If the change
// were accepted, another change might use the same name, and one of the two would be lost.
type ForeignChange struct{ Actor Actor }

// Error says whose name was used and what to do.
func (e *ForeignChange) Error() string {
	return fmt.Sprintf("crdt: a draft holds a change by replica %d: pass mutators the minter, or as.Actor, that Mutate gives, "+
		"and return their deltas, not the state", e.Actor)
}

// draftRules selects what Effect does with a minter. Effect is the only method that reaches the parts of a type of another
// package. So this package also uses it to inspect drafts and states, with check, dependent, walk or admit set.
type draftRules struct {
	// check says that Effect makes no delta, and only looks for errors that every replica would give. own is then the state
	// from which the draft was made.
	check bool
	// observed says that changes of other actors may be ones that the draft has only observed. It is set for the first part
	// of a LexPair, which each delta repeats whole.
	observed bool
	// dependent, if not nil, is set to true by each part of the draft that is dependent; see Dependent.
	dependent *bool
	// block finds the dots that earlier changes of the draft's atomic block have got. It is nil outside a block.
	block *blockDots
	// gaps says that no delta names the dots of other parts; see LeaveGaps.
	gaps bool
	// replay says that overflowActor is a name like any other; see Replay.
	replay bool
	// mintedDots has the dots that the parts of the draft's composition have got. It is nil unless Effect closes gaps.
	mintedDots *mintedDots
	// walk is set if Effect is only called to reach the parts of its receiver; see gapWalk.
	walk *gapWalk
	// naming is set where the draft is a device's.
	naming *Naming
	// admit is set if Effect is only called to check the draft against a state; see admissionWalk.
	admit *admissionWalk
}

// admits returns *ForeignChange for a change by an actor a that is not the draft's. In the first part of a LexPair, such a
// change may be one that the draft has only observed. CheckDraft can tell, because its own is the writer's state: known says
// that own has the change. A replica's own is too small for that, so the replica believes the draft.
func (m *Minter) admits(a Actor, known bool) error {
	if a == draftActor || m.rules.walk != nil || m.rules.observed && (known || !m.rules.check) {
		return nil
	}
	return &ForeignChange{a}
}

// admitsRow is admits for a counter's row. A draft may repeat the row of m's actor as far as own has it. A larger row is
// refused with *NotWritten, because it would swallow the actor's next addition.
func (m *Minter) admitsRow(a Actor, known bool) error {
	switch {
	case a == overflowActor && !m.rules.check && !m.rules.replay && m.rules.walk == nil:
		return &ForeignChange{a} // also where other names count as observed
	case a == draftActor || a != m.Actor: // all but the row of the actor that takes the draft
		return m.admits(a, known)
	case !known:
		return &NotWritten{a}
	}

	return nil
}

// errNotObserved refuses a write that still has DraftTime, which would win over every later write.
var errNotObserved = errors.New("crdt: a draft has a write without a time: call Observe on it at a replica first")

// Effect makes the delta of a draft; see [Operation]. Errors: *NoEffect if the type is not an Operation,
// *ForeignChange if a change is not the draft's, and [ErrOverflow]. After an error, m and own are as they were.
//
// In a composition, the delta of a part also names the dots that m has made for other parts since, as dead. So the
// contexts of the parts have no gaps, and the size of a state does not depend on how many changes there were; see
// [CloseGaps].
func Effect[L Lattice[L]](draft L, m *Minter, own L) (delta L, err error) {
	if draft.IsEmpty() {
		return delta, nil
	}

	op, ok := any(draft).(Operation[L])
	if !ok {
		return delta, &NoEffect{fmt.Sprintf("%T", draft)}
	}

	before := m.mark()
	defer trackDots(m, own)()

	delta, err = op.Effect(m, own)
	if err != nil {
		m.reset(before)
		if m == nil || !m.rules.replay { // ledgers store the text
			err = explainOverflow(err)
		}

		var none L
		return none, err
	}

	checkNaming(draft, delta, m)
	return orNil(delta), nil
}

// minterMark is what an Effect changes of a minter.
type minterMark struct {
	next    uint64
	clipped bool
}

// mark returns where the minter is, which may be nil: drafts of many types need none.
func (m *Minter) mark() minterMark {
	if m == nil {
		return minterMark{}
	}
	return minterMark{m.Next, m.clipped}
}

// reset returns the minter to a mark, after an Effect has failed.
func (m *Minter) reset(mark minterMark) {
	if m != nil {
		m.Next = mark.next
		m.clipped = mark.clipped
	}
}

// CheckDraft says, before a draft is sent, whether no replica at all could put it into effect. Errors: *NoEffect if
// the draft changes a part whose type is not an [Operation], *ForeignChange if it holds a change under another
// identity than the draft's, and [ErrOverflow] if its amounts exceed a counter's row.
//
// state is the state from which the draft was made, or a later one. It is the least state if the draft was made
// without any. Only a [LexPair] needs it, because its deltas carry the first part as it is: what is also in the
// state's first part was observed, and anything else is a change. CheckDraft changes neither argument. It costs a
// walk over the draft, and a copy of those parts of state that the draft changes.
func CheckDraft[L Lattice[L]](draft, state L) error {
	_, err := effectPart(draft, &Minter{Actor: draftActor, rules: draftRules{check: true}}, &state)
	return explainOverflow(err)
}

// failsEverywhere says whether an error is one that CheckDraft looks for.
func failsEverywhere(err error) bool {
	var noEffect *NoEffect
	var foreign *ForeignChange
	return errors.As(err, &noEffect) || errors.As(err, &foreign) || errors.Is(err, ErrOverflow)
}

// Observe adds to a draft what a replica with that state knows; see [Observer].
func Observe[L Lattice[L]](state, draft L, now int64) L {
	if o, ok := any(state).(Observer[L]); ok && !draft.IsEmpty() {
		return o.Observe(draft, now)
	}
	return draft
}

// effectPart is Effect for one part of a composition. It works on a copy of *own, and stores that copy in *own if it
// succeeds. The original is not changed, so the caller can keep it if a later part is refused.
func effectPart[L Lattice[L]](draft L, m *Minter, own *L) (delta L, err error) {
	if draft.IsEmpty() {
		return delta, nil
	}

	mine := (*own).Clone()
	delta, err = Effect(draft, m, mine)
	if err != nil && m.rules.check && !failsEverywhere(err) {
		return delta, nil // what else is wrong depends on the replica
	}

	if err == nil {
		*own = mine
	}

	return delta, err
}
