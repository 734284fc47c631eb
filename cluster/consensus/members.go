package consensus

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// The memberTracker tracks the members of the group as one replica knows them, and whether this store is one. It has three
// sources. trackedLog and trackedSnapshots wrap raft's storage, and report configurations as they are stored. fsmAdapter (fsm.go)
// reports them when they are committed. A peer's response to the hello message (transport.go) may report this store's removal.
// The tracker saves in the Store that the log is not empty, and that the store has joined or was removed. members_change.go changes
// the members.

// Standing is a store's membership status in its group.
type Standing uint8

const (
	// Waiting means that the store is not a member yet, or is not known to be one. Until a leader adds it, the replica holds
	// nothing, serves nothing and casts no vote that counts.
	Waiting Standing = iota
	// Nonvoter means that the store applies the log, but does not vote and does not count towards commits.
	Nonvoter
	// Voter means that the store votes, may become the leader, and counts towards commits.
	Voter
	// Removed means that the store has been permanently removed. Its data is left untouched. To come back, the silo must start
	// with an empty directory, as a new store.
	Removed
)

// String returns the name of the status.
func (s Standing) String() string {
	switch s {
	case Waiting:
		return "waiting"
	case Nonvoter:
		return "nonvoter"
	case Voter:
		return "voter"
	case Removed:
		return "removed"
	}

	return fmt.Sprintf("Standing(%d)", uint8(s))
}

// ErrRemoved matches *StoreRemoved: this store is no longer a member of its cluster, and the operation has not been performed.
var ErrRemoved = errors.New("store was removed from its cluster")

// StoreRemoved reports that this store was removed from its cluster.
type StoreRemoved struct{ StoreID, ClusterID string }

func (e *StoreRemoved) Error() string {
	return fmt.Sprintf("store %s was removed from cluster %s and cannot come back: start this silo with a new data directory, "+
		"to join as a new store. Keep the old one: it may have writes that no other silo has", e.StoreID, e.ClusterID)
}

// Is makes errors.Is(err, ErrRemoved) hold.
func (e *StoreRemoved) Is(target error) bool { return target == ErrRemoved }

// Members is the group's membership as one replica has applied it.
type Members struct {
	// Version identifies the configuration, and is the same on every replica. A later configuration has a greater version. It is
	// not a position, and is zero while no configuration is known.
	Version uint64
	List    []Member // sorted by id
	Self    Standing // the status of this replica
}

// Member is one store of the group.
type Member struct {
	Server
	Voter bool
	// LastContact is when the member's last message reached this replica. The leader knows it for every member, and others only
	// for the leader. It is zero if there was no contact, and for this replica itself.
	LastContact time.Time
	// Behind is the number of Raft log entries by which the member's log was shorter than the leader's at its last response. It
	// is set only on the leader.
	Behind uint64
	// CaughtUp reports whether Promote would accept the member. It is set only on the leader.
	CaughtUp bool
}

// Find returns the member with an id.
func (m Members) Find(id string) (Member, bool) {
	for _, member := range m.List {
		if member.ID == id {
			return member, true
		}
	}

	return Member{}, false
}

// Voters counts the members that vote.
func (m Members) Voters() int {
	n := 0
	for _, member := range m.List {
		if member.Voter {
			n++
		}
	}

	return n
}

// Members returns the current membership, as far as this replica has applied the log, and a channel that is closed when the
// membership changes. Changes of LastContact, Behind and CaughtUp do not close the channel.
func (g *Group) Members() (Members, <-chan struct{}) {
	m, changed := g.memberTracker.members()
	isLeader := g.raft.State() == raft.Leader
	_, leader := g.raft.LeaderWithID()
	lastIndex := g.raft.LastIndex()
	for i := range m.List {
		member := &m.List[i]
		switch {
		case member.ID == g.cfg.Self.ID:
		case isLeader:
			c := g.transport.contact(raft.ServerID(member.ID))
			member.LastContact = c.at
			if c.lastIndex < lastIndex {
				member.Behind = lastIndex - c.lastIndex
			}

			// The member must have stored the entry that added it, because that entry makes it record that its log is not empty.
			member.CaughtUp = time.Since(c.at) < 4*g.cfg.Heartbeat && member.Behind <= maxPromotionLag && c.lastIndex >= m.Version
		case member.ID == string(leader):
			member.LastContact = g.raft.LastContact()
		}
	}

	return m, changed
}

