package crdt

import (
	"fmt"
	"math"
	"math/bits"
	"time"
)

// This file checks a draft (a delta without a replica id yet; see draft.go) against a replica's state before the draft takes
// effect. Effect has no state, so it trusts what a draft claims to have observed. The check runs before the ledger receives the
// draft, so ledgers of all releases still produce the same deltas. It guards against three ways in which an untrusted writer, such
// as a device or a user's session, could break later writes:
//
//   - A removal refers to dots that are not minted yet. The adds that later get these dots would be dead immediately
//     (checkObserved).
//   - A huge amount exhausts a counter's row (checkAmount).
//   - A timestamp far in the future wins over all later writes (checkStamp).
//
// A dot that the state lacks may be forged, still in transit, or lost with its silo. If its actor is still a member of the
// cluster and so may write, the write is refused as Unseen, and the caller tries another replica. If the actor has left the
// cluster, these cases cannot be distinguished, so a few such dots are accepted (maxLost).
//
// The caller (grains/variable/host, or a device) fills in an Admission, calls Admit, and reads the result fields. This file has
// the checks that several types share. draft_admit_types.go applies them to each type, and sequence_idgen.go to sequences.

const (
	// MaxAmount is the largest amount that one untrusted write may add to a counter, or subtract from it.
	MaxAmount = 1 << 56
	// SmallAmount is the largest amount that only has to fit into the counter. A larger amount from an untrusted writer must also
	// leave headroom in the counter: 2^57 (reservePerBit) times the amount's bit length. This keeps a few large writes from using
	// up the capacity that much smaller writes need.
	SmallAmount   = 1 << 24
	reservePerBit = 1 << 57

	// maxLost limits how many runs, and how many rows, of replicas that have left the cluster one write may refer to although the
	// state lacks them. An honest writer may have seen the last writes of a silo whose data was lost. But forged runs and rows
	// would stay in the state permanently. So further runs are dropped, and further rows are refused.
	maxLost = 16
	// unreachableCounter is greater than any counter that a replica has minted.
	unreachableCounter = 1 << 61
	// maxClockWait is how long a device's change may wait for the clock to reach the timestamp of the value that it replaces.
	maxClockWait = time.Hour
)

// Admission compares one write with the state of a replica, before the write takes effect. It refuses a write that would have no
// effect, or would keep later writes from having an effect. Silos use it; applications do not need it.
type Admission struct {
	// Maker is the replica under whose id the write will take effect.
	Maker Actor
	// Now is the time, in nanoseconds since 1970.
	Now int64
	// Stranger is set if the writer is untrusted. Handed is set if a device has made the write and is pushing it.
	Stranger, Handed bool
	// Member reports whether a replica may still write. It is required only if Stranger is set.
	Member func(Actor) bool
	// Promised is the sum of the amounts above SmallAmount that were admitted to counters earlier, and that the state may not
	// include yet.
	Promised uint64
	// Minted is the last counter that Maker is known to have minted. Dots up to this counter that the state lacks count as lost,
	// and the write may refer to them.
	Minted uint64
	// Earlier has the ids that earlier writes have inserted into sequences, and that the state may lack. It may be nil.
	Earlier *Context
	// InBlock is set if the write belongs to a transaction, whose earlier writes the state lacks.
	InBlock bool
	// Stamps, if not nil, means that the write has already been admitted, and is only visited to read or change its timestamps.
	// Handed must be set.
	Stamps *Stamps

	// The remaining fields are results. Refused is nil if the write is admitted.
	Refused *Inadmissible
	// Changed reports whether the draft was corrected in place.
	Changed bool
	// Depends reports whether a replica with a different state may give a different result. If it is false, a silo that has no
	// replica may check the write against the empty state. It is not set by checks that fail only on a corrupted state, such as a
	// register with the maximum timestamp.
	Depends bool
	// Amount is the largest amount in an untrusted write, if it exceeds SmallAmount. The caller adds it to Promised for later
	// writes.
	Amount uint64
	// Last is the counter of Maker's last dot in the parts that get new dots. A silo advances its minter past it, because a dot
	// that the state has already seen would add nothing.
	Last uint64
	// Block has the provisional dots of the transaction (those of BlockActor) that the write has observed. The caller checks them
	// against the transaction's earlier writes.
	Block Context
	// Made has the ids that the write inserts into sequences.
	Made Context
	// Work is the cost of the comparison beyond a walk over the write. One unit is about the cost of processing one small
	// element.
	Work int

	inLexFirst         bool // inside the first part of a LexPair, where Effect accepts changes of other actors
	lostRuns, lostRows int  // see maxLost
	ownWrites          int  // counts the draft's own last-writer-wins writes
}

// Inadmissible is the error of a write that an [Admission] refuses.
type Inadmissible struct {
	Fault Fault
	// Actor is the replica whose changes are Unseen.
	Actor  Actor
	Reason string
	// Orphan reports whether the Unseen change is a character or an element of a sequence. Its id does not reveal which replica
	// has it.
	Orphan bool
}

// Error returns the reason, and what to do about it.
func (e *Inadmissible) Error() string { return "crdt: " + e.Reason }

