package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/actor/dial"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// Open puts a replica together: transport, storage, the adapter of the FSM (machine), raft itself, and the queue of
// proposals. It then starts the background goroutines, and Close stops them. This file also has Config, and the calls that
// propose and read.

// Server names one replica.
type Server struct {
	// ID is the store id: it names a data directory, not a process or an address.
	ID string `json:"id"`
	// Addr is host:port of the replica's consensus listener.
	Addr string `json:"addr"`
}

// Config says how to host one replica. Self, ClusterID, FSM, one of Founders and
// Identity, and one of Listener and Network are required.
type Config struct {
	// Self is this store and the address at which the others reach it, now: the
	// log may know another one, until a leader is asked to Add the new one.
	Self Server
	// Founders is the whole list of those who founded the cluster, the same on
	// each of them for ever, whoever else has become a member and wherever they
	// moved since. Empty on a store that joined: it begins with nothing and waits
	// to be added, see Join.
	Founders  []Server
	ClusterID string // connections of any other cluster are refused
	// Identity remembers whether this store is a member. Required of one that
	// joined; a founder that has none cannot tell that its log was lost, nor,
	// after a restart, that it was removed.
	Identity *Store
	// Returns says that a store which was removed may be added again: see [Store.Recall].
	Returns bool
	// Crashed says that the last incarnation of this store has died. If it led, the others may still wait for it: see crashed.go.
	Crashed bool

	// Dir holds the log (raft/) and the snapshots (snapshots/). Empty: in memory.
	Dir string
	// FS is what Dir is on. Default: the machine's files.
	FS disk.FS
	// Store is an in-memory replica's storage, where it must outlive the group
	// (tests that restart one). Ignored with Dir.
	Store *MemoryStore

	// Listener takes the other replicas' connections; the group closes it.
	Listener net.Listener
	// Network replaces Listener by a network in memory.
	Network *Network
	// Group names the group on a listener that it shares with others, see Port; each of those that connect to
	// it says that first. 0: nothing is said, the listener is the group's own.
	Group byte
	// Guard, if set, begins every connection, before anything of this package:
	// with TLS, say. Without it whoever knows the cluster's id is believed.
	Guard Guard
	// Dialer opens the TCP connections. Groups that share one share the addresses that it knows. Default: a new one.
	Dialer *dial.Dialer
	// Locate, if set, says where a store was reached last, or "": it may have moved since the log heard of it.
	Locate func(store string) string

	FSM FSM
	// CheckTables has Open read all files of a [Checkpointer]. If one is damaged, it begins with the snapshot before, if it can.
	CheckTables bool
	// Form says which form an entry has, from 1: see [Store.Require]. Nil: all entries have the first.
	Form func(entry []byte) int
	// Amend, if set, may replace entries just before the leader appends them to the log, and returns whether it has. Those
	// entries are the ones from index first on. The ones before them are already in flight. The FSM has applied all that
	// precedes these, and possibly some of them. Amend must neither keep the slice nor change an entry in place.
	Amend func(entries [][]byte, first int) bool
	// Seed, if set, is the state that a founder's empty log begins with. Only a store that founds alone may have one.
	Seed *Seed

	// Heartbeat is how long a follower waits for its leader before it stands
	// for election, and how long a leader that reaches no majority goes on
	// leading. Shorter finds a dead leader sooner and a busy one dead. Default
	// 400 ms; 300 to 500 ms is what leases are computed for.
	Heartbeat time.Duration
	// Election is how long an election may take before the next begins, at
	// least Heartbeat. Default Heartbeat, or a second with Distant.
	Election time.Duration
	// Distant says that replicas may be far apart, up to a round trip of 150 ms. See "Distant followers" in the package comment.
	Distant bool
	// CommitLag is how late a follower may learn of a commit when nothing
	// follows it. Default 20 ms.
	CommitLag time.Duration
	// Prompt has a leader tell of such a commit at once. It is for groups whose followers act on what they apply.
	Prompt bool
	// Beat is the time between a leader's heartbeats, at most a third of
	// Heartbeat. All groups with the same Beat send theirs at the same moment, so
	// a process wakes once for them. Default: a quarter of Heartbeat.
	Beat time.Duration
	// Lull suspends heartbeats and elections while a test lets time pass. It is for groups on a Network.
	Lull *idle.Clock
	// Routine says that the entries are periodic work themselves, and do not keep an idle period from beginning.
	Routine bool

	// MaxEntry is the largest entry in bytes. Default 4 MiB, at most 32 MiB.
	MaxEntry int
	// SnapshotAfter is the least size in bytes of the log since the last snapshot that makes the next one due, which is
	// never before that log is as large as the last snapshot. Default 16 MiB.
	SnapshotAfter int64
	// TrailingLogs is how many log entries (batches) stay behind a snapshot, at least. On a disk all since the snapshot
	// before it stay, so that a replica that was away for a moment needs no snapshot. Default 64.
	TrailingLogs uint64
	// Segment is the size in bytes of the log's files. Room for one is reserved beforehand. Default 8 MiB.
	Segment int

	// Fatal, if set, is called once, from any goroutine, when this replica cannot go on: its disk failed
	// (*DiskFailed), what is on it is damaged (*Damaged), the log holds what this build cannot read (*Corrupt), or a Halter has halted.
	// The group refuses everything from then on, and should be closed; the other replicas go on without it.
	Fatal func(error)
	// Halt, if set, ends when the owner finds that the replica cannot go on: its disk has stalled, say. The replica then
	// makes way for the others without waiting for the disk, and Fatal is told the cause.
	Halt context.Context

	Logger *slog.Logger // default slog.Default()

	// wrapLog lets tests make the log's storage fail or wait.
	wrapLog func(raft.LogStore) raft.LogStore
	off     switches
	// uncalled lets tests keep a new group without a leader: see callFirst.
	uncalled bool
}

