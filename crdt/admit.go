package crdt

import (
	"fmt"
	"math"
	"math/bits"
	"time"
)

// This file checks a draft against a replica's state before the draft takes effect. Effect has no state, so it trusts what a
// draft claims to have observed. The check runs before the ledger has the draft, so ledgers of all releases still make the
// same deltas. It guards against three ways in which a stranger could spoil later writes:
//
//  - A removal names dots that are not minted yet. The adds that later get these dots would be dead at once (observes).
//  - A huge amount fills a counter's row (adds).
//  - A timestamp far ahead wins over all later writes (stamped).
//
// A dot that the state lacks may be invented, on its way, or lost with its silo. If its actor may still write, the write is
// refused as Unseen, and the caller tries another replica. If the actor is gone, nobody can tell, so a few such dots are
// believed (maxLost).
//
// The caller (grains/variable/host, or a device) fills in an Admission, calls Admit, and reads the result fields. The checks
// that several types share are here. admitparts.go applies them to each type, and pen.go to sequences.

const (
	// MaxAmount is the most that one write of a stranger adds to a counter, or subtracts.
	MaxAmount = 1 << 56
	// SmallAmount is the largest amount that only has to fit into the counter. A stranger's larger amount must also leave
	// 2^57 (reserve) free for each bit of its length. So a few large writes cannot use up the room that much smaller ones
	// need.
	SmallAmount = 1 << 24
	reserve     = 1 << 57

	// maxLost is how many runs, and how many rows, of replicas that are gone one write may name although the state lacks
	// them. An honest writer may have seen the last writes of a silo whose data was lost. But invented ones would stay in
	// the state for good. So further runs are dropped, and further rows refused.
	maxLost = 16
	// farDot is beyond all that a replica has minted.
	farDot = 1 << 61
	// longestWait is how long a device's change may wait for the clock to reach the timestamp of the value that it replaces.
	longestWait = time.Hour
)

// Admission compares one write with the state of a replica, before the write takes effect. It refuses a write that would
// not count, or would keep later ones from counting. Silos use it; applications do not need it.
type Admission struct {
	// Maker is the replica in whose name the write will take effect.
	Maker Actor
	// Now is the time, in nanoseconds since 1970.
	Now int64
	// Stranger says that the writer is not trusted. Handed says that a device has made the write, and hands it in.
	Stranger, Handed bool
	// Member says whether a replica may still write. Only strangers require it.
	Member func(Actor) bool
	// Promised is the sum of large amounts that were admitted to counters before, and that the state may not show yet.
	Promised uint64
	// Minted is the last counter that Maker is known to have minted. Dots up to it that the state lacks count as lost, and
	// the write may name them.
	Minted uint64
	// Earlier is what the writes before this one have inserted into sequences, and the state may lack. It may be nil.
	Earlier *Context
	// InBlock says that the write is of an atomic block, whose earlier writes the state lacks.
	InBlock bool
	// Stamps, if not nil, says that the write is admitted already, and is only visited for its timestamps. Handed must be set.
	Stamps *Stamps

	// The remaining fields are results. Refused is nil if the write is admitted.
	Refused *Inadmissible
	// Changed says that the draft was corrected in place.
	Changed bool
	// Depends says that a replica with another state may give another result. Otherwise a silo that has no replica may check
	// the write against the empty state. Checks that only a spoiled state fails, such as a register with the greatest
	// timestamp, do not set it.
	Depends bool
	// Amount is a stranger's largest amount, if that is above SmallAmount. The caller adds it to Promised for later writes.
	Amount uint64
	// Last is Maker's last dot in the parts that get new dots. A silo moves its minter past it, because a dot that the state
	// has seen already would add nothing.
	Last uint64
	// Block is what the write has observed under the name of BlockActor. The caller checks it against the block's earlier
	// writes.
	Block Context
	// Made is what the write inserts into sequences.
	Made Context
	// Work counts what the comparison has cost beyond a walk over the write. A unit is about a small element.
	Work int

	carried            bool // this is the first part of a LexPair, where Effect believes changes in other names
	lostRuns, lostRows int  // see maxLost
	stamps             int  // counts the draft's own last-writer-wins writes
}

// Inadmissible is the error of a write that an [Admission] refuses.
type Inadmissible struct {
	Fault Fault
	// Actor is the replica whose changes are Unseen.
	Actor  Actor
	Reason string
	// Orphan says that a character or an element of a sequence is Unseen. Its id does not tell which replica has it.
	Orphan bool
}