// Fault is the reason why a write is inadmissible.
type Fault uint8

const (
	// Hopeless means that no replica will admit the write.
	Hopeless Fault = iota
	// TooMuch means that an amount exceeds MaxAmount.
	TooMuch
	// Full means that Maker has no capacity left for the write. Another replica may have capacity.
	Full
	// Unseen means that the write has observed changes that this state lacks. Another replica may have them.
	Unseen
	// Early means that the write would lose now, but will take effect once the clock has advanced.
	Early
)

// Refuse records that the write is refused with the given fault, unless it has been refused already.
func (a *Admission) Refuse(fault Fault, format string, args ...any) {
	if a.Refused == nil {
		a.Refused = &Inadmissible{Fault: fault, Reason: fmt.Sprintf(format, args...)}
	}
}

func (a *Admission) refuseUnseen(actor Actor) {
	a.Depends = true
	if a.Refused == nil {
		a.Refuse(Unseen, "the write names changes of replica %d that are not known here: read the variable, and make the change again", actor)
		a.Refused.Actor = actor
	}
}

// Mints records that the write creates new dots in a part that has the context current. It raises Last to Maker's last dot in
// that context.
func (a *Admission) Mints(current *Context) {
	last := current.Max(a.Maker)
	if last >= unreachableCounter {
		// A removal has forged dots far ahead. They do no harm, unless they extend down to the dots that Maker can mint.
		last = 0
		current.within(Run{a.Maker, 1, unreachableCounter}, func(r Run) { last = r.To })
	}

	a.Last = max(a.Last, last)
	if last >= unreachableCounter {
		a.Refuse(Full, "a removal has named all additions that replica %d can still make: use another variable", a.Maker)
	}
}

// checkMissing handles a write that refers to a change of the given replica, where the state lacks that change. If the replica is
// a member, the write is refused as Unseen. Otherwise checkMissing returns true: the replica has left, so its change may never
// arrive.
func (a *Admission) checkMissing(actor Actor) (departed bool) {
	a.Depends = true
	if a.Refused != nil {
		return false
	}

	if a.Member(actor) {
		a.refuseUnseen(actor)
		return false
	}

	return true
}

// shouldDrop checks an observed run that contains dots which the state lacks. It reports whether those dots must be removed from
// the write, which is the case after maxLost runs of departed replicas.
func (a *Admission) shouldDrop(r Run) bool {
	if r.Actor == a.Maker && r.To <= a.Minted || !a.checkMissing(r.Actor) {
		return false
	}
	a.lostRuns++
	return a.lostRuns > maxLost
}

// checkObserved checks the context of a draft (observed) against the context of the state (current). An untrusted writer must not
// refer to dots that may not be minted yet, because a later add with such a dot would be dead immediately. checkObserved either
// refuses the write or removes those dots from observed.
func (a *Admission) checkObserved(observed, current *Context) {
	if a.Stamps != nil {
		a.Changed = a.Stamps.rename(observed) || a.Changed
		return
	}

	var dropped Context
	for r := range observed.Runs() {
		switch {
		case r.Actor == BlockActor:
			a.Block.AddRun(r)
		case !a.Stranger, r.Actor == draftActor: // a trusted writer, or the draft's own dots
		case r.Actor.OnDevice():
			if !a.Handed { // no replica has a device's dots, and only the ledger translates them
				dropped.push(r)
			}
		case a.Handed && r.Actor == a.Maker: // Maker is the ledger, whose Effect refuses dots that it has not minted
		case r.To > current.Max(r.Actor) && a.shouldDrop(r): // dots below one that the state has are certainly minted
			dropped.push(Run{r.Actor, max(r.From, current.Max(r.Actor)+1), r.To})
		}
	}

	if !dropped.IsEmpty() {
		*observed = observed.minus(&dropped)
		a.Changed = true
	}
}

// checkAmount refuses the amount n if it exceeds headroom, which is how much a counter's number can still grow.
func (a *Admission) checkAmount(n, headroom uint64) {
	if a.Stranger && n > MaxAmount {
		a.Refuse(TooMuch, "the amount is %d, and one write of a device or session adds or subtracts at most %d", n, uint64(MaxAmount))
		return
	}

	if a.Stranger && n > SmallAmount {
		a.Amount = max(a.Amount, n)
		a.Depends = true
		headroom -= min(headroom, addSaturated(a.Promised, uint64(bits.Len64(n))*reservePerBit))
	}

	if n > headroom {
		a.Refuse(Full, "the counter has no room left for an amount of %d: use a smaller amount, or another variable", n)
	}
}

// checkRepeated checks the number n in another replica's row, which the draft repeats. current is that number in the
// state, and headroom is how much it may grow. Only the first part of a LexPair may contain such numbers, because its deltas
// repeat that part in full. Elsewhere Effect refuses them. A number above current is accepted only if its replica has left.
func (a *Admission) checkRepeated(actor Actor, n, current, headroom uint64) {
	if !a.inLexFirst || !a.Stranger || n <= current || !a.checkMissing(actor) {
		return
	}

	a.lostRows++
	if a.lostRows > maxLost {
		a.Refuse(Hopeless, "the write names many changes that no replica has: read the variable at a silo, and make the change again")
	}

	a.checkAmount(n-current, headroom)
}

