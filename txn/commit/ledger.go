package commit

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config is what all replicas of one ledger must share: a difference in it makes them diverge.
type Config struct {
	// Effect applies a block's operation to a variable under the ledger's own actor. Own is that
	// actor's part of the variable, nil at first; what it returns as newOwn is kept for the next one.
	// It must be pure and deterministic, its error too; an error refuses the whole decision. It must
	// not change its arguments, nor what it returned. An empty delta is not sent to anyone. Nil: every
	// decision with operations is refused.
	Effect func(variable wire.ID, own, op []byte) (delta, newOwn []byte, err error)
	// EffectAfter is Effect for decisions that are Late; see [wire.LateLattice]. Where it returns a wire.ErrMissed the
	// decision is refused as a Conflict. Nil: past is left out.
	EffectAfter func(variable wire.ID, own, op []byte, past wire.Past) (delta, newOwn []byte, err error)
	// EffectAs is Effect for the changes of devices, under [Actor]; see [wire.NamingLattice]. Nil: every [HandIn] is Invalid.
	EffectAs func(variable wire.ID, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error)
	// Exact returns the lattice whose effects, under [Actor], replace those three in entries of [ExactFormat]. If it is nil or
	// returns no lattice, those three apply. Its errors count as those of Effect.
	Exact func(variable wire.ID, op []byte) (wire.ExactLattice, error)
	// Object returns an empty state of a variable that EffectAfter or EffectAs knows.
	Object func(variable wire.ID) wire.Object
	// Past is about how many bytes are kept of what blocks did to variables lately, for operations that were prepared
	// without it. A block that takes longer than that reaches back may be refused as a Conflict. Default 16 MiB.
	Past int
	// Silos are the founders, those that deltas are kept for from the beginning, 4,096 at most; others come
	// in by [Logged], and any goes by [Left]. A delta is kept until each silo that is in then has logged
	// it; while nobody is, nothing is kept. Silos may not change later: who is in is part of a snapshot.
	Silos []string
	// Window is how many sequences of a client are remembered, counted back from the highest; older
	// ones are Forgotten. Default 65,536. More costs memory, fewer forgets blocks that run for long
	// beside many short ones.
	Window int
	// Clients is how many clients are remembered; those that were quiet for longest give way.
	// Default 65,536.
	Clients int
	// KeptBytes bounds the kept replies of one client; those of the lowest sequences are dropped, and what became of the
	// blocks stays. Before the first entry of format 3 that is Forgotten, too. Default 16 MiB.
	KeptBytes int
	// Number says which ledger of a cluster this is. Ledger 0 gives out client numbers. The others have states and outcomes
	// alone.
	Number int
	// NewStore returns an empty store. Nil: all states are in memory. Replicas may differ in this.
	NewStore func() Store
	// Lister is zero for a ledger without lists. Replicas may differ in this too.
	Lister Lister
}

func (c Config) withDefaults() Config {
	if c.Window <= 0 {
		c.Window = 1 << 16
	}
	if c.Clients <= 0 {
		c.Clients = 1 << 16
	}
	if c.KeptBytes <= 0 {
		c.KeptBytes = 16 << 20
	}
	if c.Past <= 0 {
		c.Past = 16 << 20
	}
	return c
}

// Ledger is the replicated state machine: transactional state by key, the outcomes of blocks, and the
// deltas that blocks owe to variables. Feed it the entries of one log in order. One goroutine applies,
// drains and restores; [Ledger.Load], [Ledger.Validate], [Ledger.Snapshot] and the other readers may run
// beside it.
type Ledger struct {
	config Config

	mu         sync.RWMutex
	pos        uint64 // of the last entry applied
	hash       uint64 // chain over entries, results and deltas
	nextClient uint64
	clients    clients
	kept       *table[ID, kept]
	remembered int                     // bytes of clients and kept, as cost counts them
	states     *table[StateKey, state] // those that are not in the store
	store      Store                   // may be nil
	lists      lists
	own        *table[wire.ID, []byte]
	kinds      map[string]bool // of variables in own
	outbox     outbox
	past       past
	devices    devices
	spans      spans
	floors     floors
	format     byte     // the newest of the entries that were applied
	exact      bool     // the entry that is being applied has ExactFormat
	halted     *Unknown // why nothing more is applied
	fresh      []Delta  // made and not yet drained
	watched    uint32   // the number of the states of which watch hears
	watch      func(grain wire.ID)
	writers    []*func([]Write) // see WatchWrites
	taps       map[wire.ID][]*tap
	generation uint64 // counts restores: a capture of an older one has nothing to give back

	feed      *feed
	lastGroup uint64
	trail     Trail
	steps     []TrailStep // of the entry that is being applied, if there is a trail

	scratch scratch
	faults  faults
}

