package overlay

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file is the fast path of a broadcast: pushing it down its sender's tree, as in Plumtree (Leitão, Pereira and Rodrigues,
// 2007). Eager links carry payloads, and lazy links only announce them. Grafting makes a link eager, and pruning makes it lazy. A
// node's own broadcasts (originate) and those of others (onGossip) both go to disseminate. A neighbour that pushes a payload
// without being the parent is pruned. A neighbour that sends a graft becomes a child. repair.go announces broadcasts to all
// neighbours, and decides when to graft.

// senderState is a node's state for one sender in one group: the node's position in the sender's tree, and which broadcasts have
// arrived.
type senderState struct {
	Sender
	parent               machine.NodeID   // the neighbour that pushes to this node
	children             []machine.NodeID // the neighbours that this node pushes to, sorted
	seen                 numberSet
	missing              []missingRange
	checked              uint64        // gaps below this number have been reported
	logEnd               uint64        // the position in the log after the sender's last entry
	lastUsed             time.Duration // when this state was last used
	immediateUntil       time.Duration // until when broadcasts are announced immediately on lazy links
	hops                 uint16        // the hop count of the broadcast with the highest number
	immediateLeft        uint8         // how many more broadcasts may be announced immediately before immediateUntil
	inSendersWithMissing bool          // whether this state is in group.sendersWithMissing
}

const (
	senderRetainFactor = 5        // an idle sender's state is kept for this many times Config.Retain
	busyHeartbeats     = 2        // a broadcast is refused if it would evict one that is younger than this
	maxImmediate       = 64       // the immediate announcements in one burst; the remaining broadcasts are announced together
	maxGraftBytes      = 1 << 20  // the bytes sent in answer to one graft; the rest is requested again
	maxPushBytes       = 32 << 20 // the bytes pushed in one step; the rest is announced, and then requested
)

// senderState returns the state for a sender, creating it if needed. It returns nil if the group already has maxSenders senders.
func (g *group) senderState(sender Sender) *senderState {
	s := g.senderStates[sender]
	if s == nil {
		if len(g.senderStates) >= maxSenders && sender != (Sender{g.m.self.ID, g.m.incarnation}) {
			return nil
		}

		if g.senderStates == nil {
			g.senderStates = map[Sender]*senderState{}
		}

		s = &senderState{Sender: sender}
		g.startImmediateAnnouncements(s)
		g.senderStates[sender] = s
	}

	s.lastUsed = g.m.now
	return s
}

// startImmediateAnnouncements makes the node announce the next broadcasts of a sender immediately (KindHint), because neighbours
// may have no parent in its tree. Links begin lazy, and a neighbour without a parent grafts as soon as it gets such an
// announcement. So the tree grows without waiting for Config.Announce at each hop.
func (g *group) startImmediateAnnouncements(s *senderState) {
	if g.m.now >= s.immediateUntil {
		s.immediateLeft = maxImmediate
	}
	if s.immediateLeft > 0 {
		s.immediateUntil = g.m.now + 4*g.m.cfg.Graft
	}
}

// expire forgets old broadcasts, and the senders from which no old broadcast can arrive any more.
func (g *group) expire() {
	m := g.m
	for len(g.log.entries) > 0 && g.isExpired(&g.log.entries[0]) {
		g.reportGaps(&g.log.entries[0])
		g.log.pop()
	}

	if m.heartbeats%16 != 0 {
		return
	}

	for sender, s := range g.senderStates {
		if m.now-s.lastUsed > senderRetainFactor*m.cfg.Retain && len(s.missing) == 0 {
			delete(g.senderStates, sender)
		}
	}

	if len(g.senderStates) == 0 {
		g.senderStates = nil
	}
}

// reportGaps reports as Missed the broadcasts that are missing before an entry that expires. They are even older, so no node
// keeps them. Numbers before the first broadcast that arrived are not a gap, because the node may have joined later.
func (g *group) reportGaps(e *entry) {
	s := e.senderState
	if e.number <= s.checked {
		return
	}

	for _, gap := range s.seen.gaps(numberRange{max(s.checked, s.seen[0].first), e.number}) {
		g.reportMissed(s.span(gap.first, gap.last))
	}

	s.checked = e.number
}

