package replica

import (
	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file is the receiver's side of broadcast trees; spread.go is the sender's. A neighbour sends either a payload or only
// its id, an announcement. notePayload remembers the ids of payloads, and prunes a link that brings a duplicate. await holds
// back the stream's acknowledgement until an announced payload has come, from any neighbour. If none comes, a Tick grafts:
// it asks an announcer for the payload (tendTrees). Grafts and prunes travel in notes, outside the stream.

const (
	// maxSeen is the number of ids in each of the two generations of Machine.seen, which remembers recent news. An id that
	// is forgotten too soon costs one more payload.
	maxSeen = 1 << 15
	// seenTime is the age, in Config.Retry, at which a generation ends.
	seenTime = 8
	// maxAwaited bounds the announcements of one neighbour that wait for their payloads, and the payloads that are missing.
	maxAwaited = 1 << 16
	// The first graft comes Config.Retry/graftPart after an announcement, and the next Config.Retry/regraftPart later.
	graftPart, regraftPart = 10, 5
)

// awaited is an announcement in a neighbour's stream whose payload has not come. No acknowledgement goes beyond it.
type awaited struct{ number, id uint64 }

// sawNews returns the news of an id if its delta was joined here lately.
func (m *Machine) sawNews(id uint64) *news {
	if n, _ := m.seen.Get(id); n != nil && !n.entry.gone {
		return n
	}
	return nil
}

// notePayload notes a payload that is about to be joined, and ends the wait for it in Machine.missing. It returns the news
// to pass on, nil if the payload is a duplicate or came along no tree. supplied says that the payload answers a graft.
func (m *Machine) notePayload(p *peer, e *entry, f frame, supplied bool) *news {
	// With so few sharers this node begins no tree, and it waits for no payload. So it saves hashing the delta.
	if f.news == nil && len(m.sharersOf(e)) <= maxFlooded && m.missing.Len() == 0 {
		return nil
	}

	id := newsID(e.position, f.delta)
	known := m.sawNews(id)
	m.missing.Arrived(id)

	if f.news == nil { // from a repair, say; an announcement may still name the same delta
		if known == nil {
			m.seen.Put(id, &news{id: id, entry: e})
		}
		return nil
	}

	// Update the root's tree. A spare novelty has none. The root itself, or a neighbour that supplies what was missing,
	// becomes this node's parent, which is never pruned. Any other neighbour is pruned if it brings a duplicate from the
	// same root.
	switch root := f.news.root; {
	case root == rootless:
	case root == p.tag || supplied && known == nil:
		m.trees.Of(root).Adopt(p.id)
	case m.trees.Of(root).Arrived(p.id, known != nil && known.root == root):
		if n := len(p.note.prunes); p.up && (n == 0 || p.note.prunes[n-1] != root) {
			p.note.prunes = append(p.note.prunes, root)
		}
	}

	if known != nil {
		return nil
	}

	f.news.id = id
	f.news.entry = e
	m.seen.Put(id, f.news)

	return f.news
}

// await takes the announcement that is next in the stream from p. It returns false if there is no room: the frame then
// counts as lost.
func (m *Machine) await(p *peer, id uint64) bool {
	if m.sawNews(id) != nil {
		return true
	}
	if p.awaited.len() >= maxAwaited || !m.missing.Announced(m.now, id, p.id) {
		return false
	}

	if !m.hooks.ackAnnounced.On() {
		p.awaited.push(awaited{p.expected, id})
	}

	return true
}

// stopAwaiting forgets the announcements of a neighbour that keeps their payloads no longer. A repair or a pass follows.
func (m *Machine) stopAwaiting(p *peer) {
	p.awaited.clear()
	m.missing.Forget(p.id)
}

// dropArrived drops the first announcements of p whose payloads have come, and says whether there were any.
func (m *Machine) dropArrived(p *peer) bool {
	before := p.awaited.len()
	for p.awaited.len() > 0 && !m.missing.Has(p.awaited.first().id) {
		p.awaited.pop()
	}
	return p.awaited.len() < before
}

// tendTrees is the part of a Tick that concerns trees.
func (m *Machine) tendTrees() {
	if m.now >= m.seenUntil {
		m.seen.Age()
		m.seenUntil = m.now + seenTime*m.cfg.Retry
	}

	m.releaseDue()
	m.missing.Due(m.now, func(id uint64, from machine.NodeID) {
		if p := m.peers[from]; p.up {
			p.note.grafts = append(p.note.grafts, id)
		}
	})

	for _, p := range m.order {
		m.releaseAcks(p)
		m.sendNote(p)
	}
}

// sendNote sends what has gathered for a neighbour. A lost note costs a duplicate, an announcement or a second graft.
func (m *Machine) sendNote(p *peer) {
	most := max(1, m.cfg.MaxMessage/32) // of each list
	cut := func(list *[]uint64) []uint64 {
		n := min(len(*list), most)
		part := (*list)[:n]
		*list = (*list)[n:]
		return part
	}

	for n := &p.note; len(n.grafts)+len(n.prunes)+len(n.settled) > 0; {
		m.send(p, message{note: &note{grafts: cut(&n.grafts), prunes: cut(&n.prunes), settled: cut(&n.settled)}})
	}

	p.note = note{}
}

func (m *Machine) onNote(p *peer, n *note) {
	for _, root := range n.prunes {
		m.trees.Of(root).Prune(p.id)
	}

	for _, id := range n.settled {
		if known := m.sawNews(id); known != nil && known.root == p.tag {
			known.settled = true
		}
	}

	if len(n.grafts) > 0 {
		m.supply(p, n.grafts)
	}

	for _, f := range n.supplies {
		if e := m.sharedEntry(f.key, p); e != nil {
			m.join(p, e, f, true)
		} else { // another announcer may share it
			m.missing.Withdraw(newsID(position(f.key), f.delta), p.id)
		}
	}

	m.releaseAcks(p)
}