func (c Config) withDefaults() Config {
	if c.Heartbeat == 0 {
		c.Heartbeat = 400 * time.Millisecond
	}

	if c.Election == 0 {
		c.Election = c.Heartbeat
		if c.Distant {
			c.Election = max(c.Heartbeat, distantElection)
		}
	}

	if c.Beat == 0 {
		c.Beat = c.Heartbeat / 4
	}
	if c.CommitLag == 0 {
		c.CommitLag = tuning.Get().CommitLag
	}
	if c.MaxEntry == 0 {
		c.MaxEntry = 4 << 20
	}
	if c.SnapshotAfter == 0 {
		c.SnapshotAfter = tuning.Get().SnapshotAfter
	}
	if c.Segment == 0 {
		c.Segment = segmentOnOS
	}
	if c.TrailingLogs == 0 {
		c.TrailingLogs = tuning.Get().TrailingLogs
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	if c.FS == nil {
		c.FS = disk.OS
	}

	return c
}

func (c Config) check() error {
	switch {
	case c.FSM == nil:
		return errors.New("consensus: Config.FSM is missing")
	case c.ClusterID == "" || len(c.ClusterID) > maxClusterID:
		return fmt.Errorf("consensus: Config.ClusterID must have 1 to %d bytes", maxClusterID)
	case (c.Listener == nil) == (c.Network == nil):
		return errors.New("consensus: exactly one of Config.Listener and Config.Network must be given")
	case c.Beat < 0 || c.Beat > c.Heartbeat/3:
		return fmt.Errorf("consensus: Config.Beat of %v is not within a third of Config.Heartbeat", c.Beat)
	case c.MaxEntry < 0 || c.MaxEntry > 32<<20:
		return fmt.Errorf("consensus: Config.MaxEntry of %d is not within 32 MiB", c.MaxEntry)
	}

	if c.Identity != nil {
		if own := c.Identity.now(); own.StoreID != c.Self.ID || own.cluster() != c.ClusterID {
			return fmt.Errorf("consensus: Config.Identity is store %s of cluster %q, this replica is %s of cluster %q",
				own.StoreID, own.cluster(), c.Self.ID, c.ClusterID)
		} else if own.Removed {
			return &StoreRemoved{StoreID: own.StoreID, ClusterID: own.ClusterID}
		}
	}

	if len(c.Founders) == 0 {
		return c.checkJoined()
	}
	if len(c.Self.ID) > maxStoreID {
		return fmt.Errorf("consensus: the id of Config.Self has %d bytes, %d are the limit", len(c.Self.ID), maxStoreID)
	}

	found := false
	seen := map[string]bool{}
	for _, s := range c.Founders {
		if s.ID == "" || s.Addr == "" || seen[s.ID] || seen[s.Addr] {
			return fmt.Errorf("consensus: founder %q at %q is incomplete or named twice", s.ID, s.Addr)
		}
		seen[s.ID], seen[s.Addr] = true, true
		found = found || s.ID == c.Self.ID
	}

	if !found || c.Self.Addr == "" {
		return fmt.Errorf("consensus: %s at %q is not among the founders %v, or has no address", c.Self.ID, c.Self.Addr, c.Founders)
	}

	return nil
}

func (c Config) checkJoined() error {
	switch {
	case c.Identity == nil:
		return errors.New("consensus: Config needs Founders, or the Identity of a store that joined")
	case c.Self.Addr == "":
		return errors.New("consensus: Config.Self has no address")
	case c.Identity.now().Joining == "":
		return errors.New("consensus: Config.Identity is a founder's, and Config.Founders is empty")
	}

	return nil
}

// Guard begins connections: each end checks the other and returns what to use
// in place of conn, or an error, after which conn is closed. It may block for
// a few seconds.
type Guard interface {
	// Dial begins conn, which was dialled to addr. It fails where another store is there; store is empty where any
	// will do.
	Dial(conn net.Conn, addr, store string) (net.Conn, error)
	Accept(conn net.Conn) (net.Conn, error)
}

// Group is one replica of the log. Its methods may be called by any number of
// goroutines.
type Group struct {
	cfg     Config
	log     *slog.Logger
	raft    *raft.Raft
	machine *machine
	roster  *roster
	queue   *queue
	storage *storage
	net     *transport

	confirmed    atomic.Uint64 // the last term in which this replica, as leader, has applied its first batch: see confirm
	leaderChecks leaderChecks

	changing chan struct{} // one token: changes of the membership, and hand-overs, go one by one

	mu      sync.Mutex
	state   Leadership
	changed chan struct{} // closed when state is replaced

	failed chan struct{} // see Failed
	closed chan struct{} // closed when Close begins
	halted chan struct{} // closed when raft has shut down
	done   chan struct{} // closed when Close has ended
	once   sync.Once
	err    error
	tasks  sync.WaitGroup // the background goroutines that Close waits for
}

// Leadership is who leads, as this replica sees it.
type Leadership struct {
	// Leader is the zero Server while none is known.
	Leader Server
	// Self says that this replica leads and has applied everything that was
	// committed before it did.
	Self bool
	// Term is the Raft term: a later leader has a greater one.
	Term uint64
}

// Open starts a replica: it restores the newest snapshot before it returns and
// applies the log after it (see Ready). A founder's empty store is set up with
// the founders as its members; one that joined waits until a leader adds it. A
// store that was removed is refused (*StoreRemoved), and so is one whose log was
// lost (*Damaged): it must not vote again. ctx bounds the start, not the group's life: Close
// ends that. The listener is closed on every path.
func Open(ctx context.Context, cfg Config) (_ *Group, err error) {
	cfg = cfg.withDefaults()
	if err := cfg.check(); err != nil {
		closeListener(cfg)
		return nil, err
	}

	if err := ctx.Err(); err != nil {
		closeListener(cfg)
		return nil, err
	}

	log := cfg.Logger.With("store", cfg.Self.ID)
	bridge := bridgeLogger(log)

	roster := newRoster(cfg)
	trans, err := newTransport(cfg, roster, log, bridge)
	if err != nil {
		closeListener(cfg)
		return nil, err
	}

	store, err := openStorage(cfg, bridge)
	if err != nil {
		return nil, errors.Join(err, trans.Close())
	}

	g := &Group{
		cfg: cfg, log: log, storage: store, net: trans,
		machine: newMachine(cfg.FSM), roster: roster,
		changing: make(chan struct{}, 1),
		changed:  make(chan struct{}),
		failed:   make(chan struct{}),
		closed:   make(chan struct{}),
		halted:   make(chan struct{}),
		done:     make(chan struct{}),
	}

	if store.disk != nil {
		ahead := &aheadLog{LogStore: store.log, net: trans}
		store.log = ahead
		store.ahead = ahead
		trans.ahead = ahead
		g.machine.ahead = ahead
	}

	if onDisk, ok := store.snapshots.(*diskSnapshots); ok {
		onDisk.damaged = g.machine.fail
		trans.snapshots.Store(onDisk)
		g.machine.checkpointer, _ = cfg.FSM.(Checkpointer)
	}

	// From here on the roster hears of each configuration that is stored.
	snapshots, err := store.watch(roster)
	if err != nil {
		return nil, errors.Join(err, trans.Close(), store.Close())
	}

	// The replica is Ready when it has applied up to end. restored says that a snapshot reaches that far.
	end, restored, err := store.end()
	if err == nil {
		err = g.guardSnapshot() // against a leader that was restored from an older copy: see mixed.go
	}

	if err != nil {
		return nil, errors.Join(err, trans.Close(), store.Close())
	}

	g.machine.follow(roster, snapshots)
	g.machine.due = newSnapshotSchedule(cfg.SnapshotAfter)

	// Raft blocks on this channel when it is full; watch never blocks.
	leading := make(chan bool, 16)
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(cfg.Self.ID)
	conf.HeartbeatTimeout = cfg.Heartbeat
	conf.LeaderLeaseTimeout = cfg.Heartbeat
	conf.ElectionTimeout = cfg.Election
	conf.CommitTimeout = cfg.CommitLag
	conf.MaxAppendEntries = appendEntries
	conf.BatchApplyCh = true
	conf.TrailingLogs = cfg.TrailingLogs
	conf.SnapshotThreshold = math.MaxUint64 // see snapshotSchedule
	conf.NotifyCh = leading
	conf.Logger = bridge
	conf.NoLegacyTelemetry = true
	conf.ShutdownOnRemove = false // a removed replica stays up, to report its removal

	g.raft, err = newRaft(conf, g.machine, store, trans)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("consensus: starting replica %s: %w", cfg.Self.ID, err), trans.Close(), store.Close())
	}

	trans.raft.Store(g.raft)
	g.machine.startFrom(end, restored)

	g.queue = &queue{
		apply:   g.apply,
		amend:   cfg.Amend,
		ready:   g.proposable,
		leader:  g.knownLeader,
		distant: &trans.distant,
		wake:    make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}

	if cfg.Prompt {
		g.queue.commits = &trans.commits
	}

	g.queue.idle.Add(1)
	go g.queue.run()
	g.machine.watch(g.fail)

	if cfg.Halt != nil {
		g.tasks.Go(g.awaitHalt)
	}

	if store.disk != nil {
		store.disk.run(g.machine.fail)
		store.ahead.raft.Store(g.raft)
	}

	// What is dropped when the channel is full is followed by something else:
	// watch reads the state anew for each.
	seen := make(chan raft.Observation, 64)
	g.raft.RegisterObserver(raft.NewObserver(seen, false, observed))
	g.tasks.Add(3)
	go g.takeSnapshots()
	go g.watch(leading, seen)
	go g.checkMembership()

	if end.index == 1 && !restored && !cfg.uncalled { // the log has only the founders: the group is new, and has no leader to wait for
		g.tasks.Add(1)
		go g.callFirst()
	}

	if cfg.Lull != nil {
		g.tasks.Go(g.followIdlePeriods)
	}

	g.tasks.Go(g.watchLeaderPort)
	if cfg.Crashed {
		g.tasks.Go(g.callSuccessor)
	}

	g.standIfAlone()
	return g, nil
}