func (g *group) reportMissed(span Span) {
	if g.subscribed {
		g.m.emit(Missed{g.id, span})
	}
}

func (g *group) isExpired(e *entry) bool { return g.m.now-e.sentAt > g.m.cfg.Retain }

func (m *Machine) broadcast(in Broadcast) error {
	g := m.group(in.Group)
	switch limit := min(MaxPayload, m.cfg.RetainBytes-entryOverhead); {
	case m.left:
		return ErrLeft
	case g == nil || !g.subscribed:
		return fmt.Errorf("broadcast to group %d: %w", in.Group, ErrNotSubscribed)
	case len(in.Payload) > limit:
		return tooLarge(len(in.Payload), limit)
	case g.log.displaces(len(in.Payload), m.cfg.RetainBytes, m.now-m.inHeartbeats(busyHeartbeats)):
		return ErrBusy
	}

	g.originate(KindGossip, in.Payload)
	return nil
}

func (g *group) originate(kind Kind, payload []byte) {
	m := g.m
	if m.lastNumbers == nil {
		m.lastNumbers = map[Group]uint64{}
	}

	s := g.senderState(Sender{m.self.ID, m.incarnation})

	// Skip numbers that have arrived from elsewhere under this node's name: seen.add accepts only new numbers.
	for m.lastNumbers[g.id]++; s.seen.has(m.lastNumbers[g.id]); {
		m.lastNumbers[g.id]++
	}

	if len(s.children) == 0 {
		g.startImmediateAnnouncements(s)
	}

	g.disseminate(entry{senderState: s, number: m.lastNumbers[g.id], sentAt: m.now, payload: bytes.Clone(payload), kind: kind})
}

// onGossip handles a pushed payload. l is nil if this node has no link to the message's sender; the payload is accepted anyway.
// If the node has no linked parent in the broadcast's tree, it adopts the first neighbour that brings a new broadcast. Any other
// neighbour that pushes is pruned.
func (g *group) onGossip(l *link, msg *Message) {
	m := g.m
	if msg.Age > 2*m.cfg.Retain { // its sender's state may be forgotten, and then it would be delivered twice
		return
	}

	s := g.senderState(msg.Span.Sender)
	if s == nil {
		return
	}

	number, fresh := msg.Span.First, !s.seen.has(msg.Span.First)
	var from machine.NodeID
	if l != nil {
		from = l.ID
		if fresh && g.link(s.parent) == nil {
			s.parent = from
		} else if from != s.parent {
			g.send(l.Peer, Message{Kind: KindPrune, Span: s.span(number, number)})
		}
	}

	if !fresh {
		if msg.Kind == KindGossip {
			m.stats.Duplicates++
		}
		return
	}

	hops := uint16(min(msg.Span.Hops+1, maxHops))
	g.disseminate(entry{senderState: s, number: number, sentAt: m.now - msg.Age, from: from, payload: bytes.Clone(msg.Payload), hops: hops, kind: msg.Kind})
	g.markArrived(s, number)
}

