package device

import (
	"errors"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps the bases from a peer from showing part of a group. base_cut.go does the same for the silo.
//
// The sender puts everything that its bases have received in one step into one batch, which ends with its Cut (endBatches). The
// receiver queues each incoming update, which is a Share or a group, in peer.updateQueue. If the peer is at a later cut, the
// receiver advances to that cut only if the batches cover all variables of grouped kinds that it holds. Otherwise the batches,
// and everything after them, wait until the receiver has those groups from elsewhere.
//
// A first copy has the opposite risk: it may lack a group that the other bases show. Such a copy is rejected
// (peerRequest.rejected), and the peer is asked again once the device has a base. In a Cut, Position is the sender's cut. Reach
// is the last group beyond that cut which the sender has received from friends, and which only some of its bases contain.
//
// See doc.go for the terms that this file uses.

const (
	// unknownCut is the cut of a peer that does not support groups. Its bases may contain any part of any group.
	unknownCut = math.MaxUint64
	// maxQueuedBytes limits the bytes that are queued for one peer. Each update is charged updateCost in addition to its size.
	maxQueuedBytes, updateCost = 256 << 20, 512
)

var errUpdateQueueFull = errors.New("too much data from a peer waits for groups that this device lacks: the peer must reconnect")

const reasonPeerAhead = "a peer has later groups of changes, and not all variables that they may have changed here. Go online, or hold the same on both"

// updateQueue is the queue of data that a peer has sent and the device has not applied yet.
type updateQueue struct {
	waiting    []peerUpdate
	unfinished int // how many updates at the end of waiting belong to an unfinished batch
	bytes      int
	cut        Cut // the Cut of the last batch
}

// peerUpdate is a Share (data of one variable) or a group of changes that a peer has sent, and that the device has not applied yet.
// cut and lastFriendGroup come from Position and Reach of the Cut that ended its batch.
type peerUpdate struct {
	share           *Share
	requested       *peerRequest // the request that the share answers or follows; nil if the share has no base
	group           *Grouped
	cut             uint64
	lastFriendGroup uint64
	bytes           int
}

// endBatches turns the messages to each peer in this step into one batch, if they include a base.
func (ps *peerSet) endBatches() {
	if !PeersLinked || ps.meta.grouped == "" {
		return
	}

	for _, p := range ps.all {
		if !ps.out.batch(p.id) {
			continue
		}

		cut := &Cut{Position: ps.meta.cut, Grouped: ps.meta.grouped, Reach: ps.meta.lastFriendGroup}
		for _, id := range p.prefixes {
			if ps.hasServed(p, id) {
				cut.Ranges = append(cut.Ranges, prefixKey(id))
			}
		}

		ps.send(p, Message{Cut: cut})
	}
}

// hasServed reports whether the device has all variables under a prefix, and has sent p each one for which mustAnnounceKey is
// true.
func (ps *peerSet) hasServed(p *peer, prefix wire.ID) bool {
	if !ps.ranges.includes(prefix) {
		return false
	}

	for id, v := range ps.vars.byID {
		if !v.requested || !Under(id, prefix) {
			continue
		}
		if w := p.wants[id]; !v.complete || (w == nil || !w.served) && ps.mustAnnounceKey(p, v) {
			return false
		}
	}

	return true
}

// enqueueUpdate appends a share or a group to the peer's update queue. The update is applied at once if it is not in a batch and
// nothing is queued before it.
func (pi *peerInput) enqueueUpdate(p *peer, a peerUpdate, inBatch bool) error {
	in := &p.updateQueue
	a.cut = unknownCut
	in.waiting = append(in.waiting, a)
	in.bytes = in.bytes + a.bytes
	switch {
	case in.bytes+len(in.waiting)*updateCost > maxQueuedBytes:
		return errUpdateQueueFull
	case inBatch || in.unfinished > 0:
		in.unfinished++
	case len(in.waiting) == 1:
		pi.applyUpdates(p)
	}

	return nil
}

// handleCut ends a batch.
func (pi *peerInput) handleCut(p *peer, cut *Cut) {
	in := &p.updateQueue
	for ; in.unfinished > 0; in.unfinished-- {
		a := &in.waiting[len(in.waiting)-in.unfinished]
		a.cut = cut.Position
		a.lastFriendGroup = cut.Reach
	}

	in.cut = *cut
	pi.out.wake()
	pi.bases.noteGrouped(cut.Grouped)
	pi.applyUpdates(p)
}

// retryUpdates applies the data that is queued for any peer, as far as it no longer has to wait. It is called on each tick, and
// after other events that may end such a wait.
func (pi *peerInput) retryUpdates() {
	if !PeersLinked {
		return
	}

	for _, p := range pi.peers.all {
		pi.applyUpdates(p)
	}
}

// applyUpdates applies what a peer has sent, up to the first base that could show part of a group. If the device can advance to
// the peer's cut, it applies everything. A device that is being served by its silo never advances to a peer's cut, but waits for
// the silo.
func (pi *peerInput) applyUpdates(p *peer) {
	in := &p.updateQueue

	// The device advances if no batch is unfinished, no silo serves it, the peer is further ahead, and the peer has sent
	// everything that the device holds, including the statements of shared variables.
	advancing := in.unfinished == 0 && !pi.silo.serves() && pi.isFurther(p) && pi.covers(p) && (pi.friends == nil || pi.friends.peers.advanceWithPeer(p))
	for len(in.waiting) > in.unfinished && (advancing || !pi.mayHaveLaterGroup(p, in.waiting[0])) {
		a := in.waiting[0]
		in.waiting[0], in.waiting, in.bytes = peerUpdate{}, in.waiting[1:], in.bytes-a.bytes
		if a.group != nil {
			pi.applyGroup(p, a.group, a.bytes)
			continue
		}

		v := pi.vars.get(a.share.Variable)
		// Reject a first copy of a grouped kind that may lack a group.
		if a.containsBase(p) && pi.meta.grouped.Has(v.id) && !v.complete &&
			!(pi.recentEnough(p, a, advancing) && pi.groups.mayAcceptFirstCopy(v)) && !pi.config.faults.oldCopies.On() {
			a.requested.rejected = true
		}

		v.inbox = append(v.inbox, peerShare{a.share, p, a.containsBase(p)})
		if !pi.peers.siloWillAnswer(v) || len(v.log) == 0 || !v.complete { // otherwise the silo is about to answer for it
			pi.exchangeWithPeers(v)
		}

		pi.vars.forgetIfUnused(v)
	}

	if !advancing {
		return
	}

	for _, v := range pi.vars.matching(func(v *variable) bool { return len(v.inbox) > 0 || !v.complete }) {
		pi.exchangeWithPeers(v)
		if !v.complete {
			pi.fetcher.refresh(v.id) // what the silo has sent may belong to an earlier cut
		}
	}

	pi.cuts.noteFriendGroup(in.cut.Reach)
	pi.bases.advanceTo(max(pi.meta.cut, in.cut.Position))
}

// isFurther reports whether a peer has queued updates, and has groups that the device lacks.
func (pi *peerInput) isFurther(p *peer) bool {
	in := &p.updateQueue
	for _, a := range in.waiting {
		if in.cut.Position > pi.meta.cut || a.lastFriendGroup > pi.meta.cut && pi.mayHaveLaterGroup(p, a) {
			return true
		}
	}

	return false
}

// recentEnough reports whether a, as the first copy of its variable, contains every group that the other bases contain. advancing
// means that the device is advancing to the peer's cut.
func (pi *peerInput) recentEnough(p *peer, a peerUpdate, advancing bool) bool {
	v, minCut := pi.vars.byID[a.share.Variable], pi.cuts.lastGroup()
	if pi.cuts.includes(v) { // no group from friends has changed v
		minCut = pi.meta.cut
	}

	if advancing {
		return pi.cuts.includes(v) || p.updateQueue.cut.Position >= minCut
	}

	return a.cut != unknownCut && (a.cut >= minCut || v.staysEmpty(a.share))
}

// staysEmpty reports whether a key of a range was empty at the cut of the bases, and a peer's earlier copy of it is empty too.
func (v *variable) staysEmpty(s *Share) bool {
	if !v.newKey || v.complete {
		return false
	}

	state := v.empty()
	for _, delta := range s.Deltas {
		_, _ = state.Join(delta) // a decoding error is reported when the share is applied
	}

	return equalsNewState(state)
}

// containsBase reports whether joining the deltas of a gives the device's base everything that the peer's base had. That is the
// case if a answers or follows the latest request for the variable, and the copy for that request was not rejected.
func (a peerUpdate) containsBase(p *peer) bool {
	return a.requested != nil && a.requested == p.requested[a.share.Variable] && !a.requested.rejected
}

// mayHaveLaterGroup reports whether an update may contain part of a group that the device lacks.
func (pi *peerInput) mayHaveLaterGroup(p *peer, a peerUpdate) bool {
	if pi.friends != nil && pi.friends.peers.awaitsStatement(p, a) {
		return true
	}
	if max(a.cut, a.lastFriendGroup) <= pi.meta.cut || !a.containsBase(p) || !pi.meta.grouped.Has(a.share.Variable) {
		return false
	}

	v := pi.vars.byID[a.share.Variable]
	if !v.complete && a.cut == unknownCut { // it will be rejected
		return false
	}

	for _, delta := range a.share.Deltas {
		if len(delta) > 0 && !v.baseState().Covers(delta) {
			return true
		}
	}

	return false
}

// covers reports whether a peer has sent data for everything of a grouped kind that the device holds: the keys of each listed
// range, and a base of each variable that takes part in the cut. An empty key of such a range needs no base.
func (pi *peerInput) covers(p *peer) bool {
	if pi.config.faults.narrowPeers.On() {
		return true
	}

	for _, heldPrefix := range pi.ranges.all {
		if heldPrefix.confirmed != 0 && pi.meta.grouped.Has(heldPrefix.id) && !slices.Contains(p.updateQueue.cut.Ranges, prefixKey(heldPrefix.id)) {
			return false
		}
	}

	for id, v := range pi.vars.byID {
		if !pi.meta.grouped.Has(id) || !pi.cuts.includes(v) {
			continue
		}

		switch a := p.requested[id]; {
		case p.ignored[id], a != nil && a.rejected:
			return false
		case a != nil && a.served:
			if !v.complete && !pi.groups.mayAcceptFirstCopy(v) {
				return false
			}
		case !pi.ranges.includes(id) || !equalsNewState(v.baseState()): // otherwise it is empty on both sides
			return false
		}
	}

	return true
}

// anyAhead reports whether some peer's queued updates are waiting for groups that the device lacks.
func (pi *peerInput) anyAhead() bool {
	return PeersLinked && slices.ContainsFunc(pi.peers.all, func(p *peer) bool { return len(p.updateQueue.waiting) > p.updateQueue.unfinished })
}