// checkMembership finds out whether this store was removed while it was offline or partitioned, because no member would contact
// it in that case. While no leader is known, it periodically connects to the other members. Their response to the hello message
// reveals a removal.
//
// If connections are authenticated (Config.Guard), it also connects to all voters at startup. This way they learn of this
// incarnation, and any of them can later recognise an old copy of this store.
func (g *Group) checkMembership() {
	defer g.tasks.Done()

	if g.cfg.Guard != nil {
		members, _ := g.memberTracker.members()
		g.pingMembers(slices.DeleteFunc(members.List, func(m Member) bool { return !m.Voter }))
	}

	tick := time.NewTicker(5 * g.cfg.Heartbeat)
	defer tick.Stop()

	for {
		g.cfg.Lull.Await(g.closed) // waits only while a test skips idle time
		select {
		case <-tick.C:
			backoff.Align(tick, 5*g.cfg.Heartbeat)
		case <-g.closed:
			return
		}

		if g.knownLeader() != (Server{}) {
			continue
		}

		members, _ := g.memberTracker.members()
		if members.Self == Removed || !g.memberTracker.hasJoined() {
			continue
		}

		g.pingMembers(members.List)
	}
}

// pingMembers opens a connection to each member, which performs the handshake, and closes it.
func (g *Group) pingMembers(members []Member) {
	for _, m := range members {
		if m.ID == g.cfg.Self.ID || g.isClosed() {
			continue
		}

		if c, err := g.transport.stream.Dial(raft.ServerAddress(m.Addr), g.cfg.Heartbeat); err == nil {
			_ = c.Close()
		}
	}
}

// memberTracker is what a replica knows of the group's members, itself included.
type memberTracker struct {
	self     string
	store    *Store // nil if the membership is not persisted
	disabled safetySwitches
	// canRejoin is Config.Returns: a removed store may be added again. Then joinedAt is the version passed to the last
	// Store.Recall, which readmits the store, if that is later than the configuration that first listed this store.
	canRejoin bool

	mu        sync.Mutex
	committed Members // the last configuration that was applied
	atOpen    Members // the log's last configuration at opening, perhaps uncommitted; reported until it is applied or truncated
	listedAt  uint64  // the newest configuration in the log, committed or not, that lists this store
	joinedAt  uint64  // the committed configuration that first listed this store; 0 for an initial member
	joined    bool    // this store is an initial member, or a committed configuration has listed it
	removed   bool
	changed   chan struct{}
}

func newMemberTracker(cfg Config) *memberTracker {
	r := &memberTracker{self: cfg.Self.ID, store: cfg.Identity, disabled: cfg.disabled, canRejoin: cfg.Returns, changed: make(chan struct{})}
	r.joined = len(cfg.Founders) > 0
	if !r.joined || r.canRejoin {
		st := r.store.currentState()
		r.joined = st.ClusterID != ""
		r.joinedAt = st.JoinedAt
	}

	return r
}

// open initializes the member tracker with the newest configuration of a log that is not empty.
func (r *memberTracker) open(index uint64, conf raft.Configuration, listedAt uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.listedAt = listedAt
	r.atOpen = Members{Version: index, List: membersOf(conf)}
	r.atOpen.Self = statusIn(r.atOpen, r.self)

	return r.markLogNonEmpty()
}

func statusIn(m Members, id string) Standing {
	own, member := m.Find(id)
	switch {
	case own.Voter:
		return Voter
	case member:
		return Nonvoter
	}

	return Waiting
}

func (r *memberTracker) members() (Members, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.current()
	m.List = slices.Clone(m.List)
	return m, r.changed
}

// current returns the members to report: the committed ones, or those found at opening if these are newer. The caller holds
// mu.
func (r *memberTracker) current() Members {
	m := r.committed
	if r.atOpen.Version > m.Version {
		m = r.atOpen
	}
	if r.removed {
		m.Self = Removed
	}

	return m
}

func (r *memberTracker) status() Standing {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current().Self
}

// hasJoined reports whether this store has ever been a member.
func (r *memberTracker) hasJoined() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.joined
}

