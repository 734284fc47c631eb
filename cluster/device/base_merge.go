package device

import (
	"cmp"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// See doc.go for the terms that this file uses.

// bases advances the bases of the variables, and removes from the logs the changes that the bases then contain.
//
// A delta from the silo may contain a change that is still in a log, and that change would then be shown twice. So deltas are
// staged first. mergeStaged joins the staged deltas of a variable into its base, as soon as the device knows which changes they
// contain.
type bases struct {
	*env
	openings     *openings
	logs         *changeLogs
	refused      *refusals
	acked        *acknowledged
	fetcher      *fetcher
	cuts         *cuts
	visibleState *visibleState
	leftovers    *leftoverList
	peers        *peerSet

	// readInbox is peerInput.readInbox. It processes what peers sent for a variable while its staged deltas could not be merged.
	// It is nil unless PeersLinked is true.
	readInbox func(*variable)
}

// maxStaged is how many deltas are staged before they are joined into one.
const maxStaged = 256

// stage keeps a delta from the silo until it may be shown. While the first copy of a variable is still arriving, the device shows
// nothing of the variable. In that case the delta is joined into the base at once, so that an interrupted transfer can resume.
func (b *bases) stage(v *variable, delta []byte) {
	if !v.complete && !v.fetchEnded {
		b.join(v, delta)
		v.invalidate()
		return
	}

	v.staged = v.compactDeltas(append(v.staged, delta))
}

// compactDeltas joins staged deltas into one if there are more than maxStaged and no fetch is in flight.
func (v *variable) compactDeltas(deltas [][]byte) [][]byte {
	if len(deltas) <= maxStaged || v.fetch != 0 {
		return deltas
	}

	joined, err := v.joinDeltas(deltas)
	v.decodeErr = cmp.Or(err, v.decodeErr)
	return [][]byte{joined}
}

// hasUnmerged reports whether the silo has sent data for v that the device does not show yet: staged deltas, or part of a first
// copy.
func (v *variable) hasUnmerged() bool {
	return len(v.early)+len(v.staged) > 0 || !v.complete && !isEmpty(v)
}

// mergeStaged joins the staged deltas into the base, and removes from the log the changes that the ledger has answered. It does
// nothing while the staged deltas may contain an unanswered change, while a shared variable waits for its statement, or while the
// deltas may contain part of a group (base_cut.go). It is called after each event that may end such a wait.
func (b *bases) mergeStaged(v *variable) {
	defer b.vars.forgetIfUnused(v)

	// Wait while a fetch is due or in flight, while the first copy is missing, and while a change is in doubt (variable.inDoubt).
	if v.requested && !b.config.faults.noStaging.On() && (v.stale || v.fetch != 0 || !v.complete && !v.fetchEnded || v.inDoubt(true)) {
		return
	}
	if b.friends.blocksBase(v) || b.cuts.holdsBack(v) {
		return
	}

	v.early = append(v.early, v.staged...)
	v.staged = nil
	b.mergeEarly(v)

	if PeersLinked {
		b.readInbox(v)
	}
}

// tryMergeEarly merges only variable.early, although later changes in the log have no answer yet. It lets a base advance in the
// middle of a long log.
//
// The pusher calls it after a push in which the ledger processed a change of this store for the first time. Copies of the store
// and peers push the changes of a store in order. So at that moment the ledger had none of the later changes, and the deltas that
// the silo had sent before cannot contain them. early contains exactly those deltas and the deltas in the answer, and
// earlyComplete means that none is missing. This argument does not hold for changes from peers, so none of those may be in doubt.
func (b *bases) tryMergeEarly(v *variable) {
	if !v.earlyComplete || !b.silo.isSubscribed(v) || v.inDoubt(false) || b.friends.blocksBase(v) || b.cuts.holdsBack(v) {
		return
	}

	if b.config.faults.lateDeltas.On() {
		v.early = append(v.early, v.staged...)
		v.staged = nil
	}

	b.mergeEarly(v)
}

// mergeEarly merges the deltas in variable.early into the base.
func (b *bases) mergeEarly(v *variable) {
	deltas := v.early
	receipts := v.answered
	complete := v.fetchEnded
	v.early = nil
	v.answered = nil
	v.fetchEnded = false
	v.earlyComplete = false
	b.vars.deleteChunks(v)
	b.absorb(v, nil, deltas, receipts, complete, func(e *entry) bool { return e.done })
	b.fetcher.compare(v)

	if complete {
		b.leftovers.discardEqual(v)
	}
}

// absorb joins deltas and their receipts into the base. It removes from the log each entry for which contained returns true, and
// each entry of a forked sequence. All of that goes into one write to the store. It then updates the visible state and notifies the
// peers.
//
// complete means that the base is complete afterwards. from is the peer that sent the deltas, or nil.
func (b *bases) absorb(v *variable, from *peer, deltas [][]byte, receipts []Receipt, complete bool, contained func(*entry) bool) {
	var novelty []byte

	// newReceipts are the receipts that are sent to peers. For a variable that is not held, the device keeps neither base nor
	// receipts, and only forwards the receipts.
	newReceipts := receipts
	if v.requested {
		novelty = b.join(v, deltas...)
		newReceipts = nil
		for _, r := range receipts {
			if mergeReceipt(&v.receipts, r) {
				newReceipts = append(newReceipts, *findReceipt(v.receipts, r.Opening))
			}
		}
	}

	var removed []*entry
	v.log = slices.DeleteFunc(v.log, func(e *entry) bool {
		if !e.done && b.openings.forked[e.Sequence()] {
			e.Refusal = commit.CauseForked
		} else if !contained(e) {
			return false
		}

		removed = append(removed, e)
		b.logs.remove(v, e)
		if b.friends != nil {
			b.friends.removals.onRemovedFromLog(v, e)
		}

		b.refused.refuse(e, "")
		return true
	})

	if v.requested {
		receipts = v.receipts
	}

	b.acked.keep(v, removed, receipts)
	if !slices.ContainsFunc(v.log, func(e *entry) bool { return e.own }) { // a change of this store may need any of the receipts
		v.receipts = v.receipts[max(0, len(v.receipts)-maxReceipts):]
	}

	completed := complete && v.requested && !v.complete
	if len(novelty)+len(newReceipts)+len(removed) == 0 && !completed {
		return
	}

	v.complete = v.complete || completed
	if completed || v.requested && len(newReceipts) > 0 {
		b.vars.storeMetadata(v)
	}

	if v.complete {
		b.visibleState.advance(v, novelty, removed, len(newReceipts) > 0)
	} else {
		v.invalidate()
	}

	b.out.changed(v)
	b.peers.shareBase(v, from, novelty, newReceipts, removed)
}

// join joins deltas into the base, and stores and returns the novelty.
func (b *bases) join(v *variable, deltas ...[]byte) []byte {
	joined, err := v.joinDeltas(deltas)
	var novelty []byte
	if len(joined) > 0 {
		novelty, err = v.baseState().Join(joined)
	}

	if err != nil {
		v.decodeErr = err
		b.out.changed(v)
	}

	if len(novelty) > 0 {
		b.vars.storeBase(v, novelty)
		if b.friends != nil {
			b.friends.bases.onBaseAdvanced(v, joined)
		}
	}

	return novelty
}

// drop discards everything that silos and peers have sent for a variable.
func (b *bases) drop(v *variable) {
	if b.friends != nil {
		b.friends.bases.baseDropped(v)
	}

	b.vars.deleteBase(v)
	b.vars.dropChunks(v)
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
	v.fetchEnded = false
	v.earlyComplete = false
	v.confirmed = 0

	for i := range v.inbox {
		v.inbox[i].hasBase = false
	}

	b.peers.baseDropped(v.id)
	v.invalidate()
}

// followCut advances all bases to the silo's cut, if that is possible.
func (b *bases) followCut() {
	if b.cuts.canFollow() {
		b.advanceTo(b.cuts.siloCut)
	}
}

// advanceTo records that the bases are at a later cut when this step ends, and merges the staged deltas that were waiting for that cut.
func (b *bases) advanceTo(cut uint64) {
	b.cuts.noteBases(cut)
	if b.friends != nil {
		b.friends.bases.onCutAdvanced()
	}

	for _, v := range b.vars.matching((*variable).hasUnmerged) {
		b.mergeStaged(v)
	}
}

// noteGrouped records the grouped kinds that a silo or a peer has reported.
func (b *bases) noteGrouped(kinds Kinds) {
	if b.cuts.noteGrouped(kinds) {
		b.peers.announceKeys() // mustAnnounceKey is true for more keys now
	}
}
