package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Among three or more peers, this file keeps a change from crossing every link. Changes are broadcast along one tree per opening;
// see package tree. A link of the tree is eager: it forwards a change at once. A device that gets a change twice prunes one link
// from the tree.
//
// A log must stay in causal order, so the sender on a pruned link cannot just leave a change out. It holds the change back, which
// means that it delays the change until the receiver announces by a Count that it has the change from elsewhere. If no Count
// comes within holdBackTicks, the sender grafts the link (makes it part of the tree again), and sends the change.
//
// A change is urgent for a peer if it must not be delayed: it was made on this device or loaded from its store, or the link is
// eager in the change's tree.
//
// See doc.go for the terms that this file uses.

const (
	// holdBackTicks is how long a change is held back on a pruned link. The receiver sends its Count within one tick.
	holdBackTicks = 3
	// maxRoots is the minimum number of openings whose trees are kept.
	maxRoots = 256
)

// treeState is the per-peer state of the broadcast trees.
type treeState struct {
	opening crdt.Actor          // the peer's opening; 0 if its build does not support trees, or if it has left
	pruned  map[crdt.Actor]bool // openings whose changes it was asked to hold back
	prunes  []crdt.Actor        // yet to be sent
	counts  []Count             // yet to be sent

	waiting     []wire.ID          // variables with changes that are held back from the peer
	checkedUpTo map[wire.ID]uint64 // for each of them, the ordinal up to which no change is urgent
}

// urgent reports whether e, which p lacks, must be sent now, together with all earlier changes of its log that p lacks. It
// grafts the link if e has been held back for too long.
func (ps *peerSet) urgent(p *peer, e *entry) bool {
	if e.holdBackUntil == 0 { // e was made here or loaded; only changes from peers are held back
		return true
	}

	t := ps.trees.Of(e.Opening.Name)
	if ps.clock.ticks >= e.holdBackUntil && !t.Eager(p.id) {
		t.Graft(p.id)
	}

	return t.Eager(p.id)
}

// entriesToOffer returns the part of a log that is offered to a peer now. That part begins after the last offer. It ends after
// the last urgent change that the peer lacks, plus any directly following changes that the peer already has. The rest waits for a
// Count or a Tick.
func (ps *peerSet) entriesToOffer(p *peer, v *variable) []*entry {
	first := v.indexAfter(p.offeredUpTo[v.id])
	checkedUpTo, waits := p.checkedUpTo[v.id]
	end := first
	for i := max(first, v.indexAfter(checkedUpTo)); i < len(v.log); i++ {
		if e := v.log[i]; p.lacks(e) && ps.urgent(p, e) {
			end = i + 1
		}
	}

	for end < len(v.log) && !p.lacks(v.log[end]) {
		end++
	}

	if end < len(v.log) {
		p.checkedUpTo[v.id] = v.log[len(v.log)-1].ordinal
		if !waits {
			p.waiting = append(p.waiting, v.id)
		}
	}

	if end > first {
		p.offeredUpTo[v.id] = v.log[end-1].ordinal
	}

	if ps.config.faults.overtaking.On() {
		return slices.DeleteFunc(slices.Clone(v.log[first:end]), func(e *entry) bool { return !ps.urgent(p, e) })
	}

	return v.log[first:end]
}

func (p *peer) lacks(e *entry) bool { return e.Number > p.known[e.Sequence()] }

// arrived records a change that a peer has sent. root is the opening of the change, and identifies its tree. A duplicate prunes
// the link, unless the peer is the author or the parent, which is the first peer that delivered a new change of that opening.
func (ps *peerSet) arrived(p *peer, root crdt.Actor, duplicate bool) {
	switch t := ps.trees.Of(root); {
	case p.opening == 0: // the peer does not support trees, or has left
	case p.opening == root:
		t.Adopt(p.id)
	case t.Arrived(p.id, duplicate) && len(p.prunes) < MaxWants && !slices.Contains(p.prunes, root):
		p.pruned[root], p.prunes = true, append(p.prunes, root)
	}
}

// announce queues a Count of e for each peer that was asked to hold back the changes of e's opening. maintainTrees sends it.
func (ps *peerSet) announce(from *peer, e *entry) {
	for _, p := range ps.all {
		if p == from || !p.pruned[e.Opening.Name] {
			continue
		}

		if n := len(p.counts); n > 0 && p.counts[n-1].Sequence == e.Sequence() {
			p.counts = p.counts[:n-1]
		}

		p.counts = append(p.counts, Count{e.Sequence(), e.Number})
	}
}

// maintainTrees is the part of a Tick that concerns peers.
func (ps *peerSet) maintainTrees() {
	if !PeersLinked {
		return
	}

	for _, p := range ps.all {
		if len(p.prunes) > 0 {
			ps.send(p, Message{Prunes: p.prunes})
		}

		ps.sendCounts(p, p.counts)
		p.prunes, p.counts = nil, nil
		ps.offerWaiting(p)
	}
}

func (ps *peerSet) sendCounts(p *peer, counts []Count) {
	for part := range slices.Chunk(counts, MaxWants) {
		ps.send(p, Message{Counts: part})
	}
}

// offerWaiting tries again to offer the changes that are held back from a peer.
func (ps *peerSet) offerWaiting(p *peer) {
	waiting := p.waiting
	p.waiting = nil
	clear(p.checkedUpTo)

	for _, id := range waiting {
		if v := ps.vars.byID[id]; v != nil {
			ps.offer(p, v)
		}
	}
}

// graftAll asks all peers to stop holding changes back, because a peer that may have been a parent in some tree has left. They
// would graft their links by themselves after some ticks, but hidden browser tabs tick rarely.
func (ps *peerSet) graftAll() {
	for _, p := range ps.all {
		if len(p.pruned) > 0 {
			clear(p.pruned)
			p.prunes = nil
			ps.send(p, Message{Graft: true})
		}
	}
}

// handleTreeFields handles the fields of a message that concern trees.
func (ps *peerSet) handleTreeFields(p *peer, message Message) {
	if message.Greeted && ps.config.Trees {
		p.opening = message.Opening
	}

	if p.opening == 0 {
		return
	}

	for _, root := range message.Prunes {
		ps.trees.Of(root).Prune(p.id)
	}

	if message.Graft {
		ps.trees.Forget(p.id)
		ps.offerWaiting(p)
	}
}
