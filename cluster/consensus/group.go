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

// Open assembles a replica: transport, storage, the adapter of the FSM (fsmAdapter), raft itself, and the queue of proposals. It
// then starts the background goroutines, and Close stops them. This file also has Config, and the calls that propose and read.
//
// Several of this package's entries are packed into one entry of raft's log, a batch. A position is the sequence number of one of this
// package's entries, and differs from raft's index.

// Server identifies one replica.
type Server struct {
	// ID is the store id: it identifies a data directory, not a process or an address.
	ID string `json:"id"`
	// Addr is host:port of the replica's consensus listener.
	Addr string `json:"addr"`
}

// Config configures one replica. Self, ClusterID, FSM, one of Founders and Identity, and one of Listener and Network are
// required.
type Config struct {
	// Self is this store and its current address. The log may hold a different address until a leader is asked to Add the new
	// one.
	Self Server
	// Founders lists the initial members, which bootstrapped the cluster. It is the same on each of them and never changes, even
	// if the members or their addresses change later. It is empty on a store that joined, which starts with no state and waits to
	// be added: see Join.
	Founders  []Server
	ClusterID string // connections of any other cluster are refused
	// Identity persists whether this store is a member. It is required for a store that joined. An initial member without it
	// cannot detect that its log was lost or, after a restart, that it was removed.
	Identity *Store
	// Returns allows a store that was removed to be added again: see [Store.Recall].
	Returns bool
	// Crashed is set if the previous incarnation of this store crashed. If that was the leader, its followers may still be
	// waiting for it: see election_leader_crash.go.
	Crashed bool

	// Dir holds the log (raft/) and the snapshots (snapshots/). If it is empty, they are kept in memory.
	Dir string
	// FS is the file system that holds Dir. Default: the operating system's.
	FS disk.FS
	// Store is the storage of an in-memory replica, if that must outlive the group, as in tests that restart a replica. It is
	// ignored if Dir is set.
	Store *MemoryStore

	// Listener accepts the other replicas' connections; the group closes it.
	Listener net.Listener
	// Network replaces Listener with an in-memory network.
	Network *Network
	// Group identifies the group on a listener that it shares with other groups: see Port. Each connection begins with this byte.
	// Zero means that the listener is not shared, and no byte is sent.
	Group byte
	// Guard, if set, secures every connection, for example with TLS, before this package's own handshake. Without it, any peer
	// that knows the cluster's id is trusted.
	Guard Guard
	// Dialer opens the TCP connections. Groups that share one share the addresses that it knows. Default: a new one.
	Dialer *dial.Dialer
	// Locate, if set, returns the address where the store with the given id was last reached, or "". The store may have moved
	// since its address was written to the log.
	Locate func(store string) string

	FSM FSM
	// CheckTables makes Open verify the checksums of all files of a [Checkpointer], including its database tables (*.sst). If a
	// file is damaged, Open starts from the previous snapshot, if it can.
	CheckTables bool
	// Form returns the format version of an entry, starting at 1: see [Store.Require]. If it is nil, all entries have format 1.
	Form func(entry []byte) int
	// Amend, if set, may replace elements of entries[first:] just before the leader appends them to the log, and reports whether
	// it did. entries[:first] are already in flight. The FSM has applied everything that precedes them, and possibly some of
	// them. Amend must neither keep the slice nor modify an entry in place.
	Amend func(entries [][]byte, first int) bool
	// Seed, if set, is the state that an initial member's empty log begins with. Only a store that bootstraps alone may have one.
	Seed *Seed

	// Heartbeat is the heartbeat timeout: how long a follower waits for its leader before it starts an election, and how long a
	// leader that cannot reach a majority stays leader. A shorter timeout detects a dead leader sooner, but may mistake a busy
	// leader for a dead one. Default 400 ms; leases are designed for 300 to 500 ms.
	Heartbeat time.Duration
	// Election is how long an election may take before the next begins, at
	// least Heartbeat. Default Heartbeat, or a second with Distant.
	Election time.Duration
	// Distant is set if replicas may be far apart, up to a round trip of 150 ms. See "Distant followers" in the package comment.
	Distant bool
	// CommitLag is how late a follower may learn of a commit when no further entry follows it. Default 20 ms.
	CommitLag time.Duration
	// Prompt makes a leader announce a commit at once if no further entry follows it. It is for groups whose followers act on the
	// entries that they apply.
	Prompt bool
	// Beat is the time between a leader's heartbeats, at most a third of
	// Heartbeat. All groups with the same Beat send theirs at the same moment, so
	// a process wakes once for them. Default: a quarter of Heartbeat.
	Beat time.Duration
	// Lull suspends heartbeats and elections while a test skips idle time, which is called an idle period. It is for groups on a Network.
	Lull *idle.Clock
	// Routine is set if the entries are themselves periodic work, and so do not prevent an idle period from beginning.
	Routine bool

	// MaxEntry is the largest entry in bytes. Default 4 MiB, at most 32 MiB.
	MaxEntry int
	// SnapshotAfter is the minimum size in bytes that the log since the last snapshot must reach before the next snapshot is due.
	// That log must also be at least as large as the last snapshot. Default 16 MiB.
	SnapshotAfter int64
	// TrailingLogs is the minimum number of Raft log entries (batches) that are retained behind a snapshot. On disk, all entries
	// since the previous snapshot are retained, so that a replica that was briefly offline needs no snapshot. Default 64.
	TrailingLogs uint64
	// Segment is the size in bytes of the log's files. Each file is preallocated. Default 8 MiB.
	Segment int

	// Fatal, if set, is called once, from any goroutine, when this replica cannot continue: its disk failed (*DiskFailed), its
	// data is damaged (*Damaged), the log holds an entry that this build cannot read (*Corrupt), or a Halter has halted. The
	// group rejects every call from then on, and should be closed. The other replicas continue without it.
	Fatal func(error)
	// Halt, if set, is cancelled when the caller of Open finds that the replica cannot continue, for example because its disk has
	// stalled. The replica then lets the others take over without waiting for the disk, and Fatal is called with the cause.
	Halt context.Context

	Logger *slog.Logger // default slog.Default()

	// wrapLog lets tests make the log's storage fail or wait.
	wrapLog  func(raft.LogStore) raft.LogStore
	disabled safetySwitches // lets tests turn safety rules off
	// skipFirstElection lets tests keep a new group without a leader: see triggerFirstElection.
	skipFirstElection bool
}