// listedVersion returns the version of the newest configuration in this replica's log that lists this store. The hello message
// carries it.
func (r *memberTracker) listedVersion() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.canRejoin {
		return max(r.listedAt, r.joinedAt)
	}

	return r.listedAt
}

// onAppended records a configuration that was appended to the log. The append is acknowledged only after onAppended returns. So
// if the leader knows that a store has the entry that adds it, the store has durably recorded that its log is not empty.
func (r *memberTracker) onAppended(index uint64, conf raft.Configuration) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !hasServer(conf, r.self) {
		return nil
	}

	r.listedAt = max(r.listedAt, index)
	return r.markLogNonEmpty()
}

// markLogNonEmpty durably records that this store's log is not empty.
func (r *memberTracker) markLogNonEmpty() error {
	if r.store == nil || r.store.currentState().Begun {
		return nil
	}
	return r.store.update(func(st *storeState) { st.Begun = true })
}

// onTruncated records that the entries from index on were deleted.
func (r *memberTracker) onTruncated(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.listedAt >= index {
		r.listedAt = r.committed.Version // raft has one uncommitted configuration at most, so the one before is committed
	}

	if r.atOpen.Version >= index {
		r.atOpen = Members{}
		r.notify()
	}
}

// onCommitted adopts a committed configuration. The first one that lists this store completes its join. A later one without this
// store is its removal, unless the store may rejoin and the log already has an entry that adds it again.
func (r *memberTracker) onCommitted(index uint64, conf raft.Configuration) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if index <= r.committed.Version {
		return nil
	}

	next := Members{Version: index, List: membersOf(conf)}
	next.Self = statusIn(next, r.self)
	var err error
	switch {
	case next.Self != Waiting && !r.joined:
		r.joined = true
		r.joinedAt = max(r.joinedAt, index)
		err = r.save(func(st *storeState) { st.ClusterID, st.JoinedAt, st.Begun = st.Joining, r.joinedAt, true })
	// A replay also includes the configurations from before this store joined. They do not list it either, but are not a removal.
	case next.Self == Waiting && r.joined && index > r.joinedAt && (!r.canRejoin || index > r.listedAt):
		err = r.markRemoved()
	}

	r.committed = next
	if r.atOpen.Version <= index {
		r.atOpen = Members{}
	}

	r.notify()
	return err
}

// onRemovalReported records that another member has applied this store's removal.
func (r *memberTracker) onRemovalReported() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.joined || r.removed {
		return nil
	}
	defer r.notify()

	return r.markRemoved()
}

// markRemoved durably records this store's removal. The caller holds mu.
func (r *memberTracker) markRemoved() error {
	r.removed = true
	return r.save(func(st *storeState) { st.Removed = true })
}

// notify wakes the goroutines that wait for a membership change. The caller holds mu.
func (r *memberTracker) notify() {
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *memberTracker) save(f func(*storeState)) error {
	if r.store == nil {
		return nil
	}
	return r.store.update(f)
}

// wasRemoved reports whether a connecting store has been removed. version is the newest configuration that lists the store in its
// own log. Either log may be behind the other, so only a later committed configuration without the store proves a removal.
func (r *memberTracker) wasRemoved(id string, version uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, member := r.committed.Find(id)
	return !member && (version < r.committed.Version || r.disabled.removals.On())
}

// safetySwitches disable individual safety rules, for the tests that show that each rule is needed.
type safetySwitches struct {
	removals   faults.Switch // only a later committed configuration proves a removal
	versions   faults.Switch // a membership change must be based on the newest configuration
	promotions faults.Switch // only a store that has caught up is promoted
	votes      faults.Switch // a store that has lost its log is refused, so that it cannot vote
}

func membersOf(conf raft.Configuration) []Member {
	out := make([]Member, 0, len(conf.Servers))
	for _, s := range conf.Servers {
		out = append(out, Member{Server: Server{ID: string(s.ID), Addr: string(s.Address)}, Voter: s.Suffrage == raft.Voter})
	}

	slices.SortFunc(out, func(a, b Member) int { return compareIDs(a.Server, b.Server) })
	return out
}