// newRaft starts raft, which panics where it cannot read its log.
func newRaft(conf *raft.Config, m *machine, s *storage, trans *transport) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
			if s.disk != nil && s.disk.failure() != nil {
				err = s.disk.failure()
			}
		}
	}()

	return raft.NewRaft(conf, m, watchedLog{s.log, trans}, s.stable, s.snapshots, trans)
}

func (g *Group) awaitHalt() {
	select {
	case <-g.cfg.Halt.Done():
		g.machine.fail(context.Cause(g.cfg.Halt))
	case <-g.closed:
	}
}

// fail is called once when this replica cannot go on. It closes the connections, so that the others elect a leader, and ends
// the proposals in flight.
func (g *Group) fail(err error) {
	if g.isClosed() {
		return
	}
	defer close(g.failed) // after Fatal, so that the owner learns the cause first

	g.net.release() // raft would go on telling the others that it leads
	g.queue.abandon(err)
	g.refresh()
	g.log.Error("this replica of the log cannot go on", "error", err) // last: it may wait for the same disk

	if g.cfg.Fatal != nil {
		g.cfg.Fatal(err)
	}
}

// Failed is closed when this replica cannot go on: see Config.Fatal. Raft's main loop may then be blocked until Close
// (raftLog.stop), so every wait for that loop must also end on this channel.
func (g *Group) Failed() <-chan struct{} { return g.failed }