// faults switch safety checks off, for the tests that prove that the checkers notice.
type faults struct {
	skipVersions   mutations.Switch
	skipChecks     mutations.Switch
	sameVersion    func(key StateKey, current, read Attempt) bool // in place of comparing names
	answerUnlogged mutations.Switch                               // Inquire answers without recording
	firstToLog     mutations.Switch                               // the outbox waits for one silo, not for all
	blindOps       mutations.Switch                               // operations observe what their replica had, and no more

	commitTwice     mutations.Switch // an attempt may commit after another of its block has
	freeReads       mutations.Switch // a block within the ledger overwrites what a prepare has only read
	seePastPrepares mutations.Switch // Validate does not look at prepares
	cutPastPrepares mutations.Switch // nor does Cut
	noFloors        mutations.Switch // a state that is absent twice counts as absent in between
	forgetDecisions mutations.Switch // a home keeps a commit no longer than other outcomes

	anyWriter   mutations.Switch // a device may edit a text under the names of another principal
	takeOrphans mutations.Switch // an edit takes effect although what it builds on has failed
}

// maxSeq keeps sums of sequences from overflowing.
const maxSeq = 1 << 62

type client struct {
	horizon uint64 // sequences up to here are forgotten
	highest uint64 // the highest with a record; at most horizon + Window
	lowest  uint64 // none before it has a record
	records int
	bytes   int    // of kept replies
	replies uint64 // none before it has a reply of any bytes; counts from the first entry with owners on
	touched uint64 // position of the last entry that it took part in
	owner   Owner
}

type kept struct {
	committed bool
	part      bool // another block has committed that is a part of the call
	hasReply  bool
	n         uint32 // the attempt that committed, or the last that is aborted
	reply     keptReply
}

type state struct {
	version Attempt
	value   []byte
}

// NewLedger returns an empty ledger.
func NewLedger(c Config) *Ledger { return newLedger(c, c.emptyStore()) }

func (c Config) emptyStore() Store {
	if c.NewStore == nil {
		return nil
	}
	return c.NewStore()
}

func newLedger(c Config, store Store) *Ledger {
	l := &Ledger{config: c.withDefaults(), store: store}
	l.faults.blindOps = mutations.Order.Switch()
	l.reset()
	l.openLists()
	l.openDerived()
	return l
}

func (l *Ledger) reset() {
	l.pos, l.hash, l.nextClient = 0, 0, 1
	l.clients = clients{}
	l.kept, l.remembered = newTable[ID, kept](), 0
	l.states = newTable[StateKey, state]()
	l.own, l.kinds = newTable[wire.ID, []byte](), map[string]bool{}
	l.outbox = newOutbox(l.config.Silos)
	l.past, l.format, l.halted = past{}, formatV1, nil
	l.fresh, l.devices = nil, newDevices(l.store)
	if l.config.Number > 0 {
		l.format = formatV5
	}
}

