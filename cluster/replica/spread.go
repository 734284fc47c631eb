package replica

import (
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
)

// This file is the sender's side of broadcast trees; graft.go is the receiver's. spread gets each durable novelty, local or
// received. It pushes the payload into the streams of some sharers. The others are to get only its id, an announcement,
// which first waits in Machine.held. The announcement is dropped if the root settles the novelty meanwhile, and has the same
// sharers as this node. Otherwise a Tick sends it (releaseDue), and supply answers a neighbour that asks for the payload.

const (
	// maxFlooded is the number of sharers up to which a node begins no tree. Among three nodes a tree would save two
	// frames, cost two notes, and make the way round a broken link slower.
	maxFlooded = 2
	// An announcement waits for Config.Retry/holdPart. Meanwhile the tree brings the payload, or the root settles it.
	holdPart = 2
	// maxRoots is the number of roots whose trees are kept, at least.
	maxRoots = 1 << 12
	// rootless is the root of a spare novelty. Every node gets that by itself, so it has no tree.
	rootless = 1
)

// news is a delta that travels along a tree. It travels whole, so that its id means the same everywhere.
type news struct {
	id     uint64 // see newsID
	root   uint64 // the tag of the node where it began
	circle uint64 // names the root and its sharers, to all of whom the root has sent it

	entry   *entry
	settled bool // the root has said that its whole circle has logged it

	owed    int     // at the root: acknowledgements that are yet to come
	sharers []*peer // at the root: who is told when they have come
}

// newsID names a delta by its content. So a write, its copy from an older build and a repair that equals it have one id.
func newsID(position uint64, delta []byte) uint64 { return mix(position, xxh3.Hash(delta)) }

// tag names one incarnation of a node.
func tag(id machine.NodeID, incarnation machine.Incarnation) uint64 {
	return max(mix(uint64(id), uint64(incarnation)), rootless+1)
}

// circle names this node and its sharers together. It is the same on all nodes that share a variable with just each other.
func (m *Machine) circle(sharers []*peer) uint64 {
	sum := m.tag
	for _, p := range sharers {
		sum += p.tag
	}
	return sum
}

// pendingAnnouncement is news that waits to be announced.
type pendingAnnouncement struct {
	frame
	to      []*peer
	since   time.Duration
	covered bool // the root's circle is this node's
}

// needless says whether all sharers are known to have the news, or its variable is gone.
func (h *pendingAnnouncement) needless() bool {
	return h.covered && h.news.settled || h.news.entry.gone
}

// announcementQueue is all that waits to be announced, numbered in its order.
type announcementQueue struct {
	fifo[pendingAnnouncement]
	first uint64 // the number of the oldest
	bytes int
}

// spread passes a durable novelty on to all that share the variable, except those that have it: l.from, l.also and the root.
// If it came as news (l.news), the whole delta travels on in the root's tree. Otherwise this node becomes its root, unless
// it has so few sharers that plain frames do.
func (m *Machine) spread(l logging, spare bool) {
	e := l.entry
	sharers := m.sharersOf(l.entry)
	f := frame{key: e.key, delta: l.novelty}
	var t *tree.Tree[machine.NodeID]
	switch {
	case l.news != nil:
		f.delta = l.whole
		f.news = l.news
		t = m.trees.Of(f.news.root)
	case len(sharers) > maxFlooded:
		f.news = m.originate(e, f.delta, spare)
	}

	if f.news != nil {
		// For up to two periods of Config.Retry, slow passes expect this variable to differ: see postponed.
		e.busy = m.retryPeriod() + 2
	}

	h := pendingAnnouncement{frame: f, since: m.now, covered: t != nil && (f.news.circle == m.circle(sharers) || m.hooks.trustCircles.On())}
	for _, p := range sharers {
		switch {
		case p.id == l.from || slices.Contains(l.also, p.id) || f.news != nil && p.tag == f.news.root:
		case h.lazy(t, p):
			h.to = append(h.to, p)
		default:
			// This node is the root, and counts the acknowledgements that it needs to settle the news.
			if f.news != nil && t == nil && !spare {
				f.news.owed++ // also if it does not get into the stream: then it is never settled
			}
			m.push(p, e, f, spare)
		}
	}

	if len(h.to) > 0 {
		m.hold(h)
	}
}

