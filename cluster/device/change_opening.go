package device

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// See doc.go for the terms that this file uses.

// openings names the changes of this device. An opening is a random name that is chosen at each start. Opening.Born is its creation
// time. A change is numbered within its sequence, which is identified by its opening and its variable. So two copies of a store
// never give one name to two changes.
type openings struct {
	*env

	current   commit.Opening
	sequences map[commit.Sequence]*sequenceEnd // the sequences that were begun since the start
	forked    map[commit.Sequence]bool         // the sequences of which the ledger accepts no more changes, as after a clone
}

// sequenceEnd describes the last change of a sequence.
type sequenceEnd struct {
	number, dots uint64
	sum          uint32
}

// openingLifetime is how long one opening is used for new changes. The ledger forgets an opening that has been inactive for
// commit.DeviceTime.
const openingLifetime = 30 * 24 * time.Hour

// maxOpenings limits the openings of one device id while changes are pending. It is half of the maximum that the ledger remembers
// per device.
const maxOpenings = 512

// noteLoaded ensures that the next opening is newer than the openings of the loaded changes that this store has made.
func (o *openings) noteLoaded(entries []*entry) {
	for _, e := range entries {
		if e.own {
			o.meta.createdAt = max(o.meta.createdAt, e.Opening.Born)
		}
	}
}

// reopen begins a new opening. If newDeviceID is set, or if the device id has had more than maxOpenings openings, the store also
// gets a new device id. A store that has turned out to be a copy of another store needs a new id, so that the openings of the two
// stores do not evict each other from the ledger.
func (o *openings) reopen(newDeviceID bool) {
	o.meta.openings++
	if newDeviceID || o.meta.openings > maxOpenings {
		o.meta.device, o.meta.createdAt, o.meta.openings = o.config.Random()|1, 0, 1
	}

	o.meta.createdAt = max(o.clock.now(), o.meta.createdAt+1)
	o.current = commit.Opening{Name: crdt.FirstOpening | crdt.Actor(o.config.Random()>>2), Device: o.meta.device, Born: o.meta.createdAt}
	if o.config.faults.sameOpening.On() {
		o.current.Name = crdt.FirstOpening | crdt.Actor(o.meta.device>>2)
	}

	o.meta.store()
}

// reopenIfOld begins a new opening after openingLifetime.
func (o *openings) reopenIfOld() {
	if o.clock.now()-o.current.Born > int64(openingLifetime) {
		o.reopen(false)
	}
}

// noteNothingPending records that the ledger need not remember any earlier opening of this device. Each push tells the ledger
// meta.open, the creation time of the oldest opening that it must keep.
func (o *openings) noteNothingPending() {
	if o.meta.open != o.current.Born {
		o.meta.open, o.meta.openings = o.current.Born, 1
		o.meta.store()
	}
}

// lastUsedDot returns the last dot that this opening has used in a variable.
func (o *openings) lastUsedDot(id wire.ID) uint64 {
	if s := o.sequences[commit.Sequence{Opening: o.current.Name, Variable: id}]; s != nil {
		return s.dots
	}
	return 0
}

// number makes an entry the next change of its sequence in the current opening.
func (o *openings) number(e *entry) {
	e.Opening = o.current
	s := o.sequences[e.Sequence()]
	if s == nil {
		s = &sequenceEnd{}
	}

	e.Number, e.Previous = s.number+1, s.sum
	e.Seal() // sets e.Sum, a hash of the operation and of e.Previous
	s.number, s.dots, s.sum = e.Number, e.Last, e.Sum
	o.sequences[e.Sequence()] = s
}

// abandon forgets the sequences that the given drafts have begun, and begins a new opening.
func (o *openings) abandon(drafts []*entry) {
	for _, e := range drafts {
		if e.Number == 1 {
			delete(o.sequences, e.Sequence())
		}
	}

	o.reopen(false)
}

func (o *openings) startOver() {
	clear(o.sequences)
	clear(o.forked)
}

// applyReceipt marks e as answered if the receipt covers it, and copies its refusal. If the ledger has processed other changes
// under the same numbers, a clone of the device has made those. e is then refused with CauseForked.
func (o *openings) applyReceipt(e *entry, r *commit.Receipt) {
	if e.Number > r.Count {
		return
	}

	e.done = true
	s := o.sequences[e.Sequence()]

	// The signs of a clone: the ledger has processed more changes than this device has made, or its last change has a different
	// Sum.
	if o.forked[e.Sequence()] || s != nil && r.Count > s.number || e.Number == r.Count && e.Sum != r.Sum {
		e.Refusal = commit.CauseForked
		o.endSequence(e)
	} else if refusal, refused := r.Refused(e.Number); refused {
		e.Refusal, e.Reason = refusal.Cause, refusal.Reason
	}
}

// endSequence ends the sequence of an entry, because the ledger accepts no more changes in it.
func (o *openings) endSequence(e *entry) {
	if o.sequences[e.Sequence()] != nil {
		o.forked[e.Sequence()] = true
	}
	if e.Opening.Name == o.current.Name {
		o.reopen(true)
	}
}

// outcome reports whether the ledger has processed c, a change of this principal, and whether it has refused it. It looks at the
// receipts of v's base and, if v is shared with friends, those of its statement. A change counts as refused if a receipt covers
// it but may lack its refusal (Receipt.Untold).
func (o *openings) outcome(v *variable, c *commit.Change) (processed, refused bool) {
	if o.friends != nil {
		processed, refused = o.friends.shared.outcome(c)
	}

	if r := findReceipt(v.receipts, c.Opening.Name); r != nil && c.Number <= r.Count {
		_, listed := r.Refused(c.Number)
		return true, refused || listed || c.Number <= r.Untold
	}

	return processed, refused
}

// known reports whether the device has a change, or has had it: the ledger has processed it, it was made here since the start,
// its opening has resubmissions here, or the log has reached its number in its sequence.
func (o *openings) known(v *variable, c commit.Change) bool {
	if processed, _ := o.outcome(v, &c); processed || o.sequences[c.Sequence()] != nil || c.Opening.Name == o.current.Name {
		return true
	}
	if slices.ContainsFunc(v.resubmissions, func(e *entry) bool { return e.Opening.Name == c.Opening.Name }) {
		return true
	}

	for _, e := range slices.Backward(v.log) {
		if e.Opening.Name == c.Opening.Name {
			return c.Number <= e.Number
		}
	}

	return false
}
