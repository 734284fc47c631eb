package device

import (
	"cmp"
	"fmt"
	"sort"
	"strings"
	"time"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/overlay/tree"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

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

// Record is one entry of the store. A nil Value deletes it.
type Record struct {
	Key   string
	Value []byte
}

// Send is a message to be sent.
type Send struct {
	To      PeerID
	Message Message
}

// Effects are what the host of a Machine has to do.
type Effects struct {
	// Records are to be written together, after all earlier ones. They need not be durable, and may be tried again.
	Records []Record
	Sends   []Send
	// Changed are the variables that show something else now, or are held or not held anew.
	Changed []wire.ID
	// Moved says that something has happened that a caller may be waiting for.
	Moved bool
}

// Machine is one opening of a device. It is not safe for concurrent use. Give it the stored records by Load, then call
// Start. After each other method, Take returns what is to be done.
type Machine struct {
	config  Config
	meta    meta
	opening commit.Opening
	made    map[commit.Sequence]*sequence
	forked  map[commit.Sequence]bool // those of them that the ledger takes no more of
	last    uint64                   // the greatest place in the store that a change has had
	clock   clock

	variables    map[wire.ID]*variable
	drafts       []*entry // wait for the store
	queue        []*entry // in the order of their turns; some may be done or parked
	turns        uint64
	pending      int // entries in logs and backs
	applied      int // those of them that only wait for their base
	bytes        int // of entries in logs, and of drafts
	appliedBytes int
	refused      refusals
	uses         uint64 // counts the uses of variables

	groups      map[uint64][]*entry // those of each group that are in logs
	ordered     []*entry            // all from the first group on that has no answer; see barrier
	lastGrouped uint64              // the turn of the last entry of a group
	prefixes    []*prefix

	parked  []*variable        // see waiting.go
	waiting map[wire.ID]string // the waits of those variables that have one
	// How many variables are of kinds that this build lacks, and how many entries their logs have.
	undeclared, unshown int

	silo    *link // nil while there is no session
	peers   []*peer
	trees   *tree.Forest[crdt.Actor, PeerID]
	fetches uint64 // the number of the last one
	ticks   int

	// See past.go.
	marked, presented uint64    // counts the changes of the marks; its value at the last hello
	startedOver       bool      // since the last hello
	mismatch          *Mismatch // of the last silo
	metAs             string    // the principal that it has named

	kept          acknowledged
	returning     int    // variables whose backs are not empty
	returnsTo     string // the owner of the backs that were loaded
	returnsGroups bool   // a back has a change of a group
	leftovers     []*Leftover
	lastLeftover  uint64

	friends   friendly // nil without NewFriends
	ofFriends int      // the sum of that of the variables
	asks      uint64   // counts the variables that were asked for

	givesWay bool // see GiveWay

	out Effects
}

// sequence is how far the changes of this machine to one variable have come.
type sequence struct {
	number, dots uint64
	sum          uint32
}

// New returns a machine that has loaded nothing.
func New(c Config) *Machine {
	return &Machine{
		config: c, meta: meta{maxMessage: 1 << 20}, variables: map[wire.ID]*variable{}, waiting: map[wire.ID]string{},
		made: map[commit.Sequence]*sequence{}, forked: map[commit.Sequence]bool{}, trees: tree.NewForest[crdt.Actor, PeerID](maxRoots),
		refused: refusals{all: map[uint64]*refusal{}, remade: map[wire.ID]names{}}, groups: map[uint64][]*entry{},
	}
}

// Start begins a new opening.
func (m *Machine) Start() {
	m.startClock()
	m.uses += storedUses // so the first use of each variable is stored
	for _, e := range m.queue {
		if e.own {
			m.meta.born = max(m.meta.born, e.Opening.Born)
		}
	}
	if m.returning > 0 && m.returnsTo != m.owner() {
		m.abandonBacks()
	}
	if m.meta.cluster != "" {
		m.discardOthers(m.meta.principal) // an earlier release may have connected as another
	}
	if !m.meta.whole {
		m.trimAcknowledged(0)
		m.doubtPrefixes()
	}
	m.trimAcknowledged(m.config.MaxAcknowledged)
	m.reopen(m.meta.device == 0)
	for _, v := range m.sorted() {
		if !v.resumes { // an earlier release has written the header since, perhaps for another cluster
			m.dropPieces(v)
		}
		v.audit.differs = v.audit.differs && !v.pieces.none()
		m.settle(v) // one that is not held may have answered changes
	}
}

// maxOpenings is half of the openings that the ledger remembers of one device, however many it needs.
const maxOpenings = 512

// reopen begins a new opening. A store that has turned out to be a copy goes on as another device, so that the
// openings of the two do not push each other out of the ledger. So does one that is opened very often while changes wait.
func (m *Machine) reopen(asAnother bool) {
	if m.meta.openings++; asAnother || m.meta.openings > maxOpenings {
		m.meta.device, m.meta.born, m.meta.openings = m.config.Random()|1, 0, 1
	}
	m.meta.born = max(m.Now(), m.meta.born+1)
	m.opening = commit.Opening{Name: crdt.FirstOpening | crdt.Actor(m.config.Random()>>2), Device: m.meta.device, Born: m.meta.born}
	if m.config.faults.sameOpening.On() {
		m.opening.Name = crdt.FirstOpening | crdt.Actor(m.meta.device>>2)
	}
	m.storeMeta()
}

// Take returns what is to be done since it was called last.
func (m *Machine) Take() Effects {
	m.followCut()
	if m.friends != nil {
		m.friends.step()
	}
	m.handIn()
	m.fetch()
	m.checkClock()
	m.offerAfterRest()
	m.endBatches()
	out := m.out
	m.out = Effects{}
	return out
}

func (m *Machine) send(to PeerID, message Message) {
	if message.Share != nil || message.Group != nil || message.Cut != nil {
		message.Past = m.marksFor(to)
	}
	m.out.Sends = append(m.out.Sends, Send{to, message})
}

func (m *Machine) changed(v *variable) {
	m.out.Changed, m.out.Moved = append(m.out.Changed, v.id), true
}

// maxName bounds the kind and the key of a variable together, as silos do.
const maxName = 4 << 10

// known returns a variable of a kind that this build has.
func (m *Machine) known(id wire.ID) (*variable, error) {
	if n := len(id.Kind()) + len(id.Key()); n > maxName {
		return nil, fmt.Errorf("%w: its name has %d bytes, and the limit is %d", wire.ErrTooLarge, n, maxName)
	}
	if m.lattice(id) == nil {
		return nil, errNoKind{}
	}
	return m.variable(id), nil
}

func (m *Machine) lattice(id wire.ID) wire.NamingLattice {
	k := m.config.Kinds[id.Kind()].Variable()
	if k == nil {
		return nil
	}
	l, _ := k.Lattice.(wire.NamingLattice)
	return l
}

func (m *Machine) variable(id wire.ID) *variable {
	v := m.variables[id]
	if v == nil {
		v = &variable{id: id, lattice: m.lattice(id)}
		if m.variables[id] = v; v.lattice == nil {
			m.undeclared++
		}
	}
	return v
}

// tidy forgets a variable of which nothing is kept.
func (m *Machine) tidy(v *variable) {
	if v.asked || v.kept || len(v.log)+len(v.back) > 0 || m.variables[v.id] != v {
		return
	}
	if m.setWaits(v, ""); v.barred || v.denied != "" || len(v.inbox) > 0 || v.overlay != nil {
		return
	}
	if delete(m.variables, v.id); v.lattice == nil {
		m.undeclared--
	}
}

// sorted returns all variables, in an order that depends on their names alone.
func (m *Machine) sorted() []*variable { return m.those(func(*variable) bool { return true }) }

// those is sorted for some variables.
func (m *Machine) those(wanted func(*variable) bool) (all []*variable) {
	for _, v := range m.variables {
		if wanted(v) {
			all = append(all, v)
		}
	}
	sort.Slice(all, func(i, j int) bool { return compareIDs(all[i].id, all[j].id) < 0 })
	return all
}

func compareIDs(a, b wire.ID) int {
	return cmp.Or(strings.Compare(a.Kind(), b.Kind()), strings.Compare(a.Key(), b.Key()))
}

// Idle says that nothing waits for a tick. Until that changes, the host may call Tick once in IdleTickTime.
func (m *Machine) Idle() bool {
	if len(m.peers)+len(m.queue)+m.pending+len(m.drafts) > 0 || m.behind() || m.friends != nil && !m.friends.idle() {
		return false
	}
	l := m.silo
	return l == nil || l.handing == nil && len(l.later) == 0 && l.pace.used == 0 && l.pace.turns == m.turns
}

// Tick tells the machine that TickTime has passed.
func (m *Machine) Tick() {
	m.ticks++
	m.tendTrees()
	m.retryArrivals()
	l := m.silo
	if l == nil {
		return
	}
	m.stayAwake()
	l.pace.tick(m.turns)
	if l.handing != nil && m.ticks-l.sent > stallTicks {
		m.stall("the silo has not answered yet")
	}
	if m.ticks%retryTicks == 0 {
		for _, v := range l.later {
			v.paused = false
			m.wantFetch(v)
			if nothingToTry := v.unanswered() == nil && len(v.back) == 0 && !v.stale && v.fetch == 0; nothingToTry {
				m.setWaits(v, "") // a peer has brought the receipts
			}
		}
		l.later, l.retry = nil, len(m.parked) > 0
	}
	if m.ticks%retryTicks == 0 || m.Idle() {
		m.followWithRoom()
	}
}