// lazy says whether a neighbour gets an announcement in place of the payload. t is nil at the root, which sends the payload
// to all. A spare novelty is only announced. If the root reaches all sharers itself (covered), a link is lazy until it is
// grafted. Otherwise it is eager until it is pruned.
func (h *pendingAnnouncement) lazy(t *tree.Tree[machine.NodeID], p *peer) bool {
	switch {
	case h.news == nil:
		return false
	case h.news.root == rootless:
		return p.trees
	case h.covered:
		return !t.Grafted(p.id)
	}

	return t != nil && !t.Eager(p.id)
}

// originate makes this node the root of a novelty.
func (m *Machine) originate(e *entry, novelty []byte, spare bool) *news {
	n := &news{id: newsID(e.position, novelty), root: rootless, entry: e}
	if !spare {
		n.root, n.circle, n.sharers = m.tag, m.circle(e.sharers), e.sharers
	}

	m.seen.Put(n.id, n)
	m.missing.Arrived(n.id)
	return n
}

// acknowledged counts a neighbour that has logged news. When all have, the root says so: nobody in its circle needs to
// announce it then.
func (m *Machine) acknowledged(n *news) {
	if n.owed == 0 {
		return
	}

	n.owed--
	if n.owed > 0 && !m.hooks.settleEarly.On() {
		return
	}

	for _, p := range n.sharers {
		if p.up && p.trees {
			p.note.settled = append(p.note.settled, n.id)
		}
	}
}

// hold makes an announcement wait. If those that wait exceed Config.Window, the oldest are announced at once.
func (m *Machine) hold(h pendingAnnouncement) {
	h.news.entry.held++
	m.held.push(h)
	for m.held.bytes += h.size(); m.held.bytes > m.cfg.Window; {
		m.release()
	}
}

// releaseDue announces what has waited long enough. It takes along what has waited half as long, so that a busy node sends
// its announcements in a few rounds a second.
func (m *Machine) releaseDue() {
	for wait := m.cfg.Retry / holdPart; m.held.len() > 0; m.release() {
		if h := m.held.at(0); !h.needless() {
			if m.now-h.since < wait {
				return
			}
			wait = m.cfg.Retry / holdPart / 2
		}
	}
}

// release ends the wait of the oldest announcement.
func (m *Machine) release() {
	h := m.held.pop()
	h.news.entry.held--
	m.held.bytes -= h.size()

	if !h.needless() {
		for _, p := range h.to {
			// Otherwise announceAll has put it into p's stream already.
			if p.announced <= m.held.first {
				m.announce(p, h.frame)
			}
		}
	}

	m.held.first++
}

// announceAll puts all that waits for one neighbour into its stream. A repair can then leave it out.
func (m *Machine) announceAll(p *peer) {
	for i := int(max(p.announced, m.held.first) - m.held.first); i < m.held.len(); i++ {
		if h := m.held.at(i); !h.needless() && slices.Contains(h.to, p) {
			m.announce(p, h.frame)
		}
	}

	p.announced = m.held.first + uint64(m.held.len())
}

// announce puts an announcement into a stream. Its payload stays in the window until the neighbour has logged it, from
// whomever it came. A neighbour whose build knows no trees is sent the payload.
func (m *Machine) announce(p *peer, f frame) {
	f.lazy = p.trees
	if m.shares(f.news.entry, p) {
		m.push(p, f.news.entry, f, false)
	}
}

// supply answers grafts with payloads from the window. It sends them in notes, outside the stream, because the stream's
// acknowledgements wait for these very payloads.
func (m *Machine) supply(p *peer, ids []uint64) {
	wanted := make(map[uint64]bool, len(ids))
	for _, id := range ids {
		wanted[id] = true
	}

	var frames []frame
	size := 0
	for i := 0; i < p.window.len() && len(wanted) > 0; i++ {
		f := *p.window.at(i)
		if !f.lazy || !wanted[f.news.id] {
			continue
		}

		delete(wanted, f.news.id)
		m.trees.Of(f.news.root).Graft(p.id)
		size += f.size()
		if size > m.cfg.MaxMessage && len(frames) > 0 {
			m.send(p, message{note: &note{supplies: frames}})
			frames = nil
			size = f.size()
		}

		f.lazy = false
		frames = append(frames, f)
	}

	if len(frames) > 0 {
		m.send(p, message{note: &note{supplies: frames}})
	}
}
