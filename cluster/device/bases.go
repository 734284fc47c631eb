package device

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// bases moves the bases of the variables forward, and takes the changes that they then contain out of the logs.
//
// What the silo sends may contain a change that is still in a log, which would then show twice. So it is staged first. To settle a
// variable is to join the staged deltas into its base, as soon as the device knows which changes they contain.
type bases struct {
	*env
	openings  *openings
	logs      *changeLogs
	refused   *refusals
	kept      *acknowledged
	fetcher   *fetcher
	cuts      *cuts
	display   *display
	leftovers *leftoverList
	peers     *peerSet

	// readInbox takes what peers have sent of a variable while it could not settle. It is nil unless PeersLinked.
	readInbox func(*variable)
}

// maxStaged is how many deltas are staged before they are joined into one.
const maxStaged = 256

// stage keeps a delta of the silo until it may be shown. While the first copy of a variable is still arriving, the device
// shows nothing of it. The delta then joins the base at once, so that a transfer which is cut off can continue.
func (b *bases) stage(v *variable, delta []byte) {
	if !v.complete && !v.arrived {
		b.join(v, delta)
		v.rebuild()
		return
	}

	v.staged = v.compactDeltas(append(v.staged, delta))
}

// compactDeltas joins staged deltas into one, if they are many.
func (v *variable) compactDeltas(deltas [][]byte) [][]byte {
	if len(deltas) <= maxStaged || v.fetch != 0 {
		return deltas
	}

	sum, err := v.sum(deltas)
	v.broken = cmp.Or(err, v.broken)
	return [][]byte{sum}
}

// unsettled says that the silo has sent something of v that the device does not show yet: staged deltas, or a part of a
// first copy.
func (v *variable) unsettled() bool {
	return len(v.early)+len(v.staged) > 0 || !v.complete && !isEmpty(v)
}

// settle moves what the silo has sent into the base, and takes the changes out of the log that the ledger has answered. It
// does nothing while the staged deltas may contain a change that has no answer, while a shared variable waits for its
// statement, or while the deltas may have a part of a group (cut.go). Callers call it after each event that may end such a
// wait.
func (b *bases) settle(v *variable) {
	defer b.vars.forgetIfUnused(v)

	// Wait while a fetch is due or under way, while the first copy is missing, and while an exposed change has no answer.
	if v.asked && !b.config.faults.noStaging.On() && (v.stale || v.fetch != 0 || !v.complete && !v.arrived || v.inDoubt(true)) {
		return
	}
	if b.friends.holdsBase(v) || b.cuts.holdsBack(v) {
		return
	}

	v.early = append(v.early, v.staged...)
	v.staged = nil
	b.settleEarly(v)

	if PeersLinked {
		b.readInbox(v)
	}
}

// settlePart settles only variable.early, although later changes of the log have no answer yet. It lets a base move in the
// middle of a long log.
//
// handIns calls it after a hand-in in which the ledger has counted a change of this store for the first time. Copies of the
// store and peers hand in the changes of a store in order. So at that moment the ledger had none of the later changes, and
// the deltas that the silo had sent before cannot contain them. early has just those deltas and the ones in the answer, and
// earlyComplete says that none is missing. The argument does not hold for the changes of peers, so none of those may be in
// doubt.
func (b *bases) settlePart(v *variable) {
	if !v.earlyComplete || !b.silo.follows(v) || v.inDoubt(false) || b.friends.holdsBase(v) || b.cuts.holdsBack(v) {
		return
	}

	if b.config.faults.lateDeltas.On() {
		v.early = append(v.early, v.staged...)
		v.staged = nil
	}

	b.settleEarly(v)
}

// settleEarly settles the deltas in variable.early.
func (b *bases) settleEarly(v *variable) {
	deltas := v.early
	receipts := v.answered
	whole := v.arrived
	v.early = nil
	v.answered = nil
	v.arrived = false
	v.earlyComplete = false
	b.vars.deletePieces(v)
	b.absorb(v, nil, deltas, receipts, whole, func(e *entry) bool { return e.done })
	b.fetcher.compare(v)

	if whole {
		b.leftovers.discardEqual(v)
	}
}

