package replica

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/keymap"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the machine's state and its entry point, Step. A local write goes straight to disseminate (broadcast.go). A
// neighbour's delta is joined at once (join), and its novelty goes to the host as a Log effect. Only when the host answers Logged
// is the novelty reported as Changed, forwarded and acknowledged (onLogged). Handlers call touch for the neighbours that may have
// something to send, and Step ends by calling sendDue (stream.go) for each of them.
//
// A novelty is the part of a delta that was new to a state. A ticket is the sequence number of a Log effect. A pass is one
// anti-entropy comparison of all variables that this node shares with a neighbour. A broadcast is a delta that travels along a
// tree (Plumtree), whose root is the node where it began. Some neighbours get only an announcement of its id, and request the
// payload with a graft. The replica peers of a variable are the neighbouring nodes that hold it too. A stream is the ordered
// sequence of frames to one neighbour, and its window holds the unacknowledged ones.

// Machine synchronises the variables of one node with its neighbours. See the package's documentation for
// what it does and package machine for how it is driven.
type Machine struct {
	cfg        Config
	now        time.Duration
	out        []Effect
	byKey      keymap.Map[wire.ID, *entry]
	index      index // all variables, for neighbours whose builds do not compare by kind
	kinds      map[string]*kind
	emptyIndex index // stays empty; stands for a kind that this node does not have

	peers       map[machine.NodeID]*peer
	sortedPeers []*peer // sorted by id
	touched     []*peer // the peers that may have something to send when the step ends
	streams     uint64  // streams begun so far
	requests    uint64  // requests sent so far

	ticket, logged uint64                // the ticket of the last Log effect; the last ticket that is durable
	unlogged       fifo[unloggedNovelty] // novelties that wait for Logged

	incarnationHash uint64 // identifies this incarnation: see the function incarnationHash
	trees           *tree.Forest[uint64, machine.NodeID]
	announcements   announcementQueue                    // announcements that wait to be sent: see broadcast.go
	seen            tree.Recent[uint64, *broadcast]      // by id
	seenUntil       time.Duration                        // when seen next forgets its older half
	missing         tree.Missing[uint64, machine.NodeID] // announced payloads that have not arrived, and the neighbours that have them

	logProgress logProgress // this node's position in the log that all nodes apply: see applied.go
	applied     appliedQueue

	hooks hooks
}

var _ machine.Machine[Input, Effect] = (*Machine)(nil)

// unloggedNovelty is a novelty between Log and Logged.
type unloggedNovelty struct {
	ticket       uint64
	entry        *entry
	novelty      []byte
	from         machine.NodeID
	otherHolders []machine.NodeID // other neighbours that have it, and so are not sent it
	broadcast    *broadcast       // nil if it did not travel along a tree
	fullDelta    []byte           // the delta as it arrived, because a broadcast is forwarded whole
}

// hooks switch off safety measures, so that tests can show that they fail without them.
type hooks struct {
	ignoreRestarts  faults.Switch       // no passes for new incarnations, and old acknowledgements stay valid for them
	stallOnNoop     faults.Switch       // a frame without a novelty does not advance the stream
	unboundedWindow faults.Switch       // the window grows without limit
	forget          faults.Switch       // frames that overflow the window are dropped and not repaired
	ackEarly        faults.Switch       // acknowledge before Logged
	unloadEarly     faults.Switch       // variables may be unloaded even while they are being logged, announced or repaired
	hash            func(Object) uint64 // instead of Object.Hash

	ackAnnounced        faults.Switch // an announcement is acknowledged before its payload has arrived
	stableEarly         faults.Switch // a root declares a broadcast stable at the first acknowledgement
	trustReplicaSetHash faults.Switch // a root is assumed to reach all of this node's replica peers
}

