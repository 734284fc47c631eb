package spread

import (
	"fmt"
	"maps"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the machine's state, its entry points, and the dispatch of incoming records. The links belong to a spanning.Net,
// which calls handleRecord for each record, and serve for each link at a tick. The ends of a new link first exchange hashes of
// their builds, to agree on the kinds that may cross it. Each tick then sends the novelties (variables.go), the interests and
// barriers (route.go), and the deliveries (deliver.go).
//
// A node's interest is the set of variables that it wants, and a novelty is the new part of a delta. A node holds a kind completely
// if it holds all its keys. When it stops holding or forwarding a variable, it delivers the variable to a node that wants it. A
// barrier is a request to catch up with the neighbours, for which a marker is sent back and forth on each link.

// Kind is a variable or a family that the node's build has.
type Kind struct {
	Lattice wire.NamingLattice
	// Counter reports whether the states are those of crdt.GCounter.
	Counter bool
	Schema  []byte
}

// Config describes one incarnation of a node.
type Config struct {
	Self machine.NodeID
	// Incarnation must be greater at each start.
	Incarnation machine.Incarnation
	Kinds       map[string]Kind
	Mode        deltasync.Mode
	Random      func() uint64
	// Fits returns an error if this build would misread data with a neighbour's schema of a kind.
	Fits func(kind string, schema []byte) error
	// Entries, which may be nil, returns how many entries a delta counts as in the statistics. A counter's delta counts as its
	// number of per-replica counts.
	Entries func(kind string, delta []byte) int

	// These switch a mechanism off, so that tests can show that it is needed.
	noComparing, noForwarding, noHandover, noDelivering faults.Switch
}

// Effects lists the actions that the host has to perform.
type Effects struct {
	Sends   []Send
	Changes []Change
	// Receipts must be passed to [Machine.Confirm] only once all Changes so far are stored. They may be dropped.
	Receipts []Receipt
	// Delivered lists variables outside the interest that other nodes have stored completely.
	Delivered []wire.ID
	// Stranded are forwarded variables that no interested node has received. The host stores them, and gives them to
	// [Machine.Deliver] after each restart until they are Delivered.
	Stranded []Stranded
	// Failures are the errors of links that have been reset.
	Failures []error
}

// Send is a frame for a neighbour. It may be lost, duplicated or reordered.
type Send struct {
	To    machine.NodeID
	Frame []byte
	// Entries sums Config.Entries of the deltas that end in the frame.
	Entries int
}

// Stranded is a forwarded variable, outside the interest, that the host has to store. Its state must not be changed.
type Stranded struct {
	ID    wire.ID
	State wire.Object
}

// Change reports that a variable of the node's interest has changed. Novelty is the part of the delta that was new.
type Change struct {
	ID      wire.ID
	Novelty []byte
}

type link = spanning.Link[neighbour]

// neighbour is the state of a link.
type neighbour struct {
	sentBuild, handshakeDone bool             // whether this node has sent the hash of its build; whether compatibleKinds is known
	compatibleKinds          Scope            // the kinds that both builds read in the same way
	warnings                 map[string]error // by kind

	sentKindCount, kindCount int    // how many kinds are held completely: this node's announced number, and the peer's
	sentLoad, load           uint64 // the load that this node has announced, and the peer's load: see balance

	splitTicks                 int   // for how many ticks the two ends have reported different roots
	used, usedByPeer           bool  // whether the link is in this node's tree; whether it is in the peer's tree
	sentInterest, peerInterest Scope // what this side of the link wants; what the peer's side wants
	scope                      Scope // what both want

	pending                         []pendingAnswer
	packer, unpacker                spanning.Packer
	queuedBarrier, confirmedBarrier uint64 // the last barrier whose marker was queued on the link; the last whose final marker has arrived
}

// Machine is one node. After each call, the host takes its [Effects]. It is not safe for concurrent use.
type Machine struct {
	cfg       Config
	buildHash uint64 // a hash of the kinds and their schemas
	allKinds  Scope  // all kinds
	net       spanning.Net[neighbour]
	ticks     uint64
	out       Effects

	interest    Scope
	kindCount   int
	routesStale bool // the interests that were sent on the links may be out of date
	leaving     bool // see Leave

	actor     crdt.Actor
	variables map[string]map[string]*variable // by kind and key
	changed   []*variable                     // the variables with unsent novelties, oldest first

	undelivered map[wire.ID]*outgoing
	outbox      []*outgoing // the same deliveries, oldest first, and some that have ended

	barrier, passedBarrier uint64 // the last barrier that was requested; the last barrier that was passed
}

// New returns a machine without neighbours, variables or interest.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg, variables: map[string]map[string]*variable{}}
	for _, name := range slices.Sorted(maps.Keys(cfg.Kinds)) {
		m.allKinds = append(m.allKinds, Region{Kind: name})
		m.variables[name] = map[string]*variable{}
	}

	kinds := m.kindsMessage()
	m.buildHash = xxh3.Hash(kinds.append(nil))

	// Toll gives the extra hops that count for a path through this node. Take receives each record, and Serve writes the records
	// that are due at a tick.
	m.net = spanning.Net[neighbour]{
		Incarnation: cfg.Incarnation, Toll: m.pathPenalty, Take: m.handleRecord, Serve: m.serve, Ended: m.linkEnded,
		Send: func(to machine.NodeID, frame []byte, entries int) {
			m.out.Sends = append(m.out.Sends, Send{to, frame, entries})
		},
		Failed: func(peer machine.NodeID, err error) {
			m.out.Failures = append(m.out.Failures, fmt.Errorf("the link to %v: %w", peer, err))
		},
	}

	m.newActor()
	return m
}