// maxTimestamp returns the greatest timestamp that an untrusted writer may choose.
func (a *Admission) maxTimestamp() int64 { return a.Now + int64(DefaultMaxDrift) }

// Writes checks a last-writer-wins write with the given timestamp, which replaces a write with the timestamp current.
func (a *Admission) Writes(timestamp, current int64) {
	a.Stamps.record(timestamp, current)

	// The ledger lowers a device's timestamp to about maxTimestamp. loses is true if the write would win with the device's
	// timestamp, but not with the lowered one.
	isAhead := a.Handed && timestamp > a.maxTimestamp()
	loses := isAhead && timestamp >= current && current > a.maxTimestamp()+int64(time.Millisecond)
	a.Depends = a.Depends || isAhead

	switch {
	case current >= DraftTime-1:
		a.Refuse(Hopeless, "the value has the last time that there is, so no write can replace it: use another variable or key")
	case loses && current-a.maxTimestamp() <= int64(maxClockWait):
		a.Refuse(Early, "the value was written by a clock that is ahead, and the change waits until that time has come")
	case loses:
		a.Refuse(Hopeless, "the value has a time far ahead, so the change would lose: make it at a silo, with variable.WithLevel")
	}
}

// checkStamp checks the stamp (timestamp and actor) of a write in a draft against the state's current timestamp. It returns the
// stamp, lowered to maxTimestamp if an untrusted writer other than a device has set it further ahead.
func (a *Admission) checkStamp(s stamp, current int64) stamp {
	switch {
	case s.actor == draftActor:
		a.ownWrites++
		a.Writes(s.timestamp, current)
		if a.Stranger && !a.Handed && s.timestamp != DraftTime && s.timestamp > a.maxTimestamp() {
			s.timestamp = a.maxTimestamp()
			a.Changed = true
		}

		if a.Stamps != nil && a.Stamps.At != 0 && current == noStamp {
			s.timestamp = a.Stamps.At
			a.Changed = true
		}
	case a.inLexFirst && a.Stranger && s.timestamp > max(a.maxTimestamp(), nextStamp(0, current)): // another actor's write that is too far ahead
		a.refuseUnseen(s.actor)
	}

	return s
}

// admitter is implemented by the types of this package whose drafts have replica ids. The state may be nil.
type admitter[L any] interface{ admit(state L, a *Admission) }

// Admit compares a draft with a state, which may be nil and is not changed. It costs a walk over the draft. A type from another
// package is checked to the extent that its Effect delegates parts to types of this package. Unless it is a struct with a Layout,
// this costs a copy of its state, and is done only for untrusted writers and for Admission.Stamps.
func Admit[L Lattice[L]](draft, state L, a *Admission) {
	if draft.IsEmpty() {
		return
	}

	if p, ok := any(draft).(admitter[L]); ok {
		p.admit(state, a)
		return
	}

	op, ok := any(draft).(Operation[L])
	if !ok {
		return
	}

	var none L
	visit := &admissionWalk{Admission: a, state: state}
	m := &Minter{Actor: draftActor, draft: true, options: effectOptions{checkOnly: true, admit: visit}}
	_, _ = op.Effect(m, none.Clone()) // any error recurs when the draft takes effect
	visit.state = nil

	if visit.needsSecondPass && (a.Stranger || a.Stamps != nil) {
		_, _ = op.Effect(m, state.Clone())
	}
}

// admissionWalk admits a type from another package. Admit cannot see inside such a type, so it calls the type's Effect with a
// special minter, which the Effect passes on to its parts. An Effect may change its argument writerState, so the first pass gives it
// an empty state. That is enough for a struct with a Layout. Other types need a second pass, with a copy of the state.
type admissionWalk struct {
	*Admission
	state           any  // the whole state during the first pass; nil in the second
	needsSecondPass bool // the first pass encountered a part whose state it could not find
}

// admitOnly reports whether m belongs to an admissionWalk. If so, it checks the draft against writerState, or requests the second pass,
// and the calling Effect must return without a delta.
func admitOnly[L admitter[L]](draft, writerState L, m *Minter) bool {
	if m == nil || m.options.admit == nil {
		return false
	}

	if v := m.options.admit; v.state == nil {
		draft.admit(writerState, v.Admission)
	} else {
		v.needsSecondPass = true
	}

	return true
}

// admit checks each field of a draft. In the first pass it takes the fields' states from v.state, if that has this struct type.
func (l *Layout[S]) admit(draft, writerState *S, v *admissionWalk) {
	if v.state != nil {
		var ok bool
		writerState, ok = v.state.(*S)
		if !ok {
			v.needsSecondPass = true
			return
		}
	}

	for _, f := range l.fields {
		f.admit(draft, writerState, v.Admission)
	}
}

// noStamp is the timestamp of a value that was never written.
const noStamp = math.MinInt64
