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

// This file has the machine's state, its entry points, and the dispatch of arriving records (take). The links belong to a
// spanning.Net, which calls back take for each record, and serve for each link at a tick. A new link first exchanges hashes
// of the two builds, to agree on the kinds that may cross it. Each tick then sends the novelties (variables.go), the
// interests and barriers (route.go), and the deliveries (deliver.go).

// Kind is a variable or a family that the node's build has.
type Kind struct {
	Lattice wire.NamingLattice
	// Counter says that the states are those of crdt.GCounter.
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
	// Fits says why a neighbour's schema of a kind would be misread here.
	Fits func(kind string, schema []byte) error
	// Entries, which may be nil, weighs a delta for statistics. That of a counter weighs its rows.
	Entries func(kind string, delta []byte) int

	// These switch a mechanism off, so that tests can show that it is needed.
	noComparing, noForwarding, noHandingOver, noDelivering faults.Switch
}

// Effects is what the host has to do.
type Effects struct {
	Sends   []Send
	Changes []Change
	// Receipts are for [Machine.Confirm], once all Changes so far are stored. They may be dropped.
	Receipts []Receipt
	// Delivered names variables outside the interest of which other nodes have stored all.
	Delivered []wire.ID
	// Stranded are forwarded variables that no interested node has taken. The host stores them, and gives them to
	// [Machine.Deliver] after each restart until they are Delivered.
	Stranded []Stranded
	// Failures are faults of links, which have begun anew.
	Failures []error
}

// Send is a frame for a neighbour. It may be lost, doubled or overtaken.
type Send struct {
	To    machine.NodeID
	Frame []byte
	// Entries sums Config.Entries of the deltas that end in the frame.
	Entries int
}

// Stranded is a variable outside the interest. Its state must not be changed.
type Stranded struct {
	ID    wire.ID
	State wire.Object
}

// Change says that a variable of the node's interest has grown.
type Change struct {
	ID      wire.ID
	Novelty []byte
}

type link = spanning.Link[neighbour]

// neighbour is the state of a link.
type neighbour struct {
	greeted, agreed bool             // this node has sent the hash of its build; common is known
	common          Scope            // the kinds that both builds read alike
	troubles        map[string]error // by kind

	toldWidth, width int    // how many kinds this node, and the peer, holds wholly
	toldLoad, load   uint64 // for how many children this node, and the peer, forwards

	apart         int   // ticks for which the two ends have named different roots
	used, serving bool  // the link is in this node's tree; it is in the peer's tree
	told, heard   Scope // what this side of the link wants; what the peer's side wants
	scope         Scope // what both want

	owed              []owedAnswer
	packer, unpacker  spanning.Packer
	echoed, confirmed uint64 // the last barrier whose echo was queued on the link; the last whose echo has ended
}

// Machine is one node. After each call, the host takes its [Effects]. It is not safe for concurrent use.
type Machine struct {
	cfg   Config
	build uint64 // a hash of the kinds and their schemas
	known Scope  // all kinds
	net   spanning.Net[neighbour]
	ticks uint64
	out   Effects

	interest Scope
	width    int
	stale    bool // what the links were told may be out of date
	leaving  bool // see Leave

	actor     crdt.Actor
	variables map[string]map[string]*variable // by kind and key
	news      []*variable                     // those with novelties, oldest first

	undelivered map[wire.ID]*outgoing
	outbox      []*outgoing // the same, oldest first, and some deliveries that have ended

	barrier, passed uint64 // the last barrier that was asked for; the last that is passed
}

