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

// This file wires the parts of a Machine together, and has the calls that drive it: Start, Receive, Tick and Take. Calls
// only change memory and add to the outbox. Take, which ends each step, first lets the parts send whatever has become due.
// doc.go lists the parts.

// Config is what a Machine needs. Only Steady and InUse may be nil.
type Config struct {
	Kinds map[string]wire.Kind
	// Now is the device's clock, in nanoseconds since 1970. It may be wrong, and may jump.
	Now func() int64
	// Steady is a clock that never jumps, in nanoseconds since any time. It may stand still while the device sleeps.
	Steady func() int64
	Random func() uint64
	// InUse says that a variable which was only read must not be released now. It must not call the machine.
	InUse func(wire.ID) bool
	// Keep is for how long a base is shown that no silo has confirmed.
	Keep time.Duration
	// MaxPending bounds the bytes of the changes that wait.
	MaxPending int
	// MaxAcknowledged bounds the bytes of the changes that are kept after their answer, for HandBack.
	MaxAcknowledged int
	// Peers says that the device may have peers.
	Peers bool
	// Trees lets changes travel along trees among peers. The host must then call Tick also while there is no session. Without
	// it the device passes every change on to all peers, as older builds do.
	Trees bool

	faults faults
}

// faults switch safety checks off, for the tests that prove that the simulator notices.
type faults struct {
	noStaging    mutations.Switch // a base is taken without its counts
	sameOpening  mutations.Switch // an opening is kept over a restart
	noPeerBases  mutations.Switch // peers exchange logs without bases
	untranslated mutations.Switch // pending changes do not observe what earlier ones have become
	overtaking   mutations.Switch // an urgent change leaves those behind that are held back

	lateDeltas     mutations.Switch // a base takes what has come during a hand-in, although later changes have no answer
	forgetsAnswers mutations.Switch // answers are not stored while their changes stay in the log
	uncounted      mutations.Switch // the counts of a tombstone are ignored
	noMarks        mutations.Switch // marks are not kept
	sameDots       mutations.Switch // dots are taken to mean the same after the cluster has gone back
	earlyDates     mutations.Switch // a write that only a peer's clock has confirmed is handed in before its date
	fixedOffset    mutations.Switch // jumps of the clock are ignored
	hastyEdits     mutations.Switch // an edit is handed in with the change of another opening that it builds on

	showsRest   mutations.Switch // a refusal takes back only its own change of a group
	hastyGroups mutations.Switch // a group is handed in before changes that wait
	loneGroups  mutations.Switch // a peer gets a group without the changes before it
	earlyDenial mutations.Switch // a new variable is given up before its first change is answered
	noCuts      mutations.Switch // bases take an applied group one by one
	lateKeys    mutations.Switch // a group is shown before its new keys have come
	narrowPeers mutations.Switch // a group is taken from a peer that lacks some of its variables
	oldCopies   mutations.Switch // a first copy is taken from a peer that lacks a group
}

// TickTime is how often a Machine is to be told of the passing of time.
const TickTime = 250 * time.Millisecond

// IdleTickTime is enough for a Machine that is Idle. It then needs ticks only to tell a quiet session from a device that sleeps.
const IdleTickTime = 30 * time.Second

// PeerID names one connection to a peer. Silo stands for the connection to a silo.
type PeerID uint64

// Silo is the PeerID of the silo.
const Silo PeerID = 0

// Machine is a device, from the moment at which its store is opened. It is not safe for concurrent use. Give it the stored records by
// Load, then call Start. After each other method, Take returns what is to be done.
type Machine struct {
	env

	// A part uses only the parts that are listed before it. The one exception is bases.readInbox.
	openings  openings
	groups    groupOrder
	queue     queue
	logs      changeLogs
	refused   refusals
	kept      acknowledged
	ageing    ageing
	fetcher   fetcher
	ranges    ranges
	cuts      cuts
	display   display
	leftovers leftoverList
	history   history
	peers     peerSet
	bases     bases
	holds     holds
	peerInput peerInput
	handBack  handBack
	handIns   handIns
}