// absorb joins deltas and their receipts into the base. It removes each entry from the log for which contained says true,
// and each entry of a forked sequence. All of that goes into one write of the store. It then updates the display and tells
// the peers.
//
// whole says that the base is complete afterwards. from is the peer that has sent the deltas, or nil.
func (b *bases) absorb(v *variable, from *peer, deltas [][]byte, receipts []Receipt, whole bool, contained func(*entry) bool) {
	var novelty []byte

	// news is the receipts that peers are told. Of a variable that is not held, the device keeps neither base nor receipts,
	// and only passes them on.
	news := receipts
	if v.asked {
		novelty = b.join(v, deltas...)
		news = nil
		for _, r := range receipts {
			if merge(&v.receipts, r) {
				news = append(news, *find(v.receipts, r.Opening))
			}
		}
	}

	var taken []*entry
	v.log = slices.DeleteFunc(v.log, func(e *entry) bool {
		if !e.done && b.openings.forked[e.Sequence()] {
			e.Refusal = commit.CauseForked
		} else if !contained(e) {
			return false
		}

		taken = append(taken, e)
		b.logs.remove(v, e)
		if b.friends != nil {
			b.friends.removals.unlogged(v, e)
		}

		b.refused.refuse(e, "")
		return true
	})

	if v.asked {
		receipts = v.receipts
	}

	b.kept.keep(v, taken, receipts)
	if !slices.ContainsFunc(v.log, func(e *entry) bool { return e.own }) { // an own change may need any receipt
		v.receipts = v.receipts[max(0, len(v.receipts)-maxReceipts):]
	}

	completed := whole && v.asked && !v.complete
	if len(novelty)+len(news)+len(taken) == 0 && !completed {
		return
	}

	v.complete = v.complete || completed
	if completed || v.asked && len(news) > 0 {
		b.vars.storeHeader(v)
	}

	if v.complete {
		b.display.advance(v, novelty, taken, len(news) > 0)
	} else {
		v.rebuild()
	}

	b.out.changed(v)
	b.peers.shareBase(v, from, novelty, news, taken)
}

// join joins deltas into the base, stores what was new, and returns that.
func (b *bases) join(v *variable, deltas ...[]byte) []byte {
	sum, err := v.sum(deltas)
	var novelty []byte
	if len(sum) > 0 {
		novelty, err = v.baseState().Join(sum)
	}

	if err != nil {
		v.broken = err
		b.out.changed(v)
	}

	if len(novelty) > 0 {
		b.vars.storeBase(v, novelty)
		if b.friends != nil {
			b.friends.bases.baseMoved(v, sum)
		}
	}

	return novelty
}

// drop forgets all that silos and peers have said of a variable.
func (b *bases) drop(v *variable) {
	if b.friends != nil {
		b.friends.bases.baseDropped(v)
	}

	b.vars.deleteBase(v)
	b.vars.dropPieces(v)
	v.base = nil
	v.receipts = nil
	v.overlay = nil
	v.answered = nil

	if v.complete {
		b.out.changed(v)
	}

	v.complete = false
	v.created = false
	v.newKey = false
	v.arrived = false
	v.earlyComplete = false
	v.confirmed = 0

	for i := range v.inbox {
		v.inbox[i].based = false
	}

	b.peers.baseDropped(v.id)
	v.rebuild()
}

// followCut moves all bases to the silo's cut, if they can.
func (b *bases) followCut() {
	if b.cuts.canFollow() {
		b.moveTo(b.cuts.ofSilo)
	}
}

// moveTo notes that the bases are at a later cut when this step ends, and settles what has waited for that.
func (b *bases) moveTo(cut uint64) {
	b.cuts.noteBases(cut)
	if b.friends != nil {
		b.friends.bases.moved()
	}

	for _, v := range b.vars.matching((*variable).unsettled) {
		b.settle(v)
	}
}

// noteGrouped takes the kinds that groups change, as a silo or a peer has named them.
func (b *bases) noteGrouped(kinds Kinds) {
	if b.cuts.noteGrouped(kinds) {
		b.peers.tellKeys() // mustNameKey is true for more keys now
	}
}