func (c Config) withDefaults() Config {
	if c.Heartbeat == 0 {
		c.Heartbeat = 400 * time.Millisecond
	}

	if c.Election == 0 {
		c.Election = c.Heartbeat
		if c.Distant {
			c.Election = max(c.Heartbeat, distantElectionTimeout)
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
		c.Segment = osSegmentSize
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
		if own := c.Identity.currentState(); own.StoreID != c.Self.ID || own.cluster() != c.ClusterID {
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
			return fmt.Errorf("consensus: initial member %q at %q is incomplete or named twice", s.ID, s.Addr)
		}
		seen[s.ID], seen[s.Addr] = true, true
		found = found || s.ID == c.Self.ID
	}

	if !found || c.Self.Addr == "" {
		return fmt.Errorf("consensus: %s at %q is not among the initial members %v, or has no address", c.Self.ID, c.Self.Addr, c.Founders)
	}

	return nil
}

func (c Config) checkJoined() error {
	switch {
	case c.Identity == nil:
		return errors.New("consensus: Config needs Founders, or the Identity of a store that joined")
	case c.Self.Addr == "":
		return errors.New("consensus: Config.Self has no address")
	case c.Identity.currentState().Joining == "":
		return errors.New("consensus: Config.Identity belongs to an initial member, and Config.Founders is empty")
	}

	return nil
}

// Guard secures new connections. Each end verifies the other, and returns the connection to use in place of conn, or an error,
// after which conn is closed. Its methods may block for a few seconds.
type Guard interface {
	// Dial secures conn, which was dialled to addr. It fails if the peer is not the given store. If store is "", any peer is
	// accepted.
	Dial(conn net.Conn, addr, store string) (net.Conn, error)
	Accept(conn net.Conn) (net.Conn, error)
}

// Group is one replica of the log. Its methods may be called by any number of
// goroutines.
type Group struct {
	cfg           Config
	log           *slog.Logger
	raft          *raft.Raft
	fsmAdapter    *fsmAdapter
	memberTracker *memberTracker
	queue         *queue
	storage       *storage
	transport     *transport

	establishedTerm atomic.Uint64 // the last term in which this replica, as leader, applied its first batch: see establishLeadership
	leaderChecks    leaderChecks

	changeLock chan struct{} // capacity 1: serializes membership changes and leadership transfers

	mu      sync.Mutex
	state   Leadership
	changed chan struct{} // closed when state is replaced

	failed      chan struct{} // see Failed
	closed      chan struct{} // closed when Close begins
	raftStopped chan struct{} // closed when raft has shut down
	done        chan struct{} // closed when Close has ended
	once        sync.Once
	closeErr    error
	tasks       sync.WaitGroup // the background goroutines that Close waits for
}

// Leadership describes the current leader, as this replica sees it.
type Leadership struct {
	// Leader is the zero Server while none is known.
	Leader Server
	// Self is set if this replica is the leader, and has applied everything that was committed before its term.
	Self bool
	// Term is the Raft term: a later leader has a greater one.
	Term uint64
}

// Open starts a replica. It restores the newest snapshot before it returns, and applies the log after that snapshot in the
// background (see Ready). The empty store of an initial member is bootstrapped with Config.Founders as its members; a store that
// joined waits until a leader adds it. Open refuses a store that was removed (*StoreRemoved), and a store whose log was lost
// (*Damaged), which must not vote again. ctx bounds the startup, not the group's lifetime, which ends with Close. The listener is
// closed on every path.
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
	raftLogger := bridgeLogger(log)

	memberTracker := newMemberTracker(cfg)
	trans, err := newTransport(cfg, memberTracker, log, raftLogger)
	if err != nil {
		closeListener(cfg)
		return nil, err
	}

	store, err := openStorage(cfg, raftLogger)
	if err != nil {
		return nil, errors.Join(err, trans.Close())
	}

	g := &Group{
		cfg: cfg, log: log, storage: store, transport: trans,
		fsmAdapter: newFSMAdapter(cfg.FSM), memberTracker: memberTracker,
		changeLock:  make(chan struct{}, 1),
		changed:     make(chan struct{}),
		failed:      make(chan struct{}),
		closed:      make(chan struct{}),
		raftStopped: make(chan struct{}),
		done:        make(chan struct{}),
	}

	if store.disk != nil {
		async := &asyncLog{LogStore: store.log, transport: trans}
		store.log = async
		store.asyncLog = async
		trans.asyncLog = async
		g.fsmAdapter.asyncLog = async
	}

	if onDisk, ok := store.snapshots.(*diskSnapshots); ok {
		onDisk.onDamage = g.fsmAdapter.fail
		trans.snapshots.Store(onDisk)
		g.fsmAdapter.checkpointer, _ = cfg.FSM.(Checkpointer)
	}

	// From here on the member tracker is notified of each configuration that is stored.
	snapshots, err := store.attachTracker(memberTracker)
	if err != nil {
		return nil, errors.Join(err, trans.Close(), store.Close())
	}

	// The replica is Ready when it has applied up to end. restored is set if a snapshot reaches that far.
	end, restored, err := store.end()
	if err == nil {
		err = g.guardSnapshot() // against a leader that was restored from an older copy: see mixed_copies.go
	}

	if err != nil {
		return nil, errors.Join(err, trans.Close(), store.Close())
	}

	g.fsmAdapter.attachTracker(memberTracker, snapshots)
	g.fsmAdapter.schedule = newSnapshotSchedule(cfg.SnapshotAfter)

	// Raft blocks on this channel when it is full; watchLeadership never blocks.
	leaderCh := make(chan bool, 16)
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(cfg.Self.ID)
	conf.HeartbeatTimeout = cfg.Heartbeat
	conf.LeaderLeaseTimeout = cfg.Heartbeat
	conf.ElectionTimeout = cfg.Election
	conf.CommitTimeout = cfg.CommitLag
	conf.MaxAppendEntries = maxAppendEntries
	conf.BatchApplyCh = true
	conf.TrailingLogs = cfg.TrailingLogs
	conf.SnapshotThreshold = math.MaxUint64 // see snapshotSchedule
	conf.NotifyCh = leaderCh
	conf.Logger = raftLogger
	conf.NoLegacyTelemetry = true
	conf.ShutdownOnRemove = false // a removed replica stays up, to report its removal

	g.raft, err = newRaft(conf, g.fsmAdapter, store, trans)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("consensus: starting replica %s: %w", cfg.Self.ID, err), trans.Close(), store.Close())
	}

	trans.raft.Store(g.raft)
	g.fsmAdapter.startFrom(end, restored)

	g.queue = &queue{
		apply:   g.apply,
		amend:   cfg.Amend,
		ready:   g.checkProposable,
		leader:  g.knownLeader,
		distant: &trans.distant,
		wake:    make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}

	if cfg.Prompt {
		g.queue.commits = &trans.commits
	}

	g.queue.runner.Add(1)
	go g.queue.run()
	g.fsmAdapter.setFailureHandler(g.fail)

	if cfg.Halt != nil {
		g.tasks.Go(g.awaitHalt)
	}

	if store.disk != nil {
		store.disk.setFailureHandler(g.fsmAdapter.fail)
		store.asyncLog.raft.Store(g.raft)
	}

	// Dropping an observation when the channel is full is harmless, because other observations are still queued, and
	// watchLeadership reads the current state for each of them.
	observations := make(chan raft.Observation, 64)
	g.raft.RegisterObserver(raft.NewObserver(observations, false, isLeaderObservation))
	g.tasks.Add(3)
	go g.takeSnapshots()
	go g.watchLeadership(leaderCh, observations)
	go g.checkMembership()

	if end.index == 1 && !restored && !cfg.skipFirstElection { // only the initial configuration is logged: the group is new, and has no leader to wait for
		g.tasks.Add(1)
		go g.triggerFirstElection()
	}

	if cfg.Lull != nil {
		g.tasks.Go(g.followIdlePeriods)
	}

	g.tasks.Go(g.watchLeaderPort)
	if cfg.Crashed {
		g.tasks.Go(g.triggerSuccessorElection)
	}

	g.campaignIfOnlyVoter()
	return g, nil
}

