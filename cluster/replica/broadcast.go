package replica

import (
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
)

// This file is the sender's side of broadcast trees; graft.go is the receiver's. disseminate gets each durable novelty, local or
// received. It pushes the payload into the streams of some replica peers. The others get only its id, an announcement, which first
// waits in Machine.announcements. The announcement is dropped if the root, the node where the novelty began, has the same replica
// peers as this node, and meanwhile declares the novelty stable, which means that all of them have logged it. Otherwise a Tick
// sends it (releaseDue), and answerGrafts answers a neighbour that asks for the payload.
//
// A novelty is the part of a delta that was new to a state. It is redundant if the neighbours usually get it another way too. The
// replica peers of a variable are the neighbouring nodes that hold it too. A stream is the ordered sequence of frames to one
// neighbour, and its window holds the unacknowledged ones. The trees follow Plumtree: an eager link carries payloads and a lazy
// link announcements. A graft makes a link eager, and a prune makes it lazy. m.hooks inject faults in tests, and are off
// otherwise.

const (
	// maxFlooded is the number of replica peers up to which a node starts no tree. Among three nodes a tree would save two frames,
	// cost two control messages, and make the detour around a broken link slower.
	maxFlooded = 2
	// An announcement waits for Config.Retry/announceDivisor. Meanwhile the tree delivers the payload, or the root declares it stable.
	announceDivisor = 2
	// maxRoots is the number of roots whose trees are kept, at least.
	maxRoots = 1 << 12
	// rootless is the root of a redundant novelty. Every node gets such a novelty independently, so it has no tree.
	rootless = 1
)

// broadcast is a delta that travels along a tree. It is forwarded whole, so that its id means the same everywhere.
type broadcast struct {
	id             uint64 // see broadcastID
	root           uint64 // the incarnation hash of the node where it began
	replicaSetHash uint64 // identifies the root and its replica peers, to all of which the root has sent it

	entry  *entry
	stable bool // the root has declared that all its replica peers have logged it

	pendingAcks  int     // at the root: how many acknowledgements are outstanding
	replicaPeers []*peer // at the root: the neighbours to notify when all acknowledgements have arrived
}

// broadcastID identifies a delta by its content. So a write, the same write as forwarded by a build without trees, and a repair
// that equals it have the same id.
func broadcastID(idHash uint64, delta []byte) uint64 { return mix(idHash, xxh3.Hash(delta)) }

// incarnationHash identifies one incarnation of a node.
func incarnationHash(id machine.NodeID, incarnation machine.Incarnation) uint64 {
	return max(mix(uint64(id), uint64(incarnation)), rootless+1)
}

// replicaSetHash returns a hash of this node and its replica peers. It is the same on all nodes that share a variable with just each
// other.
func (m *Machine) replicaSetHash(replicaPeers []*peer) uint64 {
	sum := m.incarnationHash
	for _, p := range replicaPeers {
		sum += p.incarnationHash
	}
	return sum
}

// pendingAnnouncement is a broadcast that waits to be announced.
type pendingAnnouncement struct {
	frame
	recipients     []*peer
	since          time.Duration
	sameReplicaSet bool // the root has the same replica set hash as this node, so it sends directly to all of this node's replica peers
}

// isObsolete reports whether all replica peers are known to have the broadcast, or its variable was evicted.
func (h *pendingAnnouncement) isObsolete() bool {
	return h.sameReplicaSet && h.broadcast.stable || h.broadcast.entry.evicted
}

// announcementQueue holds the pending announcements, numbered in order.
type announcementQueue struct {
	fifo[pendingAnnouncement]
	first uint64 // the number of the oldest
	bytes int
}

// disseminate forwards a durable novelty to all neighbours that share the variable, except those that have it: l.from, l.otherHolders
// and the root. If it arrived as a broadcast (l.broadcast), the whole delta is forwarded in the root's tree. Otherwise this node
// becomes its root, unless it has so few replica peers that plain frames suffice.
func (m *Machine) disseminate(l unloggedNovelty, redundant bool) {
	e := l.entry
	replicaPeers := m.replicaPeersOf(l.entry)
	f := frame{key: e.key, delta: l.novelty}
	var t *tree.Tree[machine.NodeID]
	switch {
	case l.broadcast != nil:
		f.delta = l.fullDelta
		f.broadcast = l.broadcast
		t = m.trees.Of(f.broadcast.root)
	case len(replicaPeers) > maxFlooded:
		f.broadcast = m.originate(e, f.delta, redundant)
	}

	if f.broadcast != nil {
		// For up to two periods of Config.Retry, periodic anti-entropy passes expect this variable to differ: see shouldPostpone.
		e.busyUntil = m.retryPeriod() + 2
	}

	sameReplicaSet := t != nil && (f.broadcast.replicaSetHash == m.replicaSetHash(replicaPeers) || m.hooks.trustReplicaSetHash.On())
	pending := pendingAnnouncement{frame: f, since: m.now, sameReplicaSet: sameReplicaSet}
	for _, p := range replicaPeers {
		switch {
		case p.id == l.from || slices.Contains(l.otherHolders, p.id) || f.broadcast != nil && p.incarnationHash == f.broadcast.root:
		case pending.lazy(t, p):
			pending.recipients = append(pending.recipients, p)
		default:
			// This node is the root, and counts the acknowledgements that it needs to declare the broadcast stable.
			if f.broadcast != nil && t == nil && !redundant {
				f.broadcast.pendingAcks++ // even if it does not enter the stream, in which case it never becomes stable
			}
			m.push(p, e, f, redundant)
		}
	}

	if len(pending.recipients) > 0 {
		m.queueAnnouncement(pending)
	}
}