// apply hands a batch to raft. Its future ends when raft has shut down, at the latest.
func (g *Group) apply(batch []byte, patience time.Duration) raft.ApplyFuture {
	g.stir()
	return endWith(g.raft.Apply(batch, patience), g.halted)
}

// Propose submits an entry and waits for the state machine's answer. The entry
// may be reused after Propose returns. For errors see the package comment.
func (g *Group) Propose(ctx context.Context, entry []byte) (result []byte, err error) {
	if err := ctx.Err(); err != nil {
		return nil, &NotSubmitted{Cause: err}
	}

	p, err := g.submit(append([]byte(nil), entry...), false)
	if err != nil {
		return nil, err
	}

	return p.Wait(ctx)
}

// Submit queues an entry and returns at once. Entries of calls that follow one
// another reach the log in that order, or not at all: a later one may be
// applied although an earlier one was not. The entry belongs to the group.
func (g *Group) Submit(entry []byte) (*Pending, error) { return g.submit(entry, false) }

// submit queues an entry. With read it queues a ReadIndex, which adds no entry and only waits for its batch.
func (g *Group) submit(entry []byte, read bool) (*Pending, error) {
	if len(entry) > g.cfg.MaxEntry {
		return nil, &TooLarge{Size: len(entry), Limit: g.cfg.MaxEntry}
	}
	if g.isClosed() {
		return nil, ErrClosed
	}
	if err := g.proposable(); err != nil && !errors.Is(err, errUnconfirmed) {
		return nil, err
	}

	p := &Pending{entry: entry, read: read, queue: g.queue, done: make(chan struct{})}
	if err := g.queue.add(p); err != nil {
		return nil, err
	}

	return p, nil
}