// Error says why, and what to do.
func (e *Inadmissible) Error() string { return "crdt: " + e.Reason }

// Fault is why a write is inadmissible.
type Fault uint8

const (
	// Hopeless is the fault of a write that no replica admits.
	Hopeless Fault = iota
	// TooMuch says that an amount is above MaxAmount.
	TooMuch
	// Full says that the maker has no room for the write. Another replica may have.
	Full
	// Unseen says that the write has observed what this state lacks. Another replica may have it.
	Unseen
	// Early says that the write would lose now, and counts when the clock has moved on.
	Early
)

// Refuse ends the admission with a fault, unless there is one already.
func (a *Admission) Refuse(fault Fault, format string, args ...any) {
	if a.Refused == nil {
		a.Refused = &Inadmissible{Fault: fault, Reason: fmt.Sprintf(format, args...)}
	}
}

func (a *Admission) unseen(of Actor) {
	a.Depends = true
	if a.Refused == nil {
		a.Refuse(Unseen, "the write names changes of replica %d that are not known here: read the variable, and make the change again", of)
		a.Refused.Actor = of
	}
}

// Mints notes that the write makes new dots in a part whose context is held. It raises Last to Maker's last dot there.
func (a *Admission) Mints(held *Context) {
	last := held.Max(a.Maker)
	if last >= farDot {
		// A removal has invented dots far ahead. They do no harm, unless they reach down to those that Maker can mint.
		last = 0
		held.within(Run{a.Maker, 1, farDot}, func(r Run) { last = r.To })
	}

	a.Last = max(a.Last, last)
	if last >= farDot {
		a.Refuse(Full, "a removal has named all additions that replica %d can still make: use another variable", a.Maker)
	}
}

// lacks handles a write that names a change of a replica, which the state lacks. If that replica is a member, the write is
// refused as Unseen. Otherwise lacks returns true: the replica is gone, so its change may never arrive.
func (a *Admission) lacks(of Actor) (gone bool) {
	a.Depends = true
	if a.Refused != nil {
		return false
	}

	if a.Member(of) {
		a.unseen(of)
		return false
	}

	return true
}

// drops checks an observed run of which the state lacks dots. It says whether those dots must be taken out of the write,
// which is so after maxLost runs of replicas that are gone.
func (a *Admission) drops(r Run) bool {
	if r.Actor == a.Maker && r.To <= a.Minted || !a.lacks(r.Actor) {
		return false
	}
	a.lostRuns++
	return a.lostRuns > maxLost
}

// observes checks the context of a draft (observed) against that of the state (held). A stranger must not name dots that may
// not be minted yet, because a later add with such a dot would be dead at once. observes refuses the write, or takes those
// dots out of observed.
func (a *Admission) observes(observed, held *Context) {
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
			if !a.Handed { // no replica has those, and only the ledger translates them
				dropped.push(r)
			}
		case a.Handed && r.Actor == a.Maker: // Maker is the ledger, whose Effect refuses dots that it has not minted
		case r.To > held.Max(r.Actor) && a.drops(r): // dots below one that the state has are minted for sure
			dropped.push(Run{r.Actor, max(r.From, held.Max(r.Actor)+1), r.To})
		}
	}

	if !dropped.IsEmpty() {
		*observed = observed.minus(&dropped)
		a.Changed = true
	}
}

// adds refuses the amount n if it does not fit into room, which is what a counter's number can still grow by.
func (a *Admission) adds(n, room uint64) {
	if a.Stranger && n > MaxAmount {
		a.Refuse(TooMuch, "the amount is %d, and one write of a device or session adds or subtracts at most %d", n, uint64(MaxAmount))
		return
	}

	if a.Stranger && n > SmallAmount {
		a.Amount = max(a.Amount, n)
		a.Depends = true
		room -= min(room, addSaturated(a.Promised, uint64(bits.Len64(n))*reserve))
	}

	if n > room {
		a.Refuse(Full, "the counter has no room left for an amount of %d: use a smaller amount, or another variable", n)
	}
}

// carries checks the number n in another replica's row. held is that number in the state, and room is how far it may grow.
// Only the first part of a LexPair may bring such numbers, because its deltas repeat that part whole. Elsewhere Effect
// refuses them. A number above held is believed only if its replica is gone.
func (a *Admission) carries(of Actor, n, held, room uint64) {
	if !a.carried || !a.Stranger || n <= held || !a.lacks(of) {
		return
	}

	a.lostRows++
	if a.lostRows > maxLost {
		a.Refuse(Hopeless, "the write names many changes that no replica has: read the variable at a silo, and make the change again")
	}

	a.adds(n-held, room)
}

