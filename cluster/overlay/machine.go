package overlay

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file is the core of a node. The host calls Step with one input at a time; the machine has no I/O, lock or goroutine.
// Step passes each arriving message to its group (handle), or does the work that is due (tick). The messages that this
// produces are queued. At the end of the step, flush packs them into packets, and Step asks for the next tick.

const never = time.Duration(math.MaxInt64)

// Machine is one node of an overlay. Its host gives it a [Tick] first, and then one for each [Wake].
type Machine struct {
	cfg         Config
	self        Peer
	incarnation machine.Incarnation
	rand        *rand.Rand

	everybody   *group           // the group Everybody
	groups      []*group         // everybody first
	lastNumbers map[Group]uint64 // the number of this node's last broadcast in each group; kept after unsubscribing
	leftGroups  leftGroups
	contacts    []Peer
	left        bool
	monitors    []Peer   // the monitors that this node reports to
	monitor     *monitor // nil unless this node is a monitor
	faults      faults
	stats       Stats

	started       bool
	heartbeats    int           // heartbeats so far
	nextHeartbeat time.Duration // when the next heartbeat is due
	wake          time.Duration // the time that the last Wake asked for, until its Tick arrives

	// These fields belong to the current step.
	now     time.Duration
	out     []Effect
	queue   []queued
	encoded []byte
	decoded [3]Message // enough for most packets
}

// queued is a message for a peer, at encoded[start:end].
type queued struct {
	to         Peer
	start, end int
}

var _ machine.Machine[Input, Effect] = (*Machine)(nil)

// New returns a node that is alone, and that others can join. Each start of a node must have a greater
// incarnation than the one before. The error is a [*ConfigError].
func New(self Peer, incarnation machine.Incarnation, cfg Config, random *rand.Rand) (*Machine, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	if !self.valid() || incarnation == 0 || random == nil {
		return nil, &ConfigError{"New", "needs an id, an address of at most 255 bytes, an incarnation and a source of randomness"}
	}

	m := &Machine{cfg: cfg.WithDefaults(), self: self, incarnation: incarnation, rand: random, wake: never}
	m.everybody = m.addGroup(Everybody)
	m.everybody.subscribed = true

	if cfg.Monitor != nil {
		m.monitor = newMonitor(m, *cfg.Monitor)
	}

	return m, nil
}

func (p Peer) valid() bool { return p.ID != 0 && len(p.Addr) <= MaxAddr }

// Step implements [machine.Machine].
func (m *Machine) Step(now time.Duration, in Input, out []Effect) []Effect {
	m.now = now
	m.out = out
	if !m.started {
		m.started, m.nextHeartbeat = true, now+m.jitter(m.cfg.Heartbeat)
	}
	if err := m.handleInput(in); err != nil {
		m.emit(Refused{fmt.Errorf("overlay: %w", err)})
	}

	m.flush()
	if next := m.deadline(); next < m.wake {
		m.wake = next
		m.emit(Wake{next})
	}

	out = m.out
	m.out = nil
	return out
}

func (m *Machine) handleInput(in Input) error {
	switch in := in.(type) {
	case Tick:
		m.tick()
	case Receive:
		m.receive(in)
	case Unreachable:
		for _, g := range m.groups {
			if l := g.link(in.Node); l != nil {
				g.drop(l, Failed)
			}
		}
	case Join:
		return m.join(in.Contact)
	case Forget:
		m.contacts = without(m.contacts, in.Contact)
	case Leave:
		m.leave()
	case Send:
		return m.sendDirect(in)
	case Broadcast:
		return m.broadcast(in)
	case Subscribe:
		return m.subscribe(in.Group)
	case Unsubscribe:
		if g := m.group(in.Group); g != nil && g != m.everybody {
			g.subscribed = false
			m.dropIfUnused(g)
		}
	case SetHook:
		m.faults.setHook(in.Name, in.Hook)
	case Partition:
		m.faults.partitioned = slices.Sorted(slices.Values(in.Nodes))
	case ReportTo:
		return m.remember(&m.monitors, in.Monitor, "monitors")
	}

	return nil
}

// remember adds a peer that the application names to a list, or updates its address.
func (m *Machine) remember(list *[]Peer, p Peer, listName string) error {
	switch i := index(*list, p.ID); {
	case !p.valid():
		return ErrBadPeer
	case i >= 0:
		(*list)[i] = p
	case len(*list) == MaxLinks:
		return fmt.Errorf("%w: a node has at most %d %s", ErrLimit, MaxLinks, listName)
	case p.ID != m.self.ID: // all nodes may be given the same list
		*list = append(*list, p)
	}

	return nil
}