// env is what all parts of a Machine use. It has no pointer to the Machine, or to the parts that embed it.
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
	m.openings = openings{env: &m.env, made: map[commit.Sequence]*sequenceEnd{}, forked: map[commit.Sequence]bool{}}
	m.groups = groupOrder{env: &m.env, byID: map[uint64][]*entry{}}
	m.queue = queue{env: &m.env, groups: &m.groups}
	m.logs = changeLogs{env: &m.env, groups: &m.groups, queue: &m.queue}
	m.refused = refusals{env: &m.env, all: map[uint64]*refusal{}, remade: map[wire.ID]names{}}
	m.kept = acknowledged{env: &m.env, logs: &m.logs}
	m.ageing = ageing{env: &m.env, openings: &m.openings, logs: &m.logs, horizons: map[uint64]int64{}}
	m.fetcher = fetcher{env: &m.env, running: map[uint64][]*variable{}}
	m.ranges = ranges{env: &m.env, fetcher: &m.fetcher}
	m.cuts = cuts{env: &m.env, logs: &m.logs, ranges: &m.ranges}
	m.display = display{env: &m.env, cuts: &m.cuts}
	m.leftovers = leftoverList{env: &m.env, display: &m.display}
	m.history = history{env: &m.env, leftovers: &m.leftovers}
	m.peers = peerSet{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, fetcher: &m.fetcher, ranges: &m.ranges,
		display: &m.display, history: &m.history, trees: tree.NewForest[crdt.Actor, PeerID](maxRoots),
	}

	m.bases = bases{
		env: &m.env, openings: &m.openings, logs: &m.logs, refused: &m.refused, kept: &m.kept, fetcher: &m.fetcher,
		cuts: &m.cuts, display: &m.display, leftovers: &m.leftovers, peers: &m.peers,
	}

	m.holds = holds{
		env: &m.env, logs: &m.logs, kept: &m.kept, fetcher: &m.fetcher, ranges: &m.ranges, cuts: &m.cuts, display: &m.display,
		leftovers: &m.leftovers, peers: &m.peers, bases: &m.bases,
	}

	m.peerInput = peerInput{
		env: &m.env, openings: &m.openings, groups: &m.groups, logs: &m.logs, fetcher: &m.fetcher, ranges: &m.ranges,
		cuts: &m.cuts, history: &m.history, peers: &m.peers, bases: &m.bases, holds: &m.holds,
	}

	m.handBack = handBack{
		env: &m.env, openings: &m.openings, groups: &m.groups, queue: &m.queue, logs: &m.logs, refused: &m.refused,
		kept: &m.kept, leftovers: &m.leftovers, history: &m.history, peers: &m.peers, bases: &m.bases,
	}

	m.handIns = handIns{
		env: &m.env, openings: &m.openings, groups: &m.groups, queue: &m.queue, logs: &m.logs, refused: &m.refused,
		ageing: &m.ageing, fetcher: &m.fetcher, history: &m.history, bases: &m.bases, peerInput: &m.peerInput,
		handBack: &m.handBack,
	}

	if PeersLinked {
		m.bases.readInbox = m.peerInput.readInbox
	}

	return m
}

// Start ends the loading, and begins a new opening.
func (m *Machine) Start() {
	m.clock.start()
	m.holds.start()
	m.openings.noteLoaded(m.queue.entries)
	m.handBack.abandonForeign()

	if m.meta.cluster != "" {
		m.leftovers.discardOthers(m.meta.principal) // an earlier release may have connected as another
	}

	if !m.meta.whole {
		m.kept.trim(0)
		m.ranges.doubtAll()
	}

	m.kept.trim(m.config.MaxAcknowledged)
	m.openings.reopen(m.meta.device == 0)

	for _, v := range m.vars.sorted() {
		if !v.resumes { // an earlier release has written the header since, perhaps for another cluster
			m.vars.dropPieces(v)
		}
		v.audit.differs = v.audit.differs && !v.pieces.none()
		m.bases.settle(v) // one that is not held may have answered changes
	}
}

// Take returns what is to be done since it was called last.
func (m *Machine) Take() Effects {
	m.bases.followCut()
	if m.friends != nil {
		m.friends.life.step()
	}

	m.handIns.send()
	m.fetcher.send()
	if m.silo.online() {
		m.clock.askIfDue()
	}

	m.peers.resumeOffers()
	m.peers.endBatches()
	return m.out.take()
}

// Idle says that nothing waits for a tick. Until that changes, the host may call Tick once in IdleTickTime.
func (m *Machine) Idle() bool {
	if len(m.peers.all)+len(m.queue.entries)+m.logs.pending+len(m.logs.drafts) > 0 || m.cuts.behind() || m.friends != nil && !m.friends.life.idle() {
		return false
	}
	return !m.silo.online() || m.handIns.idle()
}

// Tick tells the machine that TickTime has passed.
func (m *Machine) Tick() {
	m.clock.tick()
	m.peers.tendTrees()
	m.peerInput.retryArrivals()

	if !m.silo.online() {
		return
	}

	m.silo.stayAwake()
	m.handIns.tick()
	if m.clock.ticks%retryTicks == 0 || m.Idle() {
		m.ranges.followWithRoom(m.holds.findRoom)
	}
}

// Receive takes a message of the silo or of a peer. After an error the connection is to be ended.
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
	if m.meta.ahead { // the peer may have started over, and must not get what the cluster has lost
		return &Mismatch{What: "cluster", Stored: m.meta.cluster, Found: m.meta.cluster, Earlier: true}
	}
	if m.friends != nil {
		return m.friends.peers.fromPeer(p, message)
	}

	return m.peerInput.receive(p, message)
}

// Why says why the silo does not take a change, or why news of the silo or of a peer is not shown; "" if nothing is wrong.
func (m *Machine) Why() string {
	if !m.silo.online() && m.peerInput.anyAhead() {
		return whyAhead
	}
	return cmp.Or(m.logs.whyWaiting(), m.cuts.whyBehind())
}