// New returns a machine without variables and neighbours. It panics if Self, Incarnation or Open of the
// configuration is not set. Variables that the host has already are made known with Add.
func New(cfg Config) *Machine {
	if cfg.Self == 0 || cfg.Incarnation == 0 || cfg.Open == nil {
		panic("replica: Config.Self, Incarnation and Open must be set")
	}
	cfg = cfg.withDefaults()
	return &Machine{
		cfg:   cfg,
		index: newIndex(), kinds: map[string]*kind{}, emptyIndex: newIndex(),
		peers: map[machine.NodeID]*peer{},

		incarnationHash: incarnationHash(cfg.Self, cfg.Incarnation),
		trees:           tree.NewForest[uint64, machine.NodeID](maxRoots),
		seen:            tree.Recent[uint64, *broadcast]{Limit: maxSeen},
		missing:         tree.Missing[uint64, machine.NodeID]{Wait: cfg.Retry / graftDivisor, Retry: cfg.Retry / regraftDivisor, Limit: maxAwaited},
	}
}

// Add registers a variable that the host has loaded or just created. It may be called before the first Step and between Steps.
// Without it, a variable is found only once it is written or a neighbour names it. For a key that is already known, Add reports
// that the host has changed the object. Code that joins a delta into the object directly must call Add afterwards, because hashes
// are cached.
func (m *Machine) Add(key wire.ID, object Object) {
	if e := m.byKey.Get(key); e != nil {
		m.changed(e)
		return
	}
	m.add(key, object)
}

// Count hashes a variable now, for a host that has just fetched it. Otherwise the next pass would have to, when there may be
// millions of variables scattered across memory.
func (m *Machine) Count(key wire.ID) {
	if e := m.byKey.Get(key); e != nil {
		m.count(e)
	}
}

// Object returns the object that the machine has for a key, nil when it has none.
func (m *Machine) Object(key wire.ID) Object {
	if e := m.byKey.Get(key); e != nil {
		return e.object
	}
	return nil
}

// Len is the number of variables that the machine knows, including the unloaded ones.
func (m *Machine) Len() (n int) {
	for _, k := range m.kinds {
		n += k.index.len
	}
	return n
}

// Step processes one input. See machine.Machine. Its cost is proportional to the input's content, plus one message of bounded
// size. A Tick also visits each neighbour and each missing payload.
func (m *Machine) Step(now time.Duration, in Input, out []Effect) []Effect {
	m.now = max(m.now, now)
	m.out = out

	switch in := in.(type) {
	case Local:
		m.local(in)
	case Applied:
		m.onApplied(in.Deltas)
	case Omitted:
		m.logProgress.omit(in)
	case Received:
		m.receive(in)
	case Logged:
		m.onLogged(in.Ticket)
	case PeerUp:
		m.peerUp(in)
	case PeerDown:
		if p := m.peers[in.ID]; p != nil {
			p.up = false
		}
	case PeerRemoved:
		m.peerRemoved(in.ID)
	case Replaced: // the placement of variables has changed
		m.replaced(in)
	case Evicted:
		for _, p := range m.sortedPeers {
			delete(p.unrepaired, in.Key)
			delete(p.transferring, in.Key)
		}

		if e := m.byKey.Get(in.Key); e != nil {
			m.evict(e)
		} else if k := m.kinds[in.Key.Kind()]; k != nil {
			m.dropUnloaded(k, in.Key)
		}
	case Brought: // the host has finished a transfer in chunks
		if p, e := m.peers[in.Peer], m.existingEntry(in.Key, in.Peer); p != nil && e != nil {
			delete(p.transferring, in.Key)
			m.markDirty(p, e)
		}
	case Tick:
		m.tickApplied()
		m.tickTrees()
		for _, p := range m.sortedPeers {
			m.touch(p)
		}
	default:
		panic(fmt.Sprintf("replica: unknown input %T", in))
	}

	for i := 0; i < len(m.touched); i++ { // sendDue may touch a peer again, because the end of a pass adds a frame
		p := m.touched[i]
		p.touched = false
		m.sendDue(p)
	}

	m.touched = m.touched[:0]
	out = m.out
	m.out = nil

	return out
}

func (m *Machine) local(in Local) {
	e := m.entry(in.Key, m.cfg.Self)
	if e == nil || len(in.Novelty) == 0 {
		return
	}

	m.changed(e)
	if in.Spare {
		e.redundantHash = xxh3.Hash(in.Novelty)
	}

	m.disseminate(unloggedNovelty{entry: e, novelty: in.Novelty, from: m.cfg.Self}, in.Spare)
}