// newRaft starts raft. Raft panics if it cannot read its log, and newRaft turns that panic into an error.
func newRaft(conf *raft.Config, m *fsmAdapter, s *storage, trans *transport) (r *raft.Raft, err error) {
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
		g.fsmAdapter.fail(context.Cause(g.cfg.Halt))
	case <-g.closed:
	}
}

// fail is called once when this replica cannot continue. It closes the connections, so that the others elect a leader, and fails
// the proposals in flight.
func (g *Group) fail(err error) {
	if g.isClosed() {
		return
	}
	defer close(g.failed) // after Fatal, so that the caller of Open learns the cause first

	g.transport.disconnect() // otherwise raft would keep acting as the leader towards the others
	g.queue.abandon(err)
	g.publishLeadership()
	g.log.Error("this replica of the log cannot continue", "error", err) // last, because logging may wait for the same disk

	if g.cfg.Fatal != nil {
		g.cfg.Fatal(err)
	}
}

// Failed is closed when this replica cannot continue: see Config.Fatal. Raft's main loop may then be blocked until Close
// (raftLog.failAndBlock), so every wait for that loop must also end on this channel.
func (g *Group) Failed() <-chan struct{} { return g.failed }

// apply submits a batch to raft. The future completes when raft has shut down, at the latest.
func (g *Group) apply(batch []byte, timeout time.Duration) raft.ApplyFuture {
	g.endIdlePeriod()
	return withShutdown(g.raft.Apply(batch, timeout), g.raftStopped)
}