// New returns a machine without neighbours, variables or interest.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg, variables: map[string]map[string]*variable{}}
	for _, name := range slices.Sorted(maps.Keys(cfg.Kinds)) {
		m.known = append(m.known, Region{Kind: name})
		m.variables[name] = map[string]*variable{}
	}

	kinds := m.describe()
	m.build = xxh3.Hash(kinds.append(nil))

	m.net = spanning.Net[neighbour]{
		Incarnation: cfg.Incarnation, Toll: m.toll, Take: m.take, Serve: m.serve, Ended: m.ended,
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

// Up takes a new neighbour.
func (m *Machine) Up(peer machine.NodeID) { m.net.Up(peer) }

// Down drops a neighbour.
func (m *Machine) Down(peer machine.NodeID) { m.net.Down(peer) }

// Receive takes a frame.
func (m *Machine) Receive(from machine.NodeID, frame []byte) {
	if l := m.net.Receive(from, frame); l != nil {
		m.push(l)
	}
}

// Tick says that a period has passed.
func (m *Machine) Tick() {
	m.ticks++
	for _, l := range m.net.Links() {
		l.State.apart++
		if !m.net.Apart(l) {
			l.State.apart = 0
		}
	}

	m.balance()
	m.advance()
	m.net.Tick()
}

// Hurry sends what would wait for the next tick.
func (m *Machine) Hurry() {
	m.advance()
	for _, l := range m.net.Links() {
		if l.Open() {
			m.push(l)
		}
	}
}

func (m *Machine) advance() {
	m.sendNews()
	m.route()
	m.sendParts()
	m.sendEchoes()
}

// push sends what waits for a link, without waiting for a tick.
func (m *Machine) push(l *link) {
	m.greet(l)
	m.sendOwed(l)
	m.net.Flush(l)
}

// greet tells a neighbour this node's width whenever that changes, and the hash of its build once.
func (m *Machine) greet(l *link) {
	if l.State.toldWidth != m.width { // first, so that a peer which has agreed knows it
		l.State.toldWidth = m.width
		write(l, recordWidth, message{Number: uint64(m.width)})
	}

	if !l.State.greeted {
		l.State.greeted = true
		write(l, recordBuild, message{Number: m.build})
	}
}

func (m *Machine) serve(l *link) error {
	m.greet(l)
	if len(l.State.owed) == 0 {
		m.oweStates(l)
	}

	m.sendOwed(l)
	return nil
}

// oweStates queues the whole state of each variable in the link's scope. It does so only in the mode deltasync.State, where
// sendNews sends nothing.
func (m *Machine) oweStates(l *link) {
	if m.cfg.Mode == deltasync.State {
		for _, v := range m.inScope(l.State.scope) {
			l.State.owed = append(l.State.owed, owedAnswer{id: v.id})
		}
	}
}

func (m *Machine) take(l *link, kind byte, body []byte) error {
	if kind == recordPart || kind == recordReceipt {
		return m.takeDelivery(l, kind, body)
	}
	if kind > recordLoad { // a kind of a later release
		return nil
	}

	msg, err := decodeMessage(body)
	if err != nil {
		return fmt.Errorf("%w: %w", spanning.ErrMalformed, err)
	}

	switch kind {
	case recordBuild:
		if msg.Number == m.build {
			l.State.agreed = true
			l.State.common = m.known
		} else {
			write(l, recordKinds, m.describe())
		}
	case recordWidth:
		l.State.width = int(min(msg.Number, maxWidth))
	case recordLoad:
		l.State.load = msg.Number
	case recordKinds:
		m.agree(l, msg.Items)
	case recordInterest, recordUnused:
		l.State.serving, l.State.heard, m.stale = kind == recordInterest, Union(msg.Regions), true
		m.rescope(l)
	case recordSums:
		return m.offer(l, Union(msg.Regions), msg.Sums)
	case recordOffers:
		m.ask(l, msg.Items)
	case recordDigests:
		for _, i := range msg.Items {
			l.State.owed = append(l.State.owed, owedAnswer{id: i.ID, digest: i.Data})
		}
	case recordDeltas:
		return m.takeDeltas(l, msg.Items)
	case recordEcho:
		m.takeEcho(l, msg)
	}

	return nil
}

func (m *Machine) describe() (kinds message) {
	for _, r := range m.known {
		kinds.Items = append(kinds.Items, item{ID: wire.NewID(r.Kind, ""), Data: m.cfg.Kinds[r.Kind].Schema})
	}
	return kinds
}

// agree finds the kinds that this node can exchange with a neighbour of another build.
func (m *Machine) agree(l *link, theirs []item) {
	var common []Region
	for _, i := range theirs {
		kind := i.ID.Kind()
		if m.variables[kind] == nil {
			l.State.trouble(kind,
				fmt.Errorf("a neighbour has variable %s, which this build lacks and cannot forward: give all nodes the same Config.Grains", kind))
		} else if err := m.cfg.Fits(kind, i.Data); err != nil {
			l.State.trouble(kind, fmt.Errorf("variable %s is not exchanged with a neighbour of another build: %w", kind, err))
		} else {
			common = append(common, Region{Kind: kind})
		}
	}

	l.State.agreed, l.State.common = true, Union(common)
}

func (n *neighbour) trouble(kind string, err error) {
	if n.troubles == nil {
		n.troubles = map[string]error{}
	}
	n.troubles[kind] = err
}

// Troubles says which kinds do not cross some link, and why.
func (m *Machine) Troubles() (all []error) {
	byKind := map[string]error{}
	for _, l := range m.net.Links() {
		maps.Copy(byKind, l.State.troubles)
	}

	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		all = append(all, byKind[kind])
	}

	return all
}