// join merges a delta from a neighbour, asks the host to log the novelty, and returns the novelty. fromGraft is true if the delta
// answers a graft.
func (m *Machine) join(p *peer, e *entry, f frame, fromGraft bool) []byte {
	delta := f.delta
	bc := m.recordPayload(p, e, f, fromGraft)

	// Skip the join if the state has exactly this delta: as its last novelty with Local.Spare, or as one that waits for the log.
	if e.redundantHash != 0 && e.redundantHash == xxh3.Hash(delta) || m.isPendingDuplicate(p, e, delta) {
		return nil
	}

	novelty, err := e.object.Join(delta)
	if err != nil {
		m.reportFailure(e.key, p.id, &ObjectError{Key: e.key, Peer: p.id, Op: "join", Err: err})
		return nil
	}

	if len(novelty) == 0 {
		return nil
	}

	m.changed(e)
	m.ticket++
	e.unlogged++
	l := unloggedNovelty{ticket: m.ticket, entry: e, novelty: novelty, from: p.id, broadcast: bc, fullDelta: novelty}
	if bc != nil && !bytes.Equal(novelty, delta) {
		l.fullDelta = bytes.Clone(delta) // otherwise the delta would keep its whole message in memory
	}

	m.unlogged.push(l)
	m.effect(Log{Key: e.key, Novelty: novelty, Ticket: m.ticket})
	return novelty
}

// onLogged reports and forwards the novelties that are durable now, and acknowledges them.
func (m *Machine) onLogged(ticket uint64) {
	m.logged = max(m.logged, min(ticket, m.ticket))
	for m.unlogged.len() > 0 && m.unlogged.first().ticket <= m.logged {
		l := m.unlogged.pop()
		l.entry.unlogged--
		if l.entry.evicted {
			continue
		}

		m.effect(Changed{Key: l.entry.key, Novelty: l.novelty, From: l.from})
		m.disseminate(l, false)
	}

	for _, p := range m.sortedPeers {
		m.releaseAcks(p)
	}
}

func (m *Machine) receive(in Received) {
	p := m.peers[in.From]
	if p == nil || in.Incarnation < p.incarnation {
		return // not a neighbour yet, or an earlier incarnation of one
	}

	msg, err := decode(in.Message)
	if err != nil {
		m.reportFailure(wire.ID{}, in.From, &MessageError{From: in.From, Why: err.Error()})
		return
	}

	if msg.to != m.cfg.Incarnation {
		return // meant for the process that ran here before
	}

	if in.Incarnation > p.incarnation {
		m.resetPeer(p, in.Incarnation)
	}

	m.touch(p)
	p.supportsTrees = msg.trees

	switch {
	case msg.treeControl != nil:
		m.onTreeControl(p, msg.treeControl)
	case msg.batch != nil:
		m.onBatch(p, msg.batch, len(in.Message))
	case msg.ack != nil:
		m.onAck(p, msg.ack)
	case msg.sums != nil:
		m.onSums(p, msg.sums)
	case msg.sumsReply != nil:
		m.onSumsReply(p, msg.sumsReply)
	case msg.digests != nil:
		m.onDigests(p, msg.digests)
	case msg.answers != nil:
		m.onAnswers(p, msg.answers)
	case msg.totals != nil:
		m.onTotals(p, msg.totals)
	case msg.totalsReply != nil:
		m.onTotalsReply(p, msg.totalsReply)
	}
}

func (m *Machine) peerUp(in PeerUp) {
	if in.ID == 0 || in.ID == m.cfg.Self || in.Incarnation == 0 {
		return
	}

	p := m.peers[in.ID]
	if p == nil {
		p = &peer{id: in.ID}
		m.peers[in.ID] = p
		at, _ := slices.BinarySearchFunc(m.sortedPeers, in.ID, func(q *peer, id machine.NodeID) int { return cmp.Compare(q.id, id) })
		m.sortedPeers = slices.Insert(m.sortedPeers, at, p)
		m.sharingChanged("")
	}

	switch {
	case in.Incarnation > p.incarnation:
		m.resetPeer(p, in.Incarnation)
	case in.Incarnation == p.incarnation && !p.up:
		p.up = true
		m.resendAll(p)
	}

	m.touch(p)
}

