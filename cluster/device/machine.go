package device

import (
	"cmp"
	"time"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file wires the components of a Machine together, and contains the methods that drive it: Start, Receive, Tick and Take.
// These methods only change memory and append to the outbox. Take, which ends each step, first lets the components send whatever
// has become due. doc.go lists the components.
//
// See doc.go for the terms that this file uses.

// Config configures a Machine. Only Steady and InUse may be nil.
type Config struct {
	Kinds map[string]wire.Kind
	// Now is the device's clock, in nanoseconds since 1970. It may be wrong, and may jump.
	Now func() int64
	// Steady is a monotonic clock, in nanoseconds since an arbitrary time. It never jumps, but may stand still while the device
	// sleeps.
	Steady func() int64
	Random func() uint64
	// InUse reports whether a variable which was only read must not be released now. It must not call the machine.
	InUse func(wire.ID) bool
	// Keep is how long a base is still shown after a silo last authorized the device to read it.
	Keep time.Duration
	// MaxPending limits the bytes of the pending changes.
	MaxPending int
	// MaxAcknowledged bounds the bytes of the changes that are kept after their answer, for HandBack.
	MaxAcknowledged int
	// Peers means that the device may have peers.
	Peers bool
	// Trees enables broadcast trees for changes among peers (peers_trees.go). The host must then call Tick even while there is no
	// session. Without Trees the device forwards every change to all peers, as older builds do.
	Trees bool

	faults faults
}

// faults switch safety checks off, for the tests that prove that the simulator notices.
type faults struct {
	noStaging    mutations.Switch // a base is accepted without its receipts
	sameOpening  mutations.Switch // an opening is kept across a restart
	noPeerBases  mutations.Switch // peers exchange logs without bases
	untranslated mutations.Switch // pending changes do not observe the ledger's names for the dots of earlier changes
	overtaking   mutations.Switch // a change that must go to a peer now overtakes earlier, delayed ones (peers_trees.go)

	lateDeltas        mutations.Switch // a base absorbs deltas that arrived during a push, although later changes have no answer
	forgetsAnswers    mutations.Switch // answers are not stored while their changes stay in the log
	noTombstoneCounts mutations.Switch // the change counts in a commit.Tombstone are ignored (push_reissue.go)
	noMarks           mutations.Switch // the cluster states that the device has seen (Mark) are not kept
	sameDots          mutations.Switch // dots are assumed to mean the same after the cluster has been rolled back
	earlyTimestamps   mutations.Switch // a write that only a peer's clock has confirmed is pushed before its timestamp
	fixedOffset       mutations.Switch // jumps of the clock are ignored
	prematureEdits    mutations.Switch // an edit is pushed together with the change of another opening that it builds on

	partialRollback mutations.Switch // a refusal rolls back only one change of a group
	prematureGroups mutations.Switch // a group is pushed before earlier pending changes
	unorderedGroups mutations.Switch // a peer gets a group without the changes before it
	earlyDenial     mutations.Switch // a new variable is dropped before its first change is answered
	noCuts          mutations.Switch // bases absorb an applied group one by one
	lateKeys        mutations.Switch // a group is shown before its new keys have arrived
	narrowPeers     mutations.Switch // a group is accepted from a peer that lacks some of its variables
	oldCopies       mutations.Switch // a first copy is accepted from a peer that lacks a group
}

// TickTime is the interval at which the host must call Tick.
const TickTime = 250 * time.Millisecond

// IdleTickTime is a sufficient tick interval for a Machine that is Idle. It then needs ticks only to distinguish a quiet session
// from a sleeping device.
const IdleTickTime = 30 * time.Second

// PeerID names one connection to a peer. Silo stands for the connection to a silo.
type PeerID uint64

// Silo is the PeerID of the silo.
const Silo PeerID = 0

// Machine is the state of a device from the moment at which its store is opened. It is not safe for concurrent use. Pass the
// stored records to Load, and then call Start. After any other method, Take returns what the host has to do.
type Machine struct {
	env

	// A component uses only the components that are listed before it. The one exception is bases.readInbox.
	openings     openings
	groups       groupOrder
	queue        queue
	logs         changeLogs
	refused      refusals
	acked        acknowledged
	expiryState  expiryState
	fetcher      fetcher
	ranges       ranges
	cuts         cuts
	visibleState visibleState
	leftovers    leftoverList
	history      history
	peers        peerSet
	bases        bases
	holds        holds
	peerInput    peerInput
	resubmitter  resubmitter
	pusher       pusher
}

// env is what all components of a Machine use. It has no pointer to the Machine, or to the components that embed it.
type env struct {
	config  Config
	out     outbox
	meta    metaRecord
	clock   clock
	vars    variableTable
	silo    session
	friends *friendHooks // nil without NewFriends
}

// New returns a machine that has loaded nothing.
func New(c Config) *Machine {
	m := &Machine{}
	m.config = c
	m.meta = metaRecord{out: &m.out, meta: meta{maxMessage: 1 << 20}}
	m.clock = clock{config: &m.config, out: &m.out, meta: &m.meta}
	m.vars = variableTable{config: &m.config, out: &m.out, byID: map[wire.ID]*variable{}, waiting: map[wire.ID]string{}}
	m.silo = session{out: &m.out, clock: &m.clock, vars: &m.vars}
	m.openings = openings{env: &m.env, sequences: map[commit.Sequence]*sequenceEnd{}, forked: map[commit.Sequence]bool{}}
	m.groups = groupOrder{env: &m.env, byID: map[uint64][]*entry{}}
	m.queue = queue{env: &m.env, groups: &m.groups}
	m.logs = changeLogs{env: &m.env, groups: &m.groups, queue: &m.queue}
	m.refused = refusals{env: &m.env, all: map[uint64]*refusal{}, redone: map[wire.ID]dotMap{}}
	m.acked = acknowledged{env: &m.env, logs: &m.logs}
	m.expiryState = expiryState{env: &m.env, openings: &m.openings, logs: &m.logs, reissueCutoffs: map[uint64]int64{}}
	m.fetcher = fetcher{env: &m.env, running: map[uint64][]*variable{}}
	m.ranges = ranges{env: &m.env, fetcher: &m.fetcher}
	m.cuts = cuts{env: &m.env, logs: &m.logs, ranges: &m.ranges}
	m.visibleState = visibleState{env: &m.env, cuts: &m.cuts}
	m.leftovers = leftoverList{env: &m.env, visibleState: &m.visibleState}
	m.history = history{env: &m.env, leftovers: &m.leftovers}
	m.peers = peerSet{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, fetcher: &m.fetcher, ranges: &m.ranges,
		visibleState: &m.visibleState, history: &m.history, trees: tree.NewForest[crdt.Actor, PeerID](maxRoots),
	}

	m.bases = bases{
		env: &m.env, openings: &m.openings, logs: &m.logs, refused: &m.refused, acked: &m.acked, fetcher: &m.fetcher,
		cuts: &m.cuts, visibleState: &m.visibleState, leftovers: &m.leftovers, peers: &m.peers,
	}

	m.holds = holds{
		env: &m.env, logs: &m.logs, acked: &m.acked, fetcher: &m.fetcher, ranges: &m.ranges, cuts: &m.cuts, visibleState: &m.visibleState,
		leftovers: &m.leftovers, peers: &m.peers, bases: &m.bases,
	}

	m.peerInput = peerInput{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, fetcher: &m.fetcher, ranges: &m.ranges,
		cuts: &m.cuts, history: &m.history, peers: &m.peers, bases: &m.bases, holds: &m.holds,
	}

	m.resubmitter = resubmitter{
		env: &m.env, openings: &m.openings, groups: &m.groups, queue: &m.queue, logs: &m.logs, refused: &m.refused,
		acked: &m.acked, leftovers: &m.leftovers, history: &m.history, peers: &m.peers, bases: &m.bases,
	}

	m.pusher = pusher{
		env: &m.env, openings: &m.openings, groups: &m.groups, queue: &m.queue, logs: &m.logs, refused: &m.refused,
		expiryState: &m.expiryState, fetcher: &m.fetcher, history: &m.history, bases: &m.bases, peerInput: &m.peerInput,
		resubmitter: &m.resubmitter,
	}

	if PeersLinked {
		m.bases.readInbox = m.peerInput.readInbox
	}

	return m
}

// Start completes the loading, and begins a new opening.
func (m *Machine) Start() {
	m.clock.start()
	m.holds.start()
	m.openings.noteLoaded(m.queue.entries)
	m.resubmitter.abandonForeign()

	if m.meta.cluster != "" {
		m.leftovers.discardOthers(m.meta.principal) // an earlier release may have connected as another principal
	}

	if !m.meta.ackedIntact {
		m.acked.trim(0)
		m.ranges.resetAll()
	}

	m.acked.trim(m.config.MaxAcknowledged)
	m.openings.reopen(m.meta.device == 0)

	for _, v := range m.vars.sorted() {
		if !v.chunksValid { // an earlier release has rewritten the metadata record since the chunks were stored, perhaps for another cluster
			m.vars.dropChunks(v)
		}
		v.audit.differs = v.audit.differs && !v.chunks.none()
		m.bases.mergeStaged(v) // a variable that is not held may have answered changes
	}
}

// Take returns the effects that have accumulated since the last call.
func (m *Machine) Take() Effects {
	m.bases.followCut()
	if m.friends != nil {
		m.friends.lifecycle.step()
	}

	m.pusher.send()
	m.fetcher.send()
	if m.silo.online() {
		m.clock.askIfDue()
	}

	m.peers.resumeOffers()
	m.peers.endBatches()
	return m.out.take()
}

// Idle reports whether nothing is waiting for a tick. Until that changes, the host may call Tick only once per IdleTickTime.
func (m *Machine) Idle() bool {
	if len(m.peers.all)+len(m.queue.entries)+m.logs.pending+len(m.logs.drafts) > 0 || m.cuts.behind() || m.friends != nil && !m.friends.lifecycle.idle() {
		return false
	}
	return !m.silo.online() || m.pusher.idle()
}

// Tick tells the machine that TickTime has passed.
func (m *Machine) Tick() {
	m.clock.tick()
	m.peers.maintainTrees()
	m.peerInput.retryUpdates()

	if !m.silo.online() {
		return
	}

	m.silo.noteAlive()
	m.pusher.tick()
	if m.clock.ticks%retryTicks == 0 || m.Idle() {
		m.ranges.retryOverCapacity(m.holds.ensureCapacity)
	}
}

// Receive handles a message from the silo or from a peer. After an error the host must close the connection.
func (m *Machine) Receive(from PeerID, message Message) error {
	if from == Silo && m.silo.online() {
		m.fromSilo(message)
	}

	if !PeersLinked {
		return nil
	}

	p := m.peers.find(from)
	if p == nil {
		return nil
	}
	if m.meta.ahead { // the cluster has been rolled back; the peer may have started over, and must not get what it has lost
		return &Mismatch{What: "cluster", Stored: m.meta.cluster, Found: m.meta.cluster, Earlier: true}
	}
	if m.friends != nil {
		return m.friends.peers.fromPeer(p, message)
	}

	return m.peerInput.receive(p, message)
}

// Why returns the reason why the silo does not accept a change, or why updates from the silo or a peer are not shown. It returns
// "" if nothing is wrong.
func (m *Machine) Why() string {
	if !m.silo.online() && m.peerInput.anyAhead() {
		return reasonPeerAhead
	}
	return cmp.Or(m.logs.waitingReason(), m.cuts.lagReason())
}
