package overlay

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file is the fast path of a broadcast: pushing it down its sender's tree. A node's own broadcasts (originate) and
// those of others (onGossip) both go to spread. A neighbour that pushes a payload without being the parent is pruned. A
// neighbour that sends a graft becomes a child. repair.go announces broadcasts to all neighbours, and decides when to graft.

// stream is what a node knows of one sender in one group: its position in the sender's tree, and what has arrived.
type stream struct {
	Sender
	parent   machine.NodeID   // the neighbour that pushes to this node
	children []machine.NodeID // the neighbours that this node pushes to, sorted
	seen     numbers
	wants    []want
	checked  uint64        // gaps below this number have been reported
	after    uint64        // the position in the log after the stream's last entry
	used     time.Duration // when something of it was heard last
	building time.Duration // until when broadcasts are hinted on lazy links
	hops     uint16        // of the broadcast with the highest number
	hints    uint8         // broadcasts that may still be hinted until then
	waiting  bool          // it is in group.waiting
}

const (
	streamRetains = 5        // an idle stream is kept for so many times Config.Retain
	busyBeats     = 2        // a broadcast is refused rather than displace one that is younger
	maxHints      = 64       // in a burst; the rest is announced as a whole
	maxSupplied   = 1 << 20  // bytes in answer to one graft; the rest is asked for again
	maxPushed     = 32 << 20 // bytes in one step; the rest is announced, and then asked for
)

// stream returns the stream of a sender, or nil if there is no room for a new one.
func (g *group) stream(sender Sender) *stream {
	s := g.streams[sender]
	if s == nil {
		if len(g.streams) >= maxStreams && sender != (Sender{g.m.self.ID, g.m.incarnation}) {
			return nil
		}

		if g.streams == nil {
			g.streams = map[Sender]*stream{}
		}

		s = &stream{Sender: sender}
		g.build(s)
		g.streams[sender] = s
	}

	s.used = g.m.now
	return s
}

// build has the next broadcasts of a stream hinted, because neighbours may have no parent in its tree. Links begin lazy, and
// a neighbour without a parent grafts as soon as it gets a hint. So the tree grows without waiting for Config.Announce at
// each hop.
func (g *group) build(s *stream) {
	if g.m.now >= s.building {
		s.hints = maxHints
	}
	if s.hints > 0 {
		s.building = g.m.now + 4*g.m.cfg.Graft
	}
}

// expire forgets old broadcasts, and the senders of which none can come any more.
func (g *group) expire() {
	m := g.m
	for len(g.log.entries) > 0 && g.old(&g.log.entries[0]) {
		g.reportGaps(&g.log.entries[0])
		g.log.pop()
	}

	if m.beats%16 != 0 {
		return
	}

	for sender, s := range g.streams {
		if m.now-s.used > streamRetains*m.cfg.Retain && len(s.wants) == 0 {
			delete(g.streams, sender)
		}
	}

	if len(g.streams) == 0 {
		g.streams = nil
	}
}

// reportGaps reports as Missed the broadcasts that are lacking before one that expires. They are older still, so nobody
// keeps them. Numbers before the first broadcast that arrived are no gap: the node may have joined later.
func (g *group) reportGaps(e *entry) {
	s := e.stream
	if e.number <= s.checked {
		return
	}

	for _, gap := range s.seen.lacks(numberRange{max(s.checked, s.seen[0].first), e.number}) {
		g.missed(s.span(gap.first, gap.last))
	}

	s.checked = e.number
}

func (g *group) missed(span Span) {
	if g.subscribed {
		g.m.emit(Missed{g.id, span})
	}
}

func (g *group) old(e *entry) bool { return g.m.now-e.born > g.m.cfg.Retain }

func (m *Machine) broadcast(in Broadcast) error {
	g := m.group(in.Group)
	switch limit := min(MaxPayload, m.cfg.RetainBytes-entryOverhead); {
	case m.left:
		return ErrLeft
	case g == nil || !g.subscribed:
		return fmt.Errorf("broadcast to group %d: %w", in.Group, ErrNotSubscribed)
	case len(in.Payload) > limit:
		return tooLarge(len(in.Payload), limit)
	case g.log.displaces(len(in.Payload), m.cfg.RetainBytes, m.now-m.inBeats(busyBeats)):
		return ErrBusy
	}

	g.originate(KindGossip, in.Payload)
	return nil
}

func (g *group) originate(kind Kind, payload []byte) {
	m := g.m
	if m.numbers == nil {
		m.numbers = map[Group]uint64{}
	}

	s := g.stream(Sender{m.self.ID, m.incarnation})

	// Skip numbers that have arrived from elsewhere under this node's name: seen.add takes only new ones.
	for m.numbers[g.id]++; s.seen.has(m.numbers[g.id]); {
		m.numbers[g.id]++
	}

	if len(s.children) == 0 {
		g.build(s)
	}

	g.spread(entry{stream: s, number: m.numbers[g.id], born: m.now, payload: bytes.Clone(payload), kind: kind})
}