func (m *Machine) peerRemoved(id machine.NodeID) {
	p := m.peers[id]
	if p == nil {
		return
	}

	p.up = false
	m.stopAwaiting(p)
	m.trees.Forget(id)
	delete(m.peers, id)
	m.sortedPeers = slices.DeleteFunc(m.sortedPeers, func(q *peer) bool { return q == p })
	m.sharingChanged("")
}

// sharingChanged records that Config.Shares may now answer differently, for a kind or for all.
func (m *Machine) sharingChanged(kind string) {
	for name, k := range m.kinds {
		if kind == "" || kind == name {
			k.sharingChanged()
		}
	}
}

func (m *Machine) replaced(in Replaced) {
	m.sharingChanged(in.Kind)
	for _, p := range m.sortedPeers {
		if in.Peer == 0 || p.id == in.Peer {
			m.restartPass(p, in.Kind)
			m.touch(p)
		}
	}
}

// Synced reports whether this node has caught up with the data that a neighbour had when it was found or last Replaced:
// everything that they share was compared, and what this node lacked has arrived and is durable. It is false while a variable is
// being transferred in chunks (Large) or cannot be (Failed).
func (m *Machine) Synced(id machine.NodeID) bool {
	p := m.peers[id]
	// caughtUpTicket is the last ticket at the end of the pass. syncPoint is the position in the neighbour's stream before which its
	// answers have omitted frames.
	return p != nil && p.pass.complete && p.dirty.len() == 0 && len(p.openRequests) == 0 && len(p.unrepaired)+len(p.transferring) == 0 &&
		m.logged >= p.caughtUpTicket && p.isDurableBefore(p.syncPoint)
}

// Idle reports whether nothing is in progress: every neighbour is synced, and has acknowledged all that it was sent. Neighbours
// that are down are included.
func (m *Machine) Idle() bool {
	for _, p := range m.sortedPeers {
		if !m.Synced(p.id) || p.window.len() > 0 || p.gapBytes > 0 || p.awaited.len() > 0 {
			return false
		}
	}

	return m.unlogged.len() == 0 && m.announcements.len() == 0 && m.applied.len() == 0
}

func (m *Machine) effect(e Effect) { m.out = append(m.out, e) }

func (m *Machine) reportFailure(key wire.ID, peer machine.NodeID, err error) {
	m.effect(Failed{Key: key, Peer: peer, Err: err})
}

func (m *Machine) send(p *peer, msg message) {
	if p.up {
		msg.to = p.incarnation
		msg.trees = true
		repair := msg.batch == nil && msg.ack == nil && msg.treeControl == nil
		m.effect(Send{To: p.id, Message: msg.encode(), Repair: repair, Stateless: !msg.hasDelta()})
	}
}

// touch makes Step call sendDue for p before it returns.
func (m *Machine) touch(p *peer) {
	if !p.touched {
		p.touched = true
		m.touched = append(m.touched, p)
	}
}

// fifo is a queue that reuses its memory.
type fifo[T any] struct {
	items []T
	head  int
}

func (q *fifo[T]) len() int    { return len(q.items) - q.head }
func (q *fifo[T]) first() *T   { return &q.items[q.head] }
func (q *fifo[T]) at(i int) *T { return &q.items[q.head+i] }
func (q *fifo[T]) push(item T) { q.items = append(q.items, item) }
func (q *fifo[T]) clear() {
	q.items = nil
	q.head = 0
}

func (q *fifo[T]) pop() T {
	var zero T
	item := q.items[q.head]
	q.items[q.head] = zero
	q.head++
	if q.head > len(q.items)/2 && q.head > 32 {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		q.items = q.items[:n]
		q.head = 0
	}

	return item
}