func hasServer(conf raft.Configuration, id string) bool {
	return slices.ContainsFunc(conf.Servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// trackedLog reports the configurations that are appended to a log to the member tracker, and preserves the entries that follow
// the newest snapshot.
type trackedLog struct {
	raft.LogStore
	memberTracker   *memberTracker
	base            *snapshotBase
	compactionLimit func() uint64 // the last index that compaction may delete, see diskSnapshots.compactionLimit; nil: no limit
}

// StoreLog implements raft.LogStore.
func (l *trackedLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (l *trackedLog) StoreLogs(logs []*raft.Log) error {
	if err := l.LogStore.StoreLogs(logs); err != nil {
		return err
	}

	for _, log := range logs {
		if log.Type == raft.LogConfiguration {
			if err := l.memberTracker.onAppended(log.Index, raft.DecodeConfiguration(log.Data)); err != nil {
				return err
			}
		}
	}

	return nil
}

// DeleteRange implements raft.LogStore. Raft calls it for three reasons: to drop the whole log after it has installed a snapshot,
// to compact the log's front after it has taken one, and to truncate a suffix that differs from the leader's. In the first two
// cases, this method narrows the range.
func (l *trackedLog) DeleteRange(first, last uint64) error {
	lastIndex, err := l.LastIndex()
	if err != nil {
		return err
	}

	switch base := l.base.get().index; {
	case last >= lastIndex && first <= base && base < lastIndex: // a snapshot was installed: keep the entries after it, see snapshotBase
		last = base
	case last < lastIndex && l.compactionLimit != nil: // a snapshot was taken: keep enough log to start from either of the two newest
		last = min(last, l.compactionLimit())
	}

	if first > last {
		return nil
	}
	if err := l.LogStore.DeleteRange(first, last); err != nil {
		return err
	}

	if last >= lastIndex { // the log's end was deleted; a deletion at its front removes only committed entries
		l.memberTracker.onTruncated(first)
	}

	return nil
}

// GetLog implements raft.LogStore. A leader that finds no entry sends the snapshot instead. For the snapshot base (the last entry
// that the newest snapshot covers), which the log may lack, raft gets a placeholder entry with the right term
// (snapshots_base.go).
func (l *trackedLog) GetLog(index uint64, entry *raft.Log) error {
	// Hide the first entry, so that a new replica begins with the snapshot. Its build may be unable to apply very old entries.
	if index == 1 && l.base.get().index > 1 {
		if end, err := l.LastIndex(); err == nil && end > 1 {
			return raft.ErrLogNotFound
		}
	}

	err := l.LogStore.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) && l.base.fillPlaceholder(index, entry) {
		return nil
	}

	return err
}

// IsMonotonic implements raft.MonotonicLogStore: raft then deletes what an installed snapshot replaces. See snapshotBase.
func (l *trackedLog) IsMonotonic() bool { return true }

// trackedSnapshots reports the configurations that come with snapshots to the member tracker.
type trackedSnapshots struct {
	raft.SnapshotStore
	memberTracker *memberTracker
	base          *snapshotBase
	lastIndex     func() (uint64, error) // returns the last index of the log
}

// Create implements raft.SnapshotStore.
func (s *trackedSnapshots) Create(version raft.SnapshotVersion, index, term uint64,
	conf raft.Configuration, confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	lastIndex, err := s.lastIndex()
	if err != nil {
		return nil, err
	}
	if s.base.supersedes(index, lastIndex) {
		return nil, errSuperseded
	}

	sink, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}

	return &trackedSink{SnapshotSink: sink, memberTracker: s.memberTracker, conf: conf, index: confIndex, base: s.base, last: entryID{index, term}}, nil
}

// newest returns the configuration of the newest snapshot.
func (s *trackedSnapshots) newest() (index uint64, conf raft.Configuration, err error) {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return 0, conf, err
	}
	return list[0].ConfigurationIndex, list[0].Configuration, nil
}

// trackedSink is a snapshot that is being written, taken here or sent by the leader. Close makes its last entry the snapshot base.
type trackedSink struct {
	raft.SnapshotSink
	memberTracker *memberTracker
	conf          raft.Configuration
	index         uint64 // the index of conf
	base          *snapshotBase
	last          entryID // the last entry that the snapshot covers
}

// Close implements raft.SnapshotSink.
func (s *trackedSink) Close() error {
	if err := s.base.advance(s.last, s.SnapshotSink); err != nil {
		return err
	}
	return s.memberTracker.onAppended(s.index, s.conf)
}