// Take returns the effects since its last call.
func (m *Machine) Take() (e Effects) {
	e = m.out
	m.out = Effects{}
	return e
}

// Up adds a neighbour.
func (m *Machine) Up(peer machine.NodeID) { m.net.Up(peer) }

// Down drops a neighbour.
func (m *Machine) Down(peer machine.NodeID) { m.net.Down(peer) }

// Receive handles a frame from a neighbour.
func (m *Machine) Receive(from machine.NodeID, frame []byte) {
	if l := m.net.Receive(from, frame); l != nil {
		m.push(l)
	}
}

// Tick tells the machine that a period has passed.
func (m *Machine) Tick() {
	m.ticks++
	for _, l := range m.net.Links() {
		l.State.splitTicks++
		if !m.net.Apart(l) { // both ends report the same root
			l.State.splitTicks = 0
		}
	}

	m.balance()
	m.advance()
	m.net.Tick()
}

// Hurry immediately sends everything that would otherwise wait for the next tick.
func (m *Machine) Hurry() {
	m.advance()
	for _, l := range m.net.Links() {
		if l.Open() {
			m.push(l)
		}
	}
}

func (m *Machine) advance() {
	m.sendNovelties()
	m.route()
	m.sendChunks()
	m.sendMarkers()
}

// push sends a link's pending records, without waiting for a tick.
func (m *Machine) push(l *link) {
	m.sendHandshake(l)
	m.sendPending(l)
	m.net.Flush(l)
}

// sendHandshake sends a neighbour the number of kinds that this node holds completely whenever that changes, and the hash of its
// build once.
func (m *Machine) sendHandshake(l *link) {
	if l.State.sentKindCount != m.kindCount { // sent first, so that the peer knows the number when the handshake ends
		l.State.sentKindCount = m.kindCount
		write(l, recordKindCount, message{Number: uint64(m.kindCount)})
	}

	if !l.State.sentBuild {
		l.State.sentBuild = true
		write(l, recordBuild, message{Number: m.buildHash})
	}
}

func (m *Machine) serve(l *link) error {
	m.sendHandshake(l)
	if len(l.State.pending) == 0 {
		m.queueStates(l)
	}

	m.sendPending(l)
	return nil
}

// queueStates queues the whole state of each variable in the link's scope. It does so only in the mode deltasync.State, where
// sendNovelties sends nothing.
func (m *Machine) queueStates(l *link) {
	if m.cfg.Mode == deltasync.State {
		for _, v := range m.inScope(l.State.scope) {
			l.State.pending = append(l.State.pending, pendingAnswer{id: v.id})
		}
	}
}

func (m *Machine) handleRecord(l *link, kind byte, body []byte) error {
	if kind == recordChunk || kind == recordReceipt {
		return m.handleDelivery(l, kind, body)
	}
	if kind > recordLoad { // a record kind from a later release
		return nil
	}

	msg, err := decodeMessage(body)
	if err != nil {
		return fmt.Errorf("%w: %w", spanning.ErrMalformed, err)
	}

	switch kind {
	case recordBuild:
		if msg.Number == m.buildHash {
			l.State.handshakeDone = true
			l.State.compatibleKinds = m.allKinds
		} else {
			write(l, recordKinds, m.kindsMessage())
		}
	case recordKindCount:
		l.State.kindCount = int(min(msg.Number, maxKindCount))
	case recordLoad:
		l.State.load = msg.Number
	case recordKinds:
		m.findCompatibleKinds(l, msg.Items)
	case recordInterest, recordUnused:
		l.State.usedByPeer, l.State.peerInterest, m.routesStale = kind == recordInterest, Union(msg.Regions), true
		m.rescope(l)
	case recordSums:
		return m.sendHashes(l, Union(msg.Regions), msg.Sums)
	case recordHashes:
		m.sendDigests(l, msg.Items)
	case recordDigests:
		for _, i := range msg.Items {
			l.State.pending = append(l.State.pending, pendingAnswer{id: i.ID, digest: i.Data})
		}
	case recordDeltas:
		return m.handleDeltas(l, msg.Items)
	case recordMarker:
		m.handleMarker(l, msg)
	}

	return nil
}

func (m *Machine) kindsMessage() (kinds message) {
	for _, r := range m.allKinds {
		kinds.Items = append(kinds.Items, item{ID: wire.NewID(r.Kind, ""), Data: m.cfg.Kinds[r.Kind].Schema})
	}
	return kinds
}

// findCompatibleKinds finds the kinds that this node can exchange with a neighbour of another build.
func (m *Machine) findCompatibleKinds(l *link, peerKinds []item) {
	var compatibleKinds []Region
	for _, i := range peerKinds {
		kind := i.ID.Kind()
		if m.variables[kind] == nil {
			l.State.setWarning(kind,
				fmt.Errorf("a neighbour has variable %s, which this build lacks and cannot forward: give all nodes the same Config.Grains", kind))
		} else if err := m.cfg.Fits(kind, i.Data); err != nil {
			l.State.setWarning(kind, fmt.Errorf("variable %s is not exchanged with a neighbour of another build: %w", kind, err))
		} else {
			compatibleKinds = append(compatibleKinds, Region{Kind: kind})
		}
	}

	l.State.handshakeDone, l.State.compatibleKinds = true, Union(compatibleKinds)
}

func (n *neighbour) setWarning(kind string, err error) {
	if n.warnings == nil {
		n.warnings = map[string]error{}
	}
	n.warnings[kind] = err
}

// Troubles returns health warnings that explain which kinds cannot be exchanged over some link, and why.
func (m *Machine) Troubles() (all []error) {
	byKind := map[string]error{}
	for _, l := range m.net.Links() {
		maps.Copy(byKind, l.State.warnings)
	}

	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		all = append(all, byKind[kind])
	}

	return all
}