// Apply applies the entry at pos of the log, from [EncodeEntry], and returns what [DecodeResults]
// reads. Positions grow; an entry at or below [Ledger.Pos] was applied before and returns nil without
// effect. Bytes that are no entry change nothing and have one Invalid result. The ledger keeps nothing
// of entry's memory.
//
// An entry that requires another build ends that, and so does a failure of the store. Nothing more is applied, and
// [Ledger.Halted] says why.
func (l *Ledger) Apply(pos uint64, entry []byte) (result []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if pos <= l.pos || l.halt() != nil {
		return nil
	}
	made := len(l.fresh)
	defer l.scratch.reset()
	cmds, err := decodeEntry(entry, &l.scratch)
	if err != nil && errors.As(err, &l.halted) {
		return nil
	}
	l.past.turn(l.pos, l.config.Past)
	before := l.pos
	l.pos = pos
	if err == nil {
		l.exact = entry[0] >= ExactFormat
		l.format = max(l.format, min(entry[0], formatV4)) // see conclude for what format 5 adds to a snapshot
	}
	rs := l.scratch.results[:0]
	if err != nil {
		rs = append(rs, invalid(err.Error()))
	}
	for _, c := range cmds {
		if d, ok := c.(*Decision); ok && d.Late || !ok && ShareOf(c).Late {
			l.past.begin(before)
		}
		rs = append(rs, l.applyCommand(c))
		if l.halt() != nil {
			return nil
		}
	}
	result = EncodeResults(rs)
	l.chain(entry, result, l.fresh[made:])
	l.tellFeed(l.fresh[made:], false)
	l.tellTrail()
	return result
}

// Halted says why nothing more is applied, nil while it is. What the ledger holds may then have a part of an entry:
// it is good for no snapshot.
func (l *Ledger) Halted() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.halt()
}

func (l *Ledger) halt() error {
	if l.halted == nil {
		return l.storeErr()
	}
	return l.halted
}

func (l *Ledger) applyCommand(c Command) Result {
	switch c := c.(type) {
	case *Decision:
		return l.decide(*c, true)
	case *Confirm:
		return l.confirm(*c)
	case Register:
		return l.register(c)
	case Decision:
		return l.decide(c, true)
	case Inquire:
		return l.inquire(c)
	case Confirm:
		return l.confirm(c)
	case End:
		l.admit(c.Client)
		l.forget(c.Client)
		return Result{Code: Done}
	case Logged:
		return l.logged(c)
	case Left:
		return l.left(c)
	case HandIn:
		return l.handIn(c)
	case Erase:
		return l.erase(c)
	}
	return l.applySpan(c)
}

func invalid(reason string) Result { return Result{Code: Invalid, Reason: reason} }

// chain extends the hash by all that this entry said and did, so that two replicas that differ in
// either differ in every later hash.
func (l *Ledger) chain(entry, result []byte, deltas []Delta) {
	var h xxh3.Hasher
	var n [8]byte
	num := func(v uint64) {
		binary.LittleEndian.PutUint64(n[:], v)
		_, _ = h.Write(n[:])
	}
	part := func(b []byte) {
		num(uint64(len(b)))
		_, _ = h.Write(b)
	}
	num(l.hash)
	num(l.pos)
	part(entry)
	part(result)
	for _, d := range deltas {
		part([]byte(d.Variable.Kind()))
		part([]byte(d.Variable.Key()))
		part(d.Bytes)
	}
	l.hash = h.Sum64()
}

// Pos is the position of the last entry applied.
func (l *Ledger) Pos() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.pos
}

// Hash chains over all entries applied, their results and deltas. Two replicas at one position with
// different hashes have diverged.
func (l *Ledger) Hash() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.hash
}

// Validate returns those of reads that do not name the committed, current version, with the current
// one, in key order: the check of a read-only block. As with [Ledger.Load], the caller first makes sure
// that this replica is as far as the log was after the block's last read. One that has halted never is: all are stale.
func (l *Ledger) Validate(reads []Read) (stale []Read) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if stale = l.doubted(l.stale(reads), reads); l.halt() != nil {
		return reads
	}
	return stale
}

// Changed says whether a block has ever changed a variable of a kind.
func (l *Ledger) Changed(kind string) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.kinds[kind]
}

// putOwn replaces what the ledger's actor keeps of a variable.
func (l *Ledger) putOwn(v wire.ID, own []byte) {
	l.own.put(v, own)
	l.kinds[v.Kind()] = true
}

