package replica

import (
	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file is the receiver's side of broadcast trees; broadcast.go is the sender's. A neighbour sends either a payload or only its
// id, an announcement. recordPayload remembers the ids of payloads, and prunes a link that brings a duplicate. await delays the
// stream's acknowledgement until an announced payload has arrived, from any neighbour. If none arrives, a Tick grafts: it asks an
// announcer for the payload (tickTrees). Grafts and prunes travel in control messages, outside the stream.
//
// The trees follow Plumtree. A broadcast is a delta that travels along the tree of its root, the node where it began. It is stable
// once the root has declared that all its replica peers, the neighbours that hold the variable too, have logged it. A stream is
// the ordered sequence of frames from one neighbour.

const (
	// maxSeen is the number of ids in each of the two generations of Machine.seen, which remembers recent broadcasts. An id that
	// is forgotten too soon costs one more payload.
	maxSeen = 1 << 15
	// seenTime is the age, in units of Config.Retry, at which a generation ends.
	seenTime = 8
	// maxAwaited bounds the announcements of one neighbour that wait for their payloads, and the payloads that are missing.
	maxAwaited = 1 << 16
	// The first graft comes Config.Retry/graftDivisor after an announcement, and the next Config.Retry/regraftDivisor later.
	graftDivisor, regraftDivisor = 10, 5
)

// awaited is an announcement in a neighbour's stream whose payload has not arrived. No acknowledgement goes beyond it.
type awaited struct{ number, id uint64 }

// recentBroadcast returns the broadcast with this id if its delta was recently joined here, and otherwise nil.
func (m *Machine) recentBroadcast(id uint64) *broadcast {
	if n, _ := m.seen.Get(id); n != nil && !n.entry.evicted {
		return n
	}
	return nil
}

// recordPayload records a payload that is about to be joined, and ends the wait for it in Machine.missing. It returns the
// broadcast to forward, or nil if the payload is a duplicate or did not travel along a tree. fromGraft is true if the payload
// answers a graft.
func (m *Machine) recordPayload(p *peer, e *entry, f frame, fromGraft bool) *broadcast {
	// With so few replica peers this node starts no tree, and it waits for no payload. So it can skip hashing the delta.
	if f.broadcast == nil && len(m.replicaPeersOf(e)) <= maxFlooded && m.missing.Len() == 0 {
		return nil
	}

	id := broadcastID(e.idHash, f.delta)
	known := m.recentBroadcast(id)
	m.missing.Arrived(id)

	if f.broadcast == nil { // for example from a repair; an announcement may still name the same delta
		if known == nil {
			m.seen.Put(id, &broadcast{id: id, entry: e})
		}
		return nil
	}

	// Update the root's tree. A delta that every node gets independently has no tree (see rootless). The root itself, or a
	// neighbour that supplies what was missing, becomes this node's parent, which is never pruned. Any other neighbour is pruned
	// if it brings a duplicate from the same root.
	switch root := f.broadcast.root; {
	case root == rootless:
	case root == p.incarnationHash || fromGraft && known == nil:
		m.trees.Of(root).Adopt(p.id)
	case m.trees.Of(root).Arrived(p.id, known != nil && known.root == root):
		if n := len(p.treeControl.prunes); p.up && (n == 0 || p.treeControl.prunes[n-1] != root) {
			p.treeControl.prunes = append(p.treeControl.prunes, root)
		}
	}

	if known != nil {
		return nil
	}

	f.broadcast.id = id
	f.broadcast.entry = e
	m.seen.Put(id, f.broadcast)

	return f.broadcast
}

// await processes the next announcement in the stream from p. It returns false if too many announcements are waiting: the frame
// then counts as lost.
func (m *Machine) await(p *peer, id uint64) bool {
	if m.recentBroadcast(id) != nil {
		return true
	}
	if p.awaited.len() >= maxAwaited || !m.missing.Announced(m.now, id, p.id) {
		return false
	}

	if !m.hooks.ackAnnounced.On() { // only tests turn this on
		p.awaited.push(awaited{p.expected, id})
	}

	return true
}

// stopAwaiting forgets the announcements of a neighbour that no longer keeps their payloads. A repair or an anti-entropy pass follows.
func (m *Machine) stopAwaiting(p *peer) {
	p.awaited.clear()
	m.missing.Forget(p.id)
}

// dropArrived drops the first announcements of p whose payloads have arrived, and reports whether there were any.
func (m *Machine) dropArrived(p *peer) bool {
	oldLen := p.awaited.len()
	for p.awaited.len() > 0 && !m.missing.Has(p.awaited.first().id) {
		p.awaited.pop()
	}
	return p.awaited.len() < oldLen
}

// tickTrees is the part of a Tick that concerns trees.
func (m *Machine) tickTrees() {
	if m.now >= m.seenUntil {
		m.seen.Age()
		m.seenUntil = m.now + seenTime*m.cfg.Retry
	}

	m.releaseDue()
	m.missing.Due(m.now, func(id uint64, from machine.NodeID) {
		if p := m.peers[from]; p.up {
			p.treeControl.grafts = append(p.treeControl.grafts, id)
		}
	})

	for _, p := range m.sortedPeers {
		m.releaseAcks(p)
		m.sendTreeControl(p)
	}
}

// sendTreeControl sends the grafts, prunes and ids of stable broadcasts that have accumulated for a neighbour. A lost control
// message costs a duplicate, an announcement or a second graft.
func (m *Machine) sendTreeControl(p *peer) {
	limit := max(1, m.cfg.MaxMessage/32) // per list
	takePart := func(list *[]uint64) []uint64 {
		n := min(len(*list), limit)
		part := (*list)[:n]
		*list = (*list)[n:]
		return part
	}

	for n := &p.treeControl; len(n.grafts)+len(n.prunes)+len(n.stable) > 0; {
		m.send(p, message{treeControl: &treeControl{grafts: takePart(&n.grafts), prunes: takePart(&n.prunes), stable: takePart(&n.stable)}})
	}

	p.treeControl = treeControl{}
}

func (m *Machine) onTreeControl(p *peer, n *treeControl) {
	for _, root := range n.prunes {
		m.trees.Of(root).Prune(p.id)
	}

	for _, id := range n.stable {
		if known := m.recentBroadcast(id); known != nil && known.root == p.incarnationHash {
			known.stable = true
		}
	}

	if len(n.grafts) > 0 {
		m.answerGrafts(p, n.grafts)
	}

	for _, f := range n.graftAnswers {
		if e := m.sharedEntry(f.key, p); e != nil {
			m.join(p, e, f, true)
		} else { // this node does not share the variable with p, but may share it with another announcer
			m.missing.Withdraw(broadcastID(idHash(f.key), f.delta), p.id)
		}
	}

	m.releaseAcks(p)
}