// ReadIndex returns a position that no entry committed before the call lies
// beyond, and that this replica has applied. It succeeds only on the leader.
// An idle leader has a majority answer a heartbeat, and writes nothing. Otherwise
// the next batch confirms it, which may be empty. Callers at the same time share
// either. After an error nothing has happened.
func (g *Group) ReadIndex(ctx context.Context) (uint64, error) {
	if err := ctx.Err(); err != nil {
		return 0, &NotSubmitted{Cause: err}
	}
	if position, ok := g.confirmIdle(ctx); ok {
		return position, nil
	}

	p, err := g.submit(nil, true)
	if err != nil {
		return 0, err
	}

	if _, err := p.Wait(ctx); err != nil {
		var doubt *InDoubt
		if errors.As(err, &doubt) { // ctx ended; a read has no effect, so it is never in doubt
			err = &NotSubmitted{Cause: doubt.Cause}
		}
		return 0, err
	}

	return p.position, nil
}

// Barrier returns when this replica, the leader, has applied everything that
// was committed before the call.
func (g *Group) Barrier(ctx context.Context) error {
	_, err := g.ReadIndex(ctx)
	return err
}

// ClusterID is that of Config.
func (g *Group) ClusterID() string { return g.cfg.ClusterID }

// AppliedIndex is the position of the last entry that this replica applied.
func (g *Group) AppliedIndex() uint64 { return g.machine.applied() }