// Propose submits an entry and waits for the state machine's result. The entry may be reused after Propose returns. For errors
// see the package comment.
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

// Submit queues an entry and returns at once. The entries of consecutive calls reach the log in that order, or not at all: a
// later entry may be applied although an earlier one was not. The group takes ownership of the entry.
func (g *Group) Submit(entry []byte) (*Pending, error) { return g.submit(entry, false) }

// submit queues an entry. If read is set, it queues a ReadIndex, which adds no entry and only waits for its batch.
func (g *Group) submit(entry []byte, read bool) (*Pending, error) {
	if len(entry) > g.cfg.MaxEntry {
		return nil, &TooLarge{Size: len(entry), Limit: g.cfg.MaxEntry}
	}
	if g.isClosed() {
		return nil, ErrClosed
	}
	if err := g.checkProposable(); err != nil && !errors.Is(err, errNotEstablished) {
		return nil, err
	}

	p := &Pending{entry: entry, read: read, queue: g.queue, done: make(chan struct{})}
	if err := g.queue.add(p); err != nil {
		return nil, err
	}

	return p, nil
}

// ReadIndex returns a position that covers every entry committed before the call, and that this replica has applied. It succeeds
// only on the leader. An idle leader confirms its leadership by heartbeat responses from a majority, and writes nothing.
// Otherwise the next batch, which may be empty, confirms it. Concurrent callers share the heartbeats or the batch. A failed call
// has no effect.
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
		var inDoubtErr *InDoubt
		if errors.As(err, &inDoubtErr) { // ctx ended; a read has no effect, so it is never in doubt
			err = &NotSubmitted{Cause: inDoubtErr.Cause}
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

// ClusterID returns Config.ClusterID.
func (g *Group) ClusterID() string { return g.cfg.ClusterID }

// AppliedIndex is the position of the last entry that this replica applied.
func (g *Group) AppliedIndex() uint64 { return g.fsmAdapter.appliedPosition() }

// WaitApplied returns when this replica has applied position.
func (g *Group) WaitApplied(ctx context.Context, position uint64) error {
	return g.fsmAdapter.wait(ctx, position, g.closed)
}

// Ready returns a channel that is closed when the state covers everything that this replica's log held when it was opened. From
// then on the state is not older than before the restart. It may still be older than the leader's; use ReadIndex to rule that
// out. A joining store is ready once it has applied the entry that adds it.
func (g *Group) Ready() <-chan struct{} { return g.fsmAdapter.caughtUp }

// Snapshot takes a snapshot now and truncates the log behind it, retaining TrailingLogs entries. If the replica has failed, it
// returns the failure.
func (g *Group) Snapshot() error {
	g.endIdlePeriod()
	result := make(chan error, 1) // buffered, because the caller may have stopped waiting

	// The goroutine ends when raft shuts down, at the latest.
	go func() { result <- withShutdown(g.raft.Snapshot(), g.raftStopped).Error() }()
	select {
	case err := <-result:
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	case <-g.failed:
		return g.fsmAdapter.failure()
	}
}

// Stats holds a replica's statistics, for status output and metrics.
type Stats struct {
	Leadership Leadership
	Applied    uint64 // the position of the last applied entry
	LogIndex   uint64 // end of the raft log; not a position
	Batches    uint64 // the number of batches that this replica has submitted to raft
	Entries    uint64 // in those batches
	Waiting    int    // entries not submitted yet
}

// Stats returns the current statistics.
func (g *Group) Stats() Stats {
	s := Stats{Applied: g.fsmAdapter.appliedPosition(), LogIndex: g.raft.LastIndex()}
	s.Leadership, _ = g.Leadership()
	g.queue.mu.Lock()
	defer g.queue.mu.Unlock()

	s.Batches = g.queue.batches
	s.Entries = g.queue.packedEntries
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

// Close stops the replica. Waiting entries fail with ErrClosed, and submitted entries are in doubt. Close does not transfer
// leadership, so the other replicas must detect that the leader is gone; call StepDown first to shorten that gap. Close returns
// when all of the group's goroutines have ended and the storage is closed. Later calls wait in the same way, and return the same
// error.
func (g *Group) Close() error {
	g.once.Do(func() {
		close(g.closed)
		g.queue.stop()
		g.transport.disconnect() // raft waits for its calls to other replicas

		if g.storage.disk != nil {
			close(g.storage.disk.groupClosed) // ends raft's goroutines that a failed disk has blocked: see raftLog.failAndBlock
		}

		err := g.raft.Shutdown().Error()
		close(g.raftStopped)
		g.queue.abandon(raft.ErrRaftShutdown)
		g.tasks.Wait()
		g.publishLeadership()
		g.closeErr = errors.Join(err, g.transport.Close(), g.storage.Close())
		close(g.done)
	})

	<-g.done
	return g.closeErr
}

func closeListener(cfg Config) {
	if cfg.Listener != nil {
		_ = cfg.Listener.Close()
	}
}