func (l *Ledger) stale(reads []Read) []Read {
	if l.faults.skipVersions.On() {
		return nil
	}
	var stale []Read
	for _, r := range reads {
		current, _ := l.state(r.Key)
		same := current.version == r.Version
		if mutations.Compiled && l.faults.sameVersion != nil {
			same = l.faults.sameVersion(r.Key, current.version, r.Version)
		}
		if !same {
			stale = append(stale, Read{Key: r.Key, Version: current.version})
		}
	}
	slices.SortFunc(stale, func(a, b Read) int { return a.Key.Compare(b.Key) })
	return stale
}

// examine says whether d may commit: every version that it read is current. It refuses what it does not
// understand as a whole, and records each refusal, so that the same entry a second time cannot commit.
// Alone says that d is all of its block. Patches among the writes are values afterwards.
func (l *Ledger) examine(d Decision, alone bool) (refusal Result, ok bool) {
	id := d.Attempt.ID
	if id.Seq == 0 || id.Seq > maxSeq || d.Attempt.N == 0 || d.Attempt.N == AllAttempts {
		return invalid("no such attempt"), false
	}
	l.admit(max(id.Client, d.Call.ID.Client))
	c, known := l.clients.get(id.Client)
	if !known || id.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: d.Attempt}, false
	}
	if k, ok := l.kept.get(id); ok && !l.faults.commitTwice.On() {
		if k.committed {
			return Result{Code: AlreadyCommitted, Attempt: Attempt{ID: id, N: k.n}, Reply: k.answer(), HasReply: k.hasReply}, false
		}
		if d.Attempt.N <= k.n {
			return Result{Code: Refused, Attempt: Attempt{ID: id, N: k.n}}, false
		}
	}
	if l.isOver(d.Call) {
		l.refuse(d.Attempt, Result{})
		return Result{Code: Refused, Attempt: d.Call}, false
	}
	if reason := d.check(); reason != "" {
		return l.refuse(d.Attempt, invalid(reason)), false
	}
	switch wait, lost := l.obstacles(d, alone); {
	case len(lost) > 0:
		return l.refuse(d.Attempt, Result{Code: Conflict, Stale: lost}), false
	case wait:
		return Result{Code: Held, Attempt: d.Attempt}, false
	}
	if stale := l.stale(d.Reads); len(stale) > 0 {
		return l.refuse(d.Attempt, Result{Code: Conflict, Stale: stale}), false
	}
	if l.since(d.Checks, 0).Changed {
		return l.refuse(d.Attempt, Result{Code: Conflict, After: l.pos}), false
	}
	if err := l.expand(d.Writes); err != nil {
		return l.refuse(d.Attempt, invalid(err.Error())), false
	}
	return Result{}, l.storeErr() == nil // a patch may have missed its state
}

// decide commits d if it may.
func (l *Ledger) decide(d Decision, alone bool) Result {
	if refusal, ok := l.examine(d, alone); !ok {
		return refusal
	}
	effects, err := l.effects(d)
	switch {
	case errors.As(err, &l.halted):
		return Result{}
	case errors.Is(err, wire.ErrMissed):
		return l.refuse(d.Attempt, Result{Code: Conflict, After: l.pos})
	case err != nil:
		return l.refuse(d.Attempt, invalid(err.Error()))
	}
	l.write(d.Attempt, l.values(d.Writes))
	l.emit(effects)
	l.keep(d.Attempt.ID, kept{committed: true, n: d.Attempt.N, hasReply: d.HasReply, reply: keepReply(d.Reply)})
	l.takePart(d.Call.ID)
	return Result{Code: Committed, Attempt: d.Attempt}
}

// values gives decoded writes memory of their own.
func (l *Ledger) values(writes []Write) []Write {
	for i := range writes {
		writes[i].Value = bytes.Clone(writes[i].Value)
	}
	return writes
}