func (m *Machine) join(contact Peer) error {
	if err := m.remember(&m.contacts, contact, "contacts"); err != nil {
		return err
	}

	m.left = false
	if contact.ID != m.self.ID {
		m.everybody.membership.join(contact)
	}

	return nil
}

func (m *Machine) leave() {
	if m.left {
		return
	}

	for _, g := range m.groups {
		g.leave()
	}

	for _, p := range m.monitors {
		// Force makes the monitor forget this node, instead of reporting it as Silent.
		m.send(p, Message{Kind: KindReport, Force: true})
	}

	m.contacts = nil
	m.left = true
}

func (m *Machine) sendDirect(in Send) error {
	to := in.To
	switch l := m.everybody.link(to.ID); {
	case m.left:
		return ErrLeft
	case !to.valid():
		return ErrBadPeer
	case len(in.Payload) > MaxPayload:
		return tooLarge(len(in.Payload), MaxPayload)
	case to.ID == m.self.ID:
		m.emit(Received{m.self, slices.Clone(in.Payload)})
		return nil
	case l != nil:
		to = l.Peer
	case m.cfg.Client || m.cfg.Membership == Static:
		return fmt.Errorf("send to %v: %w", to, ErrNoLink)
	}

	m.send(to, Message{Kind: KindDirect, Payload: in.Payload})
	return nil
}

func tooLarge(size, limit int) error {
	return fmt.Errorf("%w: it has %d bytes, and the limit is %d: send it in parts", ErrTooLarge, size, limit)
}

func (m *Machine) tick() {
	m.wake = never // each tick is answered by a Wake
	m.releaseDelayed()
	if m.nextHeartbeat <= m.now {
		m.onHeartbeatTimer()
	}

	for _, g := range m.groups {
		if g.graftAt <= m.now {
			g.graftOverdue()
		}
		if g.announceAt <= m.now {
			g.announceAll()
		}
	}
}

func (m *Machine) onHeartbeatTimer() {
	if late := m.now - m.nextHeartbeat; late > m.cfg.Heartbeat {
		// This node was paused. Its neighbours' messages may still be waiting to be read.
		for _, g := range m.groups {
			for _, l := range g.links {
				l.lastHeard = min(l.lastHeard+late, m.now)
			}
		}
	}

	m.heartbeats++
	m.leftGroups.expire(m.now)
	m.nextHeartbeat = m.now + m.cfg.Heartbeat

	for _, g := range slices.Clone(m.groups) {
		g.expire()
		if !m.left {
			g.onHeartbeatTimer()
		}
		m.dropIfUnused(g)
	}

	if m.heartbeats%reportHeartbeats == 0 && !m.left {
		m.report()
	}
}

func (m *Machine) deadline() time.Duration {
	next := m.nextHeartbeat
	for _, g := range m.groups {
		next = min(next, g.graftAt, g.announceAt)
	}

	if len(m.faults.delayed) > 0 {
		next = min(next, m.faults.delayed[0].until)
	}

	return next
}

func (m *Machine) receive(in Receive) {
	incarnation, messages, err := decode(in.Packet, m.decoded[:0])
	defer clear(m.decoded[:])

	if err != nil || !in.From.valid() || in.From.ID == m.self.ID {
		m.stats.Malformed++
		return
	}

	for i := range messages {
		for range m.filter(Incoming, in.From, incarnation, &messages[i]) {
			m.handle(in.From, incarnation, &messages[i])
		}
	}
}

func (m *Machine) handle(from Peer, incarnation machine.Incarnation, msg *Message) {
	if m.left {
		return
	}

	g := m.group(msg.Group)
	if g == nil {
		g = m.handleUnknownGroup(from, msg)
		if g == nil {
			return
		}
	}

	l := g.link(from.ID)
	// A link belongs to one incarnation of the peer. Late messages from an earlier incarnation are dropped, and a message from a
	// later incarnation ends the link.
	if l != nil && incarnation < l.incarnation {
		return
	}

	if l != nil && incarnation > l.incarnation {
		g.drop(l, Restarted)
		l = nil
	}

	switch msg.Kind {
	case KindRequest:
		g.onRequest(from, incarnation, l, msg)
	case KindAccept:
		g.onAccept(from, incarnation, l, msg)
	case KindDisconnect:
		g.onDisconnect(from, l, msg)
	case KindHeartbeat:
		g.onHeartbeat(from, l, msg)
	case KindGossip, KindAdvert:
		g.onGossip(l, msg)
	case KindHint, KindAnnounce, KindAck, KindGraft, KindPrune:
		if l != nil {
			g.onTree(l, msg)
		}
	case KindDirect:
		m.emit(Received{from, msg.Payload})
	case KindReport:
		if m.monitor != nil {
			m.monitor.onReport(from, msg)
		}
	case KindRepair:
		// Only a monitor that this node reports to may order a link.
		if index(m.monitors, from.ID) >= 0 {
			m.everybody.request(msg.Peer, true)
		}
	default:
		g.membership.handle(from, msg)
	}
}