// latest is the greatest timestamp that a stranger chooses.
func (a *Admission) latest() int64 { return a.Now + int64(DefaultMaxDrift) }

// Writes checks a last-writer-wins write with the timestamp at, which replaces one with the timestamp held.
func (a *Admission) Writes(at, held int64) {
	a.Stamps.note(at, held)

	// The ledger moves a device's timestamp back to about latest. loses says that the write would win with the device's
	// timestamp, but not with that one.
	ahead := a.Handed && at > a.latest()
	loses := ahead && at >= held && held > a.latest()+int64(time.Millisecond)
	a.Depends = a.Depends || ahead

	switch {
	case held >= DraftTime-1:
		a.Refuse(Hopeless, "the value has the last time that there is, so no write can replace it: use another variable or key")
	case loses && held-a.latest() <= int64(longestWait):
		a.Refuse(Early, "the value was written by a clock that is ahead, and the change waits until that time has come")
	case loses:
		a.Refuse(Hopeless, "the value has a time far ahead, so the change would lose: make it at a silo, with variable.WithLevel")
	}
}

// stamped checks the stamp of a write in a draft against the timestamp held by the state. It returns the stamp, moved back
// to latest if a stranger other than a device has set it further ahead.
func (a *Admission) stamped(s stamp, held int64) stamp {
	switch {
	case s.actor == draftActor:
		a.stamps++
		a.Writes(s.at, held)
		if a.Stranger && !a.Handed && s.at != DraftTime && s.at > a.latest() {
			s.at = a.latest()
			a.Changed = true
		}

		if a.Stamps != nil && a.Stamps.At != 0 && held == noStamp {
			s.at = a.Stamps.At
			a.Changed = true
		}
	case a.carried && a.Stranger && s.at > max(a.latest(), nextStamp(0, held)): // another actor's write that is too far ahead
		a.unseen(s.actor)
	}

	return s
}

// admitter is implemented by the types of this package whose drafts have identities. The state may be nil.
type admitter[L any] interface{ admit(state L, a *Admission) }

// Admit compares a draft with a state, which may be nil and is not changed. It costs a walk over the draft. A type of another
// package is checked as far as its Effect hands parts on to types of this one. Unless it is a struct with a Layout, that
// costs a copy of its state, and is done only for strangers and for Admission.Stamps.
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
	visit := &admissionWalk{Admission: a, whole: state}
	m := &Minter{Actor: draftActor, draft: true, rules: draftRules{check: true, admit: visit}}
	_, _ = op.Effect(m, none.Clone()) // its errors come again when the draft takes effect
	visit.whole = nil

	if visit.parts && (a.Stranger || a.Stamps != nil) {
		_, _ = op.Effect(m, state.Clone())
	}
}

// admissionWalk admits a type of another package. Admit cannot see inside such a type, so it calls the type's Effect with a
// special minter, which the Effect hands on to its parts. An Effect may change its argument own, so the first pass gives it
// an empty one. That is enough for a struct with a Layout. Other types need a second pass, with a copy of the state.
type admissionWalk struct {
	*Admission
	whole any  // the state, during the first pass; nil in the second
	parts bool // the first pass has met a part whose state it could not find
}

// admitOnly says whether m belongs to an admissionWalk. If so, it checks the draft against own, or asks for the second pass,
// and the calling Effect must return without a delta.
func admitOnly[L admitter[L]](draft, own L, m *Minter) bool {
	if m == nil || m.rules.admit == nil {
		return false
	}

	if v := m.rules.admit; v.whole == nil {
		draft.admit(own, v.Admission)
	} else {
		v.parts = true
	}

	return true
}

// admit checks each field of a draft. In the first pass it takes the fields' states from v.whole, if that is this struct.
func (l *Layout[S]) admit(draft, own *S, v *admissionWalk) {
	if v.whole != nil {
		var is bool
		own, is = v.whole.(*S)
		if !is {
			v.parts = true
			return
		}
	}

	for _, f := range l.fields {
		f.admit(draft, own, v.Admission)
	}
}

// noStamp is the timestamp of what was never written.
const noStamp = math.MinInt64