// onGossip takes a pushed payload. l is nil if its sender has no link here; the payload counts all the same. A stream
// without a linked parent takes the first neighbour that brings something new. Any other neighbour that pushes is pruned.
func (g *group) onGossip(l *link, msg *Message) {
	m := g.m
	if msg.Age > 2*m.cfg.Retain { // its stream may be forgotten, and then it would be delivered twice
		return
	}

	s := g.stream(msg.Span.Sender)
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
	g.spread(entry{stream: s, number: number, born: m.now - msg.Age, from: from, payload: bytes.Clone(msg.Payload), hops: hops, kind: msg.Kind})
	g.supplied(s, number)
}

// spread delivers a new broadcast, keeps it, pushes it to the children, and sees to its announcement.
func (g *group) spread(e entry) {
	m := g.m
	s := e.stream
	s.seen.add(e.number)

	if e.number == s.latest() {
		s.hops = e.hops
	}

	g.log.add(e, m.cfg.RetainBytes)
	if e.kind == KindAdvert {
		m.onAdvert(e.payload, m.now-e.born)
	} else if g.subscribed && !m.formerGroups.has(g.id, s.Sender, e.number) {
		m.stats.Delivered++
		m.emit(Delivered{g.id, s.Sender, e.number, int(e.hops), e.payload})
	}

	s.children = slices.DeleteFunc(s.children, func(id machine.NodeID) bool { return g.link(id) == nil })
	for _, id := range s.children {
		if id != e.from {
			g.push(g.link(id), &e)
		}
	}

	// In a full mesh the sender reaches everybody. The others only make up for losses, at the pace of heartbeats.
	if g == m.base && m.cfg.Membership == FullMesh && e.hops > 0 {
		return
	}

	g.announceSoon()
	if m.now >= s.building || s.hints == 0 {
		return
	}

	s.hints--
	for _, l := range g.links {
		if _, eager := slices.BinarySearch(s.children, l.ID); l.up && !eager && l.ID != e.from && l.ID != s.Node {
			g.send(l.Peer, Message{Kind: KindHint, Span: e.span()})
		}
	}
}

func (g *group) push(l *link, e *entry) {
	if len(g.m.encoded) >= maxPushed {
		return
	}
	g.send(l.Peer, Message{Kind: e.kind, Span: e.span(), Age: g.m.now - e.born, Payload: e.payload})
}

// handOver pushes this node's last broadcasts before it leaves, because then nobody can graft them. Its own entries have 0
// hops. It leaves out those whose announcement the neighbour has acknowledged.
func (g *group) handOver(l *link) {
	for i := max(l.acked, g.log.first); i < g.log.end(); i++ {
		if e := &g.log.entries[i-g.log.first]; e.hops == 0 && e.kind == KindGossip {
			g.push(l, e)
		}
	}
}

func (e *entry) span() Span { return Span{e.stream.Sender, e.number, e.number, int(e.hops)} }

func (s *stream) span(first, last uint64) Span {
	return Span{Sender: s.Sender, First: first, Last: last}
}

// latest is the highest number that has arrived.
func (s *stream) latest() uint64 {
	if len(s.seen) == 0 {
		return 0
	}
	return s.seen[len(s.seen)-1].last
}

// onTree takes the messages by which neighbours shape the trees.
func (g *group) onTree(l *link, msg *Message) {
	switch msg.Kind {
	case KindHint:
		g.announced(l, msg.Span, true)
	case KindAnnounce:
		g.onAnnounce(l, msg)
	case KindAck:
		// An acknowledgement counts only if it leaves no gap after acked, so that a lost announcement is repeated.
		if msg.From <= max(l.acked, g.log.first) && l.acked < msg.To && msg.To <= g.log.end() {
			l.acked = msg.To
			l.told = max(l.told, msg.To)
			l.toldAt = g.m.now
		}
	case KindGraft:
		g.onGraft(l, msg)
	case KindPrune:
		if s := g.streams[msg.Span.Sender]; s != nil {
			s.children = slices.DeleteFunc(s.children, func(id machine.NodeID) bool { return id == l.ID })
		}
	}
}

// onGraft makes a neighbour a child. With Force it also pushes the payloads of the span that the log still has.
func (g *group) onGraft(l *link, msg *Message) {
	s := g.streams[msg.Span.Sender]
	if s == nil {
		return
	}

	if i, is := slices.BinarySearch(s.children, l.ID); !is {
		s.children = slices.Insert(s.children, i, l.ID)
	}

	if !msg.Force {
		return
	}

	size := 0
	for _, e := range g.log.find(s, msg.Span.First, msg.Span.Last) {
		if size >= maxSupplied {
			return
		}
		size += len(e.payload) + entryOverhead
		g.push(l, e)
	}
}

// graft makes a neighbour the parent in a tree, and with fetch asks it for the payloads of a span.
func (g *group) graft(s *stream, l *link, span Span, fetch bool) {
	if old := g.link(s.parent); old != nil && old != l {
		g.send(old.Peer, Message{Kind: KindPrune, Span: span})
	}
	s.parent = l.ID
	g.send(l.Peer, Message{Kind: KindGraft, Span: span, Force: fetch})
}