// lazy reports whether a neighbour gets an announcement instead of the payload. t is nil at the root, which sends the payload to
// all. A redundant novelty is only announced. If the root reaches all replica peers itself (sameReplicaSet), a link is lazy until
// it is grafted. Otherwise it is eager until it is pruned.
func (h *pendingAnnouncement) lazy(t *tree.Tree[machine.NodeID], p *peer) bool {
	switch {
	case h.broadcast == nil:
		return false
	case h.broadcast.root == rootless:
		return p.supportsTrees
	case h.sameReplicaSet:
		return !t.Grafted(p.id)
	}

	return t != nil && !t.Eager(p.id)
}

// originate makes this node the root of a novelty.
func (m *Machine) originate(e *entry, novelty []byte, redundant bool) *broadcast {
	bc := &broadcast{id: broadcastID(e.idHash, novelty), root: rootless, entry: e}
	if !redundant {
		bc.root, bc.replicaSetHash, bc.replicaPeers = m.incarnationHash, m.replicaSetHash(e.replicaPeers), e.replicaPeers
	}

	m.seen.Put(bc.id, bc)
	m.missing.Arrived(bc.id)
	return bc
}

// countAck counts a neighbour that has logged a broadcast. When all have, the root declares it stable, so that none of its
// replica peers needs to announce it.
func (m *Machine) countAck(bc *broadcast) {
	if bc.pendingAcks == 0 {
		return
	}

	bc.pendingAcks--
	if bc.pendingAcks > 0 && !m.hooks.stableEarly.On() {
		return
	}

	for _, p := range bc.replicaPeers {
		if p.up && p.supportsTrees {
			p.treeControl.stable = append(p.treeControl.stable, bc.id)
		}
	}
}

// queueAnnouncement queues an announcement. If the queue exceeds Config.Window, the oldest announcements are sent at once.
func (m *Machine) queueAnnouncement(pending pendingAnnouncement) {
	pending.broadcast.entry.queuedAnnouncements++
	m.announcements.push(pending)
	for m.announcements.bytes += pending.size(); m.announcements.bytes > m.cfg.Window; {
		m.releaseAnnouncement()
	}
}

// releaseDue sends the announcements that have waited long enough. It includes those that have waited half as long, so that a
// busy node sends its announcements in a few batches per second.
func (m *Machine) releaseDue() {
	for wait := m.cfg.Retry / announceDivisor; m.announcements.len() > 0; m.releaseAnnouncement() {
		if pending := m.announcements.at(0); !pending.isObsolete() {
			if m.now-pending.since < wait {
				return
			}
			wait = m.cfg.Retry / announceDivisor / 2
		}
	}
}

// releaseAnnouncement ends the wait of the oldest announcement.
func (m *Machine) releaseAnnouncement() {
	pending := m.announcements.pop()
	pending.broadcast.entry.queuedAnnouncements--
	m.announcements.bytes -= pending.size()

	if !pending.isObsolete() {
		for _, p := range pending.recipients {
			// Otherwise announceAll has put it into p's stream already.
			if p.announced <= m.announcements.first {
				m.announce(p, pending.frame)
			}
		}
	}

	m.announcements.first++
}

// announceAll puts all pending announcements for one neighbour into its stream. A repair can then leave them out.
func (m *Machine) announceAll(p *peer) {
	for i := int(max(p.announced, m.announcements.first) - m.announcements.first); i < m.announcements.len(); i++ {
		if pending := m.announcements.at(i); !pending.isObsolete() && slices.Contains(pending.recipients, p) {
			m.announce(p, pending.frame)
		}
	}

	p.announced = m.announcements.first + uint64(m.announcements.len())
}

// announce puts an announcement into a stream. Its payload stays in the window until the neighbour has logged it, whichever node
// sent it. A neighbour whose build does not support trees is sent the payload.
func (m *Machine) announce(p *peer, f frame) {
	f.lazy = p.supportsTrees
	if m.shares(f.broadcast.entry, p) {
		m.push(p, f.broadcast.entry, f, false)
	}
}

// answerGrafts replies with payloads from the window. It sends them in control messages, outside the stream, because the stream's
// acknowledgements wait for exactly these payloads.
func (m *Machine) answerGrafts(p *peer, ids []uint64) {
	wanted := make(map[uint64]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}

	var frames []frame
	size := 0
	for i := 0; i < p.window.len() && len(wanted) > 0; i++ {
		f := *p.window.at(i)
		if !f.lazy || !wanted[f.broadcast.id] {
			continue
		}

		delete(wanted, f.broadcast.id)
		m.trees.Of(f.broadcast.root).Graft(p.id)
		size += f.size()
		if size > m.cfg.MaxMessage && len(frames) > 0 {
			m.send(p, message{treeControl: &treeControl{graftAnswers: frames}})
			frames = nil
			size = f.size()
		}

		f.lazy = false
		frames = append(frames, f)
	}

	if len(frames) > 0 {
		m.send(p, message{treeControl: &treeControl{graftAnswers: frames}})
	}
}
