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

// This file applies a push (HandIn): the changes that devices have made. Ledger.Apply calls it with the lock held. Devices repeat
// pushes, and also push on behalf of each other, so the rule is that each change is processed once, in the order of its sequence:
//
//  1. apply expires inactive devices, and replaces the names of deleted variables with hashes (Hide), which refuses their
//     changes.
//  2. applyChange compares each change with the Receipt of its Sequence. A change that is already processed is skipped. The next
//     change of the sequence is applied or refused. Any other change stops the sequence. Groups are handled in
//     devices_push_group.go.
//  3. effectOf calls the variable's type to create the delta under the ledger's Actor. The device dots that the change has
//     observed are translated using the dot mappings in receipts (translateDots). Each mapping (Fold) maps a range of a device's
//     dots to the ledger's dots. The change's own dots get a new mapping.
//  4. finish publishes one delta for each variable, and stores the receipts and the devices.
//
// A change is processed when its receipt records that it was applied or refused. So a refusal is final, and later changes of the
// sequence proceed. In contrast, a stopped sequence (Answered.Stop) has no further change processed in this push.

// pushes applies the changes that devices push. It decides whether each change takes effect, uses variables to create the deltas,
// and uses devices to store the receipts. The state of a single command is kept in a pendingPush.
type pushes struct {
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

// deviceFaults turns off safety checks of pushes, for the tests that prove that the checkers detect the resulting bugs.
type deviceFaults struct {
	anyWriter     mutations.Switch // a device may edit a text under another principal's signature
	acceptOrphans mutations.Switch // an edit takes effect although the edit that it builds on has failed
}

// pendingPush is the state of one push while it is being applied.
type pendingPush struct {
	HandIn
	*pushes
	deviceCopies map[uint64]*device // copies of the devices that the push names; stored at the end
	answers      map[Sequence]*pendingAnswer
	order        []*pendingAnswer
	observed     receiptRecord // caches the last receipt that translateDots has read
	deltas       map[wire.ID][][]byte
	changed      []wire.ID // in the order of their first deltas
	failed       map[wire.ID]*failures
}

// pendingAnswer is the result for one sequence so far.
type pendingAnswer struct {
	Answered
	first *Change // the first change of the sequence in this push
}

func (s *pushes) apply(c HandIn) Result {
	if s.config.EffectAs == nil {
		return invalid("this ledger takes no changes of devices")
	}

	s.sweep(c.Now)
	s.devices.purgeSome()
	originalNames := c.Hide(func(v wire.ID) bool { return s.deleted.at(v) != 0 }) // the sending silo's replica may have been lagging

	h := &pendingPush{HandIn: c, pushes: s, deviceCopies: map[uint64]*device{}, answers: map[Sequence]*pendingAnswer{}, deltas: map[wire.ID][][]byte{}}
	for unit := range Units(c.Changes) { // a unit is a group, or one ungrouped change
		if unit[0].Grouped() {
			h.applyGroup(unit)
		} else {
			h.applyChange(&unit[0])
		}

		if s.progress.halted != nil || s.storeErr() != nil { // a receipt may have been unreadable
			return Result{}
		}

		h.noteFailures(unit)
	}

	answer := h.finish()
	originalNames.Reveal(&answer) // puts the names of deleted variables back in place of their hashes
	return Result{Code: Done, Reply: answer.Append(nil), HasReply: true}
}

// sweep expires inactive devices and old groups, at most once per sweepInterval.
func (s *pushes) sweep(now int64) {
	if !s.devices.sweepIsDue(now) {
		return
	}

	owners := s.usage.owners() // before the sweep, in which some owners lose their last device
	s.devices.sweep(now)

	for _, o := range owners { // the order makes no difference
		s.groups.expire(o, s.devices.times.adjusted(now), s.usage.hasDevices(o))
	}
}

// finish publishes the deltas, and stores the receipts and the devices.
func (h *pendingPush) finish() Handed {
	answer := Handed{Pos: h.progress.pos, Deltas: h.joinDeltas()}
	for _, d := range answer.Deltas {
		h.variables.publish(d)
	}

	for _, a := range h.order {
		// Before is the count before this push. If it is 0, the receipt is new.
		if a.Receipt.Count > a.Before {
			h.devices.putReceipt(receiptRecord{receiptKey{h.Owner, a.Sequence}, a.first.Opening.Device, a.Receipt.compact()}, a.Before == 0)
		}
		a.Receipt = a.Receipt.since(a.first)
		answer.Sequences = append(answer.Sequences, a.Answered)
	}

	for id, d := range h.deviceCopies { // the order does not matter: each update affects only that device's receipts
		// answerOf has added an incarnation for each change. An incarnation that got no receipt was charged no bytes, and is not
		// kept.
		d.incarnations = slices.DeleteFunc(d.incarnations, func(o incarnation) bool { return o.bytes == 0 })
		if len(d.incarnations) == 0 {
			continue
		}

		if id == h.Device {
			answer.Newest = d.incarnations[len(d.incarnations)-1].createdAt
		}

		h.devices.update(&h.HandIn, id, d)
	}

	return answer
}

// receipt returns the stored receipt of a sequence. If the receipt belongs to an expired device, it purges that device and
// returns false.
func (h *pendingPush) receipt(s Sequence) (_ receiptRecord, ok bool) {
	k := receiptKey{h.Owner, s}
	if r, found := h.devices.receipt(k); found && !h.devices.purge(r.deviceKey()) {
		return r, true
	}
	return receiptRecord{receiptKey: k}, false
}

// applyChange applies one change if it is the next in its sequence.
func (h *pendingPush) applyChange(c *Change) {
	switch a := h.answerOf(c); {
	case a.Stop != 0, a.Receipt.hasProcessed(c): // stopped, or already processed
	case !a.Receipt.isNext(c):
		a.Stop = CauseForked
	case c.Refusal != 0: // the silo has refused it
		h.process(c, a, effect{cause: c.Refusal, reason: c.Reason})
	default:
		h.process(c, a, h.effectOf(c, h.variables.writerStateOf(c.Variable)))
	}
}

// process applies the next change of a sequence, or records its refusal.
func (h *pendingPush) process(c *Change, a *pendingAnswer, e effect) {
	r := &a.Receipt
	cause := e.cause
	reason := e.reason

	// A refusal at the start of a sequence creates a new receipt. Such receipts have a quota, because a device can name any
	// number of variables that it is not allowed to write.
	if cause != 0 && r.Count == 0 && !h.usage.hasQuotaForRefusal(h.Owner) {
		a.Stop, a.Reason = cause, reason
		return
	}

	if cause != 0 {
		r.refuse(cause, reason)
	} else {
		h.applyEffect(c, r, e)
	}

	if r.Count == 0 {
		d := h.device(c.Opening.Device)
		h.devices.chargeReceipt(h.Owner, &d.incarnations[d.find(c.Opening.Name)], c.Variable, cause != 0)
	}

	r.advance(c)
}

// answerOf returns the answer for the sequence of a change, initialized from the stored receipt. It stops the sequence if the
// incarnation's name was seen with a different device, or with a different start time in this push, or if the incarnation may
// have been forgotten. It adds a new incarnation to its device.
func (h *pendingPush) answerOf(c *Change) *pendingAnswer {
	a := h.answers[c.Sequence()]
	if a != nil {
		if a.first.Opening != c.Opening {
			a.Stop = CauseForked
		}
		return a
	}

	stored, found := h.receipt(c.Sequence())
	a = &pendingAnswer{Answered{Sequence: c.Sequence(), Receipt: stored.receipt, Before: stored.receipt.Count}, c}
	h.answers[c.Sequence()], h.order = a, append(h.order, a)
	d := h.device(c.Opening.Device)
	index := d.find(c.Opening.Name)
	switch {
	case found && stored.device != c.Opening.Device:
		a.Stop = CauseForked
		return a
	case index < 0 && c.Opening.Born <= d.horizon:
		a.Stop = CauseForgotten
		return a
	case index < 0:
		index, _ = slices.BinarySearchFunc(d.incarnations, c.Opening.Born, func(o incarnation, createdAt int64) int {
			return cmp.Compare(o.createdAt, createdAt)
		})
		d.incarnations = slices.Insert(d.incarnations, index, incarnation{name: c.Opening.Name, createdAt: c.Opening.Born})
	}

	o := &d.incarnations[index]
	o.touched, o.shared = h.devices.times.adjusted(h.Now), o.shared || h.Shared
	return a
}

// device returns this push's copy of a device.
func (h *pendingPush) device(id uint64) *device {
	if h.deviceCopies[id] == nil {
		h.deviceCopies[id] = h.devices.copyOf(deviceKey{h.Owner, id})
	}
	return h.deviceCopies[id]
}

// effect is the result of applying a change under the ledger's actor. If cause is set, the change is refused instead.
type effect struct {
	delta, writerState []byte
	dotMapping         Fold
	cause              Cause
	reason             string
}

// effectOf computes the effect of a change. writerState is what the ledger's actor has stored for the variable.
func (h *pendingPush) effectOf(c *Change, writerState []byte) effect {
	if h.variables.actorOf(c.Variable) != Actor { // a device expects its dots to become those of Actor
		return effect{cause: CauseInvalid, reason: "the variable is global, so a device can only read it. Write it through a grain"}
	}

	// Became is the callback that translates a run of observed device dots into the ledger's dots. The variable's type calls it
	// for each such run, and clamps timestamps to Latest. It reports in Found what the change does: the range of the ledger's dots
	// that it has used (First+1 to Last), and its edits of texts and lists.
	translation := &crdt.Naming{Latest: h.devices.times.nextMaxTimestamp(h.Now), Became: func(run crdt.Run, each func(crdt.Run)) error {
		return h.translateDots(c.Variable, run, each)
	}}
	delta, newWriterState, err := h.effectAs(c.Variable, writerState, bytes.Clone(c.Op), translation)
	found := translation.Found
	switch {
	case h.progress.haltOn(err): // apply then drops the answer
		return effect{cause: CauseLater}
	case errors.Is(err, ErrNameLost):
		return effect{cause: CauseTooOld, reason: err.Error()}
	case err != nil:
		return effect{cause: CauseInvalid, reason: err.Error()}
	case found.Online != "": // the change needs a connection to the silos: see crdt.Findings
		return effect{cause: CauseInvalid, reason: found.Online}
	case !found.OwnedBy(h.Owner, true) && !h.faults.anyWriter.On(): // true: signatures without an owner are allowed too
		return effect{cause: CauseInvalid, reason: crdt.ErrOtherWriter.Error()}
	case h.isOrphan(c.Variable, found.Sequences) && !h.faults.acceptOrphans.On():
		return effect{cause: CauseInvalid, reason: crdt.Orphaned}
	case found.Last-found.First != c.Last-c.After: // dots are mapped one to one
		return effect{cause: CauseInvalid, reason: "it has another number of dots than on its device"}
	}

	return effect{delta: delta, writerState: newWriterState, dotMapping: Fold{c.After, c.Last, found.First}}
}

// effectAs calls the appropriate function in Config for a change of a device.
func (s *pushes) effectAs(variable wire.ID, writerState, op []byte, n *crdt.Naming) (delta, newWriterState []byte, err error) {
	exact, err := s.variables.exactLattice(variable, op, Actor)
	if err != nil {
		return nil, nil, err
	}
	if exact != nil {
		return exact.EffectExactly(Actor, writerState, op, nil, n)
	}

	return s.config.EffectAs(variable, writerState, op, n)
}

// applyEffect applies a change that is not refused. Its delta is published at the end of the push.
func (h *pendingPush) applyEffect(c *Change, r *Receipt, e effect) {
	h.variables.putWriterState(c.Variable, e.writerState)
	r.addDotMapping(e.dotMapping)
	if len(e.delta) > 0 {
		if h.deltas[c.Variable] == nil {
			h.changed = append(h.changed, c.Variable)
		}
		h.deltas[c.Variable] = append(h.deltas[c.Variable], e.delta)
	}
}

// translateDots translates dots that a change has observed on its device into the ledger's dots. It skips dots whose actor is not
// an incarnation, such as those of an overlay (a device's in-memory layer over a variable, which is never pushed), because they
// are not part of any state in this cluster.
func (h *pendingPush) translateDots(variable wire.ID, run crdt.Run, each func(crdt.Run)) error {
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

// joinDeltas returns one joined delta for each changed variable.
func (h *pendingPush) joinDeltas() (deltas []Delta) {
	for _, v := range h.changed {
		all := h.deltas[v]
		if len(all) > 1 {
			joined := h.config.Object(v)
			for _, d := range all {
				_, _ = joined.Join(d) // cannot fail: the same type has just encoded the delta
			}
			all[0] = joined.State()
		}

		deltas = append(deltas, Delta{Pos: h.progress.pos, Variable: v, Bytes: all[0]})
	}

	return deltas
}