// disseminate delivers a new broadcast, keeps it, pushes it to the children, and schedules its announcement.
func (g *group) disseminate(e entry) {
	m := g.m
	s := e.senderState
	s.seen.add(e.number)

	if e.number == s.latest() {
		s.hops = e.hops
	}

	g.log.add(e, m.cfg.RetainBytes)
	if e.kind == KindAdvert {
		m.onAdvert(e.payload, m.now-e.sentAt)
	} else if g.subscribed && !m.leftGroups.has(g.id, s.Sender, e.number) {
		m.stats.Delivered++
		m.emit(Delivered{g.id, s.Sender, e.number, int(e.hops), e.payload})
	}

	s.children = slices.DeleteFunc(s.children, func(id machine.NodeID) bool { return g.link(id) == nil })
	for _, id := range s.children {
		if id != e.from {
			g.push(g.link(id), &e)
		}
	}

	// In a full mesh the sender reaches all nodes directly. The other nodes only repair losses, by announcing with their
	// heartbeats.
	if g == m.everybody && m.cfg.Membership == FullMesh && e.hops > 0 {
		return
	}

	g.announceSoon()
	if m.now >= s.immediateUntil || s.immediateLeft == 0 {
		return
	}

	s.immediateLeft--
	for _, l := range g.links {
		if _, eager := slices.BinarySearch(s.children, l.ID); l.up && !eager && l.ID != e.from && l.ID != s.Node {
			g.send(l.Peer, Message{Kind: KindHint, Span: e.span()})
		}
	}
}

func (g *group) push(l *link, e *entry) {
	if len(g.m.encoded) >= maxPushBytes {
		return
	}
	g.send(l.Peer, Message{Kind: e.kind, Span: e.span(), Age: g.m.now - e.sentAt, Payload: e.payload})
}

// pushBeforeLeaving pushes this node's last broadcasts before it leaves, because then no neighbour can graft them. The node's own
// entries have 0 hops. It skips those whose announcement the neighbour has acknowledged.
func (g *group) pushBeforeLeaving(l *link) {
	for i := max(l.acked, g.log.first); i < g.log.end(); i++ {
		if e := &g.log.entries[i-g.log.first]; e.hops == 0 && e.kind == KindGossip {
			g.push(l, e)
		}
	}
}

func (e *entry) span() Span { return Span{e.senderState.Sender, e.number, e.number, int(e.hops)} }

func (s *senderState) span(first, last uint64) Span {
	return Span{Sender: s.Sender, First: first, Last: last}
}

// latest is the highest number that has arrived.
func (s *senderState) latest() uint64 {
	if len(s.seen) == 0 {
		return 0
	}
	return s.seen[len(s.seen)-1].last
}

// onTree handles the messages with which neighbours maintain the trees.
func (g *group) onTree(l *link, msg *Message) {
	switch msg.Kind {
	case KindHint:
		g.noteAnnounced(l, msg.Span, true)
	case KindAnnounce:
		g.onAnnounce(l, msg)
	case KindAck:
		// An acknowledgement counts only if it leaves no gap after acked, so that a lost announcement is repeated.
		if msg.From <= max(l.acked, g.log.first) && l.acked < msg.To && msg.To <= g.log.end() {
			l.acked = msg.To
			l.announced = max(l.announced, msg.To)
			l.lastProgress = g.m.now
		}
	case KindGraft:
		g.onGraft(l, msg)
	case KindPrune:
		if s := g.senderStates[msg.Span.Sender]; s != nil {
			s.children = slices.DeleteFunc(s.children, func(id machine.NodeID) bool { return id == l.ID })
		}
	}
}

// onGraft makes a neighbour a child. If the message has Force set, it also pushes the payloads of the span that the log still
// has.
func (g *group) onGraft(l *link, msg *Message) {
	s := g.senderStates[msg.Span.Sender]
	if s == nil {
		return
	}

	if i, found := slices.BinarySearch(s.children, l.ID); !found {
		s.children = slices.Insert(s.children, i, l.ID)
	}

	if !msg.Force {
		return
	}

	size := 0
	for _, e := range g.log.find(s, msg.Span.First, msg.Span.Last) {
		if size >= maxGraftBytes {
			return
		}
		size += len(e.payload) + entryOverhead
		g.push(l, e)
	}
}

// graft makes a neighbour the parent in a tree, and, if fetch is true, asks it for the payloads of a span.
func (g *group) graft(s *senderState, l *link, span Span, fetch bool) {
	if old := g.link(s.parent); old != nil && old != l {
		g.send(old.Peer, Message{Kind: KindPrune, Span: span})
	}
	s.parent = l.ID
	g.send(l.Peer, Message{Kind: KindGraft, Span: span, Force: fetch})
}
