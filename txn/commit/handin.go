package commit

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file applies a HandIn, the changes that devices have made. Ledger.Apply calls it with the lock held. Devices repeat
// hand-ins, also for each other, so the rule is that each change is counted once, in the order of its sequence:
//
//  1. apply forgets old devices, and replaces the names of deleted variables by hashes (Hide), which refuses their changes.
//  2. take compares each change with the Receipt of its Sequence. A change that is counted already is skipped. The next one is
//     applied or refused. Any other stops the sequence. Groups are in group.go.
//  3. effectOf has the variable's type make the delta under the ledger's Actor. The dots of devices that the change has observed
//     are translated by the folds of receipts (became). The change's own dots get a new fold.
//  4. finish publishes one delta for each variable, and stores the receipts and the devices.
//
// A refusal is counted, so it is final, and later changes of the sequence go on. A Stop counts nothing.

// handIns applies the changes that devices hand in. It decides whether each takes effect, has variables make the deltas, and
// has devices keep the receipts. The state of one command is a pendingHandIn.
type handIns struct {
	config    *Config
	faults    *deviceFaults
	storeErr  func() error
	progress  *progress
	variables *variables
	deleted   deletedVariables
	usage     *usages
	devices   *devices
	groups    *groups
}

// deviceFaults switch safety checks of hand-ins off, for the tests that prove that the checkers notice.
type deviceFaults struct {
	anyWriter   mutations.Switch // a device may edit a text under the names of another principal
	takeOrphans mutations.Switch // an edit takes effect although what it builds on has failed
}

// pendingHandIn is one hand-in while it is applied.
type pendingHandIn struct {
	HandIn
	*handIns
	copies   map[uint64]*device // of the devices that it names; they are stored at the end
	answers  map[Sequence]*pendingAnswer
	order    []*pendingAnswer
	observed receiptRecord // caches the last receipt that the method became has read
	deltas   map[wire.ID][][]byte
	changed  []wire.ID // in the order of their first deltas
	failed   map[wire.ID]*failures
}

// pendingAnswer is what has become of one sequence so far.
type pendingAnswer struct {
	Answered
	first *Change // of the sequence in this hand-in
}

func (s *handIns) apply(c HandIn) Result {
	if s.config.EffectAs == nil {
		return invalid("this ledger takes no changes of devices")
	}

	s.sweep(c.Now)
	s.devices.purgeSome()
	hidden := c.Hide(func(v wire.ID) bool { return s.deleted.at(v) != 0 }) // its silo may have been behind

	h := &pendingHandIn{HandIn: c, handIns: s, copies: map[uint64]*device{}, answers: map[Sequence]*pendingAnswer{}, deltas: map[wire.ID][][]byte{}}
	for unit := range Units(c.Changes) {
		if unit[0].Grouped() {
			h.takeGroup(unit)
		} else {
			h.take(&unit[0])
		}

		if s.progress.halted != nil || s.storeErr() != nil { // a receipt may have been missed
			return Result{}
		}

		h.noteFailures(unit)
	}

	answer := h.finish()
	hidden.Reveal(&answer)
	return Result{Code: Done, Reply: answer.Append(nil), HasReply: true}
}

// sweep forgets old devices and old groups, once in sweepTime.
func (s *handIns) sweep(now int64) {
	if !s.devices.sweepIsDue(now) {
		return
	}

	owners := s.usage.owners() // before some lose their last device
	s.devices.sweep(now)

	for _, o := range owners { // the order makes no difference
		s.groups.expire(o, s.devices.times.believed(now), s.usage.hasDevices(o))
	}
}

// finish publishes the deltas, and stores the receipts and the devices.
func (h *pendingHandIn) finish() Handed {
	answer := Handed{Pos: h.progress.pos, Deltas: h.joined()}
	for _, d := range answer.Deltas {
		h.variables.publish(d)
	}

	for _, a := range h.order {
		// Before is the count before this hand-in. If it is 0, the receipt is new.
		if a.Receipt.Count > a.Before {
			h.devices.putReceipt(receiptRecord{receiptKey{h.Owner, a.Sequence}, a.first.Opening.Device, a.Receipt.compact()}, a.Before == 0)
		}
		a.Receipt = a.Receipt.since(a.first)
		answer.Sequences = append(answer.Sequences, a.Answered)
	}

	for id, d := range h.copies { // in any order: each concerns its own receipts
		// answerOf has added an opening for each change. One that has got no receipt is charged no bytes, and is not kept.
		d.openings = slices.DeleteFunc(d.openings, func(o opening) bool { return o.bytes == 0 })
		if len(d.openings) == 0 {
			continue
		}

		if id == h.Device {
			answer.Newest = d.openings[len(d.openings)-1].born
		}

		h.devices.update(&h.HandIn, id, d)
	}

	return answer
}