// write installs the versions that an attempt has made. It keeps their values.
func (l *Ledger) write(a Attempt, writes []Write) {
	l.addStep(writes)
	for _, w := range writes {
		if w.Delete {
			l.removeState(w.Key)
			l.floors.raise(w.Key, l.pos)
		} else {
			l.putState(w.Key, state{version: a, value: w.Value})
		}
		l.queueDerived(w)
		if l.watch != nil && w.Key.State == l.watched {
			l.watch(w.Key.Grain)
		}
	}
	if len(writes) > 0 {
		l.tellWrites(writes)
	}
}

func (l *Ledger) refuse(a Attempt, r Result) Result {
	l.keep(a.ID, kept{n: a.N})
	r.Attempt = a
	return r
}

// fewParts is how many reads are compared faster than they are put into a map.
const fewParts = 8

// isPlain says that d has few reads, of different states, and writes some of these in the same order.
func (d Decision) isPlain() bool {
	if len(d.Reads) > fewParts {
		return false
	}
	writes := d.Writes
	for i, r := range d.Reads {
		for _, earlier := range d.Reads[:i] {
			if earlier.Key == r.Key {
				return false
			}
		}
		if len(writes) > 0 && writes[0].Key == r.Key {
			writes = writes[1:]
		}
	}
	return len(writes) == 0
}

// check says what is wrong with d by itself; "" if nothing is.
func (d Decision) check() string {
	if d.isPlain() {
		return ""
	}
	written := make(map[StateKey]bool, len(d.Reads)) // has all that were read
	for i, r := range d.Reads {
		if written[r.Key] = false; len(written) == i {
			return "two reads of " + r.Key.String()
		}
	}
	for _, w := range d.Writes {
		switch twice, read := written[w.Key]; {
		case !read:
			return "a write of " + w.Key.String() + ", whose version was not read"
		case twice:
			return "two writes of " + w.Key.String()
		}
		written[w.Key] = true
	}
	return ""
}

func (l *Ledger) register(c Register) Result {
	if l.config.Number > 0 {
		return invalid("ledger 0 gives out numbers")
	}
	if l.clients.len() >= l.config.Clients {
		l.makeRoom()
	}
	n := l.nextClient
	l.nextClient++
	l.clients.put(n, client{touched: l.pos, owner: c.Owner})
	l.remembered += clientCost
	return Result{Code: Done, Client: n}
}

// inquire never says aborted of what may still commit, nor of what it does not remember.
func (l *Ledger) inquire(q Inquire) Result {
	if q.ID.Seq == 0 || q.ID.Seq > maxSeq {
		return invalid("no such sequence")
	}
	c, known := l.clients.get(q.ID.Client)
	if !known || q.ID.Seq <= c.horizon {
		return Result{Code: Forgotten, Attempt: Attempt{ID: q.ID}}
	}
	k, ok := l.kept.get(q.ID)
	if ok && (k.committed || k.part && q.N == 0) { // who names an attempt is the block's coordinator
		return Result{Code: Committed, Attempt: Attempt{ID: q.ID, N: k.n}, Reply: k.answer(), HasReply: k.hasReply}
	}
	if !ok && q.ID.Seq > c.highest && q.ID.Seq-c.highest > uint64(l.config.Window) {
		return invalid("the sequence is too far ahead of its client's") // its record would push out live ones
	}
	n := q.through(k.n)
	if !l.faults.answerUnlogged.On() {
		l.keep(q.ID, kept{n: n})
	}
	return Result{Code: Aborted, Attempt: Attempt{ID: q.ID, N: n}}
}

// through is up to which attempt q aborts where those up to n are aborted already.
func (q Inquire) through(n uint32) uint32 {
	switch {
	case q.Past > AllAttempts-n:
		return AllAttempts
	case q.Past > 0:
		return n + q.Past
	case q.N == 0:
		return AllAttempts
	}
	return max(n, q.N)
}

func (l *Ledger) confirm(q Confirm) Result {
	l.admit(q.Client)
	c, ok := l.clients.get(q.Client)
	if !ok {
		return Result{Code: Forgotten}
	}
	c.touched = l.pos
	l.raise(q.Client, &c, min(q.UpTo, maxSeq))
	l.clients.put(q.Client, c)
	return Result{Code: Done}
}