// WaitApplied returns when this replica has applied position.
func (g *Group) WaitApplied(ctx context.Context, position uint64) error {
	return g.machine.wait(ctx, position, g.closed)
}

// Ready is closed when the state covers everything that this replica's log held
// when it was opened: from then on it is not older than before the restart. It
// may still be older than the leader's; for that there is ReadIndex. A store
// that joins is ready once it has applied its own addition.
func (g *Group) Ready() <-chan struct{} { return g.machine.caughtUp }

// Snapshot takes a snapshot now and drops the log behind it, TrailingLogs kept. If the replica cannot go on, it returns the
// reason.
func (g *Group) Snapshot() error {
	g.stir()
	taken := make(chan error, 1) // one: the caller may have stopped waiting

	// The goroutine ends with raft at the latest.
	go func() { taken <- endWith(g.raft.Snapshot(), g.halted).Error() }()
	select {
	case err := <-taken:
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	case <-g.failed:
		return g.machine.failure()
	}
}

// Stats are figures for people and metrics.
type Stats struct {
	Leadership Leadership
	Applied    uint64 // position
	LogIndex   uint64 // end of the raft log; not a position
	Batches    uint64 // submitted here
	Entries    uint64 // in those batches
	Waiting    int    // entries not submitted yet
}

// Stats returns the figures of now.
func (g *Group) Stats() Stats {
	s := Stats{Applied: g.machine.applied(), LogIndex: g.raft.LastIndex()}
	s.Leadership, _ = g.Leadership()
	g.queue.mu.Lock()
	defer g.queue.mu.Unlock()

	s.Batches = g.queue.batches
	s.Entries = g.queue.packed
	s.Waiting = len(g.queue.waiting)

	return s
}

func (g *Group) isClosed() bool {
	select {
	case <-g.closed:
		return true
	default:
		return false
	}
}

// Close stops the replica. What waits is refused (ErrClosed), what was
// submitted is in doubt. It leaves leadership to be found vacant: call StepDown
// before for a short gap. It returns when nothing of the group runs and the
// storage is closed; later calls wait for the same and return the same.
func (g *Group) Close() error {
	g.once.Do(func() {
		close(g.closed)
		g.queue.stop()
		g.net.release() // raft waits for its calls to other replicas

		if g.storage.disk != nil {
			close(g.storage.disk.over) // ends raft's goroutines that a failed disk has blocked: see raftLog.stop
		}

		err := g.raft.Shutdown().Error()
		close(g.halted)
		g.queue.abandon(raft.ErrRaftShutdown)
		g.tasks.Wait()
		g.refresh()
		g.err = errors.Join(err, g.net.Close(), g.storage.Close())
		close(g.done)
	})

	<-g.done
	return g.err
}

func closeListener(cfg Config) {
	if cfg.Listener != nil {
		_ = cfg.Listener.Close()
	}
}