// receipt returns what the ledger remembers of a sequence. If that is of a device that is gone, it purges the device.
func (h *pendingHandIn) receipt(s Sequence) (_ receiptRecord, ok bool) {
	k := receiptKey{h.Owner, s}
	if r, has := h.devices.receipt(k); has && !h.devices.purge(r.deviceKey()) {
		return r, true
	}
	return receiptRecord{receiptKey: k}, false
}

// take applies one change if it is the next of its sequence.
func (h *pendingHandIn) take(c *Change) {
	switch a := h.answerOf(c); {
	case a.Stop != 0, a.Receipt.has(c): // stopped, or counted before
	case !a.Receipt.precedes(c):
		a.Stop = CauseForked
	case c.Refusal != 0: // the silo has refused it
		h.count(c, a, effect{cause: c.Refusal, reason: c.Reason})
	default:
		h.count(c, a, h.effectOf(c, h.variables.ownOf(c.Variable)))
	}
}

// count applies the next change of a sequence, or notes its refusal.
func (h *pendingHandIn) count(c *Change, a *pendingAnswer, e effect) {
	r := &a.Receipt
	cause := e.cause
	reason := e.reason

	// A refusal at the start of a sequence makes a new receipt. That has a quota, because a device can name any number of
	// variables that it may not write.
	if cause != 0 && r.Count == 0 && !h.usage.hasRoomForRefusal(h.Owner) {
		a.Stop, a.Reason = cause, reason
		return
	}

	if cause != 0 {
		r.refuse(cause, reason)
	} else {
		h.takeEffect(c, r, e)
	}

	if r.Count == 0 {
		d := h.device(c.Opening.Device)
		h.devices.chargeReceipt(h.Owner, &d.openings[d.find(c.Opening.Name)], c.Variable, cause != 0)
	}

	r.advance(c)
}

// answerOf returns the answer for the sequence of a change, which begins as what is remembered. It stops the sequence if the
// opening's name was seen with another device, or in this hand-in with another birth, or if the opening may have been
// forgotten. It adds a new opening to its device.
func (h *pendingHandIn) answerOf(c *Change) *pendingAnswer {
	a := h.answers[c.Sequence()]
	if a != nil {
		if a.first.Opening != c.Opening {
			a.Stop = CauseForked
		}
		return a
	}

	known, has := h.receipt(c.Sequence())
	a = &pendingAnswer{Answered{Sequence: c.Sequence(), Receipt: known.receipt, Before: known.receipt.Count}, c}
	h.answers[c.Sequence()], h.order = a, append(h.order, a)
	d := h.device(c.Opening.Device)
	at := d.find(c.Opening.Name)
	switch {
	case has && known.device != c.Opening.Device:
		a.Stop = CauseForked
		return a
	case at < 0 && c.Opening.Born <= d.horizon:
		a.Stop = CauseForgotten
		return a
	case at < 0:
		at, _ = slices.BinarySearchFunc(d.openings, c.Opening.Born, func(o opening, born int64) int { return cmp.Compare(o.born, born) })
		d.openings = slices.Insert(d.openings, at, opening{name: c.Opening.Name, born: c.Opening.Born})
	}

	o := &d.openings[at]
	o.touched, o.shared = h.devices.times.believed(h.Now), o.shared || h.Shared
	return a
}

// device returns this hand-in's copy of a device.
func (h *pendingHandIn) device(id uint64) *device {
	if h.copies[id] == nil {
		h.copies[id] = h.devices.copyOf(deviceKey{h.Owner, id})
	}
	return h.copies[id]
}