func (m *Machine) emit(e Effect) { m.out = append(m.out, e) }

func (m *Machine) send(to Peer, msg Message) {
	for range m.filter(Outgoing, to, m.incarnation, &msg) {
		m.enqueue(to, &msg)
	}
}

func (m *Machine) enqueue(to Peer, msg *Message) {
	if msg.Kind == KindGossip {
		m.stats.Payloads++
	}

	start := len(m.encoded)
	m.encoded = appendMessage(m.encoded, msg)
	m.queue = append(m.queue, queued{to, start, len(m.encoded)})
}

// flush packs the step's messages for each peer into one packet, or into several if they are too large or too many.
func (m *Machine) flush() {
	const packetTarget = 64 << 10
	slices.SortStableFunc(m.queue, func(a, b queued) int { return cmp.Compare(a.to.ID, b.to.ID) })

	for rest := m.queue; len(rest) > 0; {
		to := rest[0].to
		n := 1
		size := rest[0].end - rest[0].start
		for ; n < min(len(rest), maxMessages) && rest[n].to.ID == to.ID && size+rest[n].end-rest[n].start <= packetTarget; n++ {
			size += rest[n].end - rest[n].start
		}

		packet := binary.AppendUvarint(make([]byte, 0, size+binary.MaxVarintLen64), uint64(m.incarnation))
		for _, q := range rest[:n] {
			packet = append(packet, m.encoded[q.start:q.end]...)
		}

		m.stats.Packets++
		m.stats.Bytes += len(packet)
		m.emit(Transmit{to, packet})
		rest = rest[n:]
	}

	m.queue = m.queue[:0]
	m.encoded = m.encoded[:0]
	if cap(m.queue) > 32 || cap(m.encoded) > 1024 { // keeps the memory of an idle node small
		m.queue = nil
		m.encoded = nil
	}
}

// jitter returns a random time from 0 to d.
func (m *Machine) jitter(d time.Duration) time.Duration {
	return time.Duration(m.rand.Int64N(int64(d) + 1))
}

// inHeartbeats returns the duration of n heartbeats.
func (m *Machine) inHeartbeats(n int) time.Duration { return time.Duration(n) * m.cfg.Heartbeat }

// sample returns up to n random elements of peers, which it reorders.
func (m *Machine) sample(peers []Peer, n int) []Peer {
	n = min(n, len(peers))
	for i := range n {
		j := i + m.rand.IntN(len(peers)-i)
		peers[i], peers[j] = peers[j], peers[i]
	}

	return peers[:n:n]
}

func index(peers []Peer, id machine.NodeID) int {
	return slices.IndexFunc(peers, func(p Peer) bool { return p.ID == id })
}

func without(peers []Peer, id machine.NodeID) []Peer {
	return slices.DeleteFunc(peers, func(p Peer) bool { return p.ID == id })
}

func byID(a, b Peer) int { return cmp.Compare(a.ID, b.ID) }

// Self is [Overlay.Self].
func (m *Machine) Self() Peer { return m.self }

// Members is [Overlay.Members].
func (m *Machine) Members() []Peer {
	members := append(m.Neighbours(Everybody), m.self)
	if h, ok := m.everybody.membership.(*hyParView); ok {
		members = append(members, h.passive...)
	}

	slices.SortFunc(members, byID)
	return slices.CompactFunc(members, func(a, b Peer) bool { return a.ID == b.ID })
}

// Neighbours is [Overlay.Neighbours].
func (m *Machine) Neighbours(id Group) []Peer {
	var peers []Peer
	if g := m.group(id); g != nil {
		for _, l := range g.links {
			if l.up {
				peers = append(peers, l.Peer)
			}
		}
	}

	return peers
}

// Stats is [Overlay.Stats].
func (m *Machine) Stats() Stats {
	s := m.stats
	for _, g := range m.groups {
		s.Retained += g.log.bytes
		s.Senders += len(g.senderStates)
	}

	return s
}
