package device

import (
	"errors"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps the bases of a peer from showing a part of a group. cut.go does the same for the silo.
//
// The sender puts all that its bases have got in one step into one batch, which ends with its Cut (endBatches). The receiver
// queues what comes in peer.arrivals. If the peer is at a later cut, the receiver moves there only if the batches cover all
// variables of grouped kinds that it holds. Otherwise the batches, and all that follows them, wait until the receiver has
// those groups from elsewhere.
//
// A first copy has the opposite danger: it may lack a group that the other bases show. Such a copy is rejected
// (asked.rejected), and the peer is asked again once the device has a base. In a Cut, Position is the sender's cut. Reach is
// the last group beyond it that friends have brought, which only some of the sender's bases have.

const (
	// unknownCut is the cut of a peer that knows of no groups. Its bases may have any part of any group.
	unknownCut = math.MaxUint64
	// maxArrivals bounds the bytes that wait of one peer. Each arrival counts arrivalCost besides.
	maxArrivals, arrivalCost = 256 << 20, 512
)

var errAhead = errors.New("too much of a peer waits for groups that this device lacks: it is to connect again")

const whyAhead = "a peer has later groups of changes, and not all variables that they may have changed here. Go online, or hold the same on both"

// arrivals is what a peer has sent, and the device has not taken yet.
type arrivals struct {
	waiting []arrival
	open    int // how many at its end are of a batch that has not ended
	bytes   int
	cut     Cut // of the last batch
}

// arrival is a share or a group.
type arrival struct {
	share *Share
	asked *asked // what the share answers or follows; nil if it has no base
	group *Grouped
	cut   uint64
	reach uint64
	bytes int
}

// endBatches makes one batch of what each peer is sent in this step, if that has a base.
func (ps *peerSet) endBatches() {
	if !PeersLinked || ps.meta.grouped == "" {
		return
	}

	for _, p := range ps.all {
		if !ps.out.batch(p.id) {
			continue
		}

		cut := &Cut{Position: ps.meta.cut, Grouped: ps.meta.grouped, Reach: ps.meta.reach}
		for _, id := range p.prefixes {
			if ps.hasServed(p, id) {
				cut.Ranges = append(cut.Ranges, prefixKey(id))
			}
		}

		ps.send(p, Message{Cut: cut})
	}
}

// hasServed says that the device has all variables under a prefix, and has sent p each one for which mustNameKey is true.
func (ps *peerSet) hasServed(p *peer, prefix wire.ID) bool {
	if !ps.ranges.includes(prefix) {
		return false
	}

	for id, v := range ps.vars.byID {
		if !v.asked || !Under(id, prefix) {
			continue
		}
		if w := p.wants[id]; !v.complete || (w == nil || !w.served) && ps.mustNameKey(p, v) {
			return false
		}
	}

	return true
}

// arrive appends a share or a group to the peer's arrivals. It is taken at once if it is in no batch and nothing waits
// before it.
func (pi *peerInput) arrive(p *peer, a arrival, inBatch bool) error {
	in := &p.arrivals
	a.cut = unknownCut
	in.waiting = append(in.waiting, a)
	in.bytes = in.bytes + a.bytes
	switch {
	case in.bytes+len(in.waiting)*arrivalCost > maxArrivals:
		return errAhead
	case inBatch || in.open > 0:
		in.open++
	case len(in.waiting) == 1:
		pi.takeArrivals(p)
	}

	return nil
}

// takeCut ends a batch.
func (pi *peerInput) takeCut(p *peer, cut *Cut) {
	in := &p.arrivals
	for ; in.open > 0; in.open-- {
		a := &in.waiting[len(in.waiting)-in.open]
		a.cut = cut.Position
		a.reach = cut.Reach
	}

	in.cut = *cut
	pi.out.wake()
	pi.bases.noteGrouped(cut.Grouped)
	pi.takeArrivals(p)
}

// retryArrivals looks again at what waits of all peers.
func (pi *peerInput) retryArrivals() {
	if !PeersLinked {
		return
	}

	for _, p := range pi.peers.all {
		pi.takeArrivals(p)
	}
}

// takeArrivals takes what a peer has sent, up to the first base that could show a part of a group. If the device can move to
// the peer's cut, it takes everything. A device whose silo serves it never moves to a peer's cut: it waits for the silo.
func (pi *peerInput) takeArrivals(p *peer) {
	in := &p.arrivals

	// The device moves if no batch is unfinished, no silo serves it, the peer is further, and the peer has sent all that the
	// device holds, with the statements of shared variables.
	moves := in.open == 0 && !pi.silo.serves() && pi.leads(p) && pi.covers(p) && (pi.friends == nil || pi.friends.peers.moveWith(p))
	for len(in.waiting) > in.open && (moves || !pi.ahead(p, in.waiting[0])) {
		a := in.waiting[0]
		in.waiting[0], in.waiting, in.bytes = arrival{}, in.waiting[1:], in.bytes-a.bytes
		if a.group != nil {
			pi.takeGroup(p, a.group, a.bytes)
			continue
		}

		v := pi.vars.get(a.share.Variable)
		// Reject a first copy of a grouped kind that may lack a group.
		if a.based(p) && pi.meta.grouped.Has(v.id) && !v.complete &&
			!(pi.recentEnough(p, a, moves) && pi.groups.mayTakeFirstCopy(v)) && !pi.config.faults.oldCopies.On() {
			a.asked.rejected = true
		}

		v.inbox = append(v.inbox, peerShare{a.share, p, a.based(p)})
		if !pi.peers.siloWillAnswer(v) || len(v.log) == 0 || !v.complete { // otherwise the silo is about to answer for it
			pi.exchangeWithPeers(v)
		}

		pi.vars.forgetIfUnused(v)
	}

	if !moves {
		return
	}

	for _, v := range pi.vars.matching(func(v *variable) bool { return len(v.inbox) > 0 || !v.complete }) {
		pi.exchangeWithPeers(v)
		if !v.complete {
			pi.fetcher.refresh(v.id) // what the silo has sent may be of an earlier cut
		}
	}

	pi.cuts.noteReach(in.cut.Reach)
	pi.bases.moveTo(max(pi.meta.cut, in.cut.Position))
}

// leads says that something of a peer waits, and that the peer has groups which the device lacks.
func (pi *peerInput) leads(p *peer) bool {
	in := &p.arrivals
	for _, a := range in.waiting {
		if in.cut.Position > pi.meta.cut || a.reach > pi.meta.cut && pi.ahead(p, a) {
			return true
		}
	}

	return false
}

// recentEnough says that a, as the first copy of its variable, lacks no group that the other bases have. moves says that the
// device is moving to the peer's cut.
func (pi *peerInput) recentEnough(p *peer, a arrival, moves bool) bool {
	v, least := pi.vars.byID[a.share.Variable], pi.cuts.lastGroup()
	if pi.cuts.includes(v) { // friends have brought no group with it
		least = pi.meta.cut
	}

	if moves {
		return pi.cuts.includes(v) || p.arrivals.cut.Position >= least
	}

	return a.cut != unknownCut && (a.cut >= least || v.staysEmpty(a.share))
}

// staysEmpty says that a key of a range was empty at the cut of the bases, and that a peer's earlier copy of it is empty too.
func (v *variable) staysEmpty(s *Share) bool {
	if !v.newKey || v.complete {
		return false
	}

	state := v.empty()
	for _, delta := range s.Deltas {
		_, _ = state.Join(delta) // taking it reports what cannot be read
	}

	return vacant(state)
}

// based says that joining the deltas of a gives the device's base all that the peer's base had. That is so if a answers or
// follows the latest request for the variable, and that request's copy was not rejected.
func (a arrival) based(p *peer) bool {
	return a.asked != nil && a.asked == p.asked[a.share.Variable] && !a.asked.rejected
}

// ahead says whether an arrival may have a part of a group that the device lacks.
func (pi *peerInput) ahead(p *peer, a arrival) bool {
	if pi.friends != nil && pi.friends.peers.awaitsStatement(p, a) {
		return true
	}
	if max(a.cut, a.reach) <= pi.meta.cut || !a.based(p) || !pi.meta.grouped.Has(a.share.Variable) {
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

// covers says whether a peer has sent all that the device holds of grouped kinds: the keys of each listed range, and a base
// of each variable that takes part in the cut. An empty key of such a range needs no base.
func (pi *peerInput) covers(p *peer) bool {
	if pi.config.faults.narrowPeers.On() {
		return true
	}

	for _, held := range pi.ranges.all {
		if held.confirmed != 0 && pi.meta.grouped.Has(held.id) && !slices.Contains(p.arrivals.cut.Ranges, prefixKey(held.id)) {
			return false
		}
	}

	for id, v := range pi.vars.byID {
		if !pi.meta.grouped.Has(id) || !pi.cuts.includes(v) {
			continue
		}

		switch a := p.asked[id]; {
		case p.ignored[id], a != nil && a.rejected:
			return false
		case a != nil && a.served:
			if !v.complete && !pi.groups.mayTakeFirstCopy(v) {
				return false
			}
		case !pi.ranges.includes(id) || !vacant(v.baseState()): // or it is empty on both
			return false
		}
	}

	return true
}

// anyAhead says that some peer's arrivals wait for groups that the device lacks.
func (pi *peerInput) anyAhead() bool {
	return PeersLinked && slices.ContainsFunc(pi.peers.all, func(p *peer) bool { return len(p.arrivals.waiting) > p.arrivals.open })
}