// effect is what a change does under the ledger's actor. If cause is set, the change is refused instead.
type effect struct {
	delta, own []byte
	fold       Fold
	cause      Cause
	reason     string
}

// effectOf computes an effect. own is what the ledger keeps of the variable.
func (h *pendingHandIn) effectOf(c *Change, own []byte) effect {
	if h.variables.actorOf(c.Variable) != Actor { // a device expects its dots to become those of Actor
		return effect{cause: CauseInvalid, reason: "the variable is global, so a device can only read it. Write it through a grain"}
	}

	// The type calls Became for each run of observed dots, and cuts timestamps down to Latest. It reports in Found what the
	// change does: the range of the ledger's dots that it has used (after First, up to Last), and its edits of texts and
	// lists.
	naming := &crdt.Naming{Latest: h.devices.times.next(h.Now), Became: func(run crdt.Run, each func(crdt.Run)) error {
		return h.became(c.Variable, run, each)
	}}
	delta, newOwn, err := h.effectAs(c.Variable, own, bytes.Clone(c.Op), naming)
	found := naming.Found
	switch {
	case h.progress.haltOn(err): // apply then drops the answer
		return effect{cause: CauseLater}
	case errors.Is(err, ErrNameLost):
		return effect{cause: CauseTooOld, reason: err.Error()}
	case err != nil:
		return effect{cause: CauseInvalid, reason: err.Error()}
	case found.Online != "": // such a change cannot be made under one actor and take effect under another
		return effect{cause: CauseInvalid, reason: found.Online}
	case !found.OwnedBy(h.Owner, true) && !h.faults.anyWriter.On(): // true: an edit may also be signed without an owner
		return effect{cause: CauseInvalid, reason: crdt.ErrOtherWriter.Error()}
	case h.orphaned(c.Variable, found.Sequences) && !h.faults.takeOrphans.On():
		return effect{cause: CauseInvalid, reason: crdt.Orphaned}
	case found.Last-found.First != c.Last-c.After: // a fold maps dots one to one
		return effect{cause: CauseInvalid, reason: "it has another number of dots than on its device"}
	}

	return effect{delta: delta, own: newOwn, fold: Fold{c.After, c.Last, found.First}}
}

// effectAs calls the function of Config for a change of a device.
func (s *handIns) effectAs(variable wire.ID, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error) {
	exact, err := s.variables.exactLattice(variable, op, Actor)
	if err != nil {
		return nil, nil, err
	}
	if exact != nil {
		return exact.EffectExactly(Actor, own, op, nil, n)
	}

	return s.config.EffectAs(variable, own, op, n)
}

// takeEffect applies a change that is not refused. Its delta waits for the end of the hand-in.
func (h *pendingHandIn) takeEffect(c *Change, r *Receipt, e effect) {
	h.variables.putOwn(c.Variable, e.own)
	r.fold(e.fold)
	if len(e.delta) > 0 {
		if h.deltas[c.Variable] == nil {
			h.changed = append(h.changed, c.Variable)
		}
		h.deltas[c.Variable] = append(h.deltas[c.Variable], e.delta)
	}
}

// became translates dots that a change has observed on its device into the ledger's dots. It skips dots whose actor is no
// opening, such as those of an overlay: they are no part of any state here.
func (h *pendingHandIn) became(variable wire.ID, run crdt.Run, each func(crdt.Run)) error {
	if !run.Actor.IsOpening() {
		return nil
	}

	s := Sequence{run.Actor, variable}
	if a := h.answers[s]; a != nil {
		return a.Receipt.Became(run, Actor, each)
	}

	if h.observed.Sequence != s {
		h.observed, _ = h.receipt(s)
	}

	return h.observed.receipt.Became(run, Actor, each)
}

// joined returns one delta for each variable.
func (h *pendingHandIn) joined() (deltas []Delta) {
	for _, v := range h.changed {
		all := h.deltas[v]
		if len(all) > 1 {
			sum := h.config.Object(v)
			for _, d := range all {
				_, _ = sum.Join(d) // the type has just encoded it
			}
			all[0] = sum.State()
		}

		deltas = append(deltas, Delta{Pos: h.progress.pos, Variable: v, Bytes: all[0]})
	}

	return deltas
}
