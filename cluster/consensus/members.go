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

// The roster tracks the members of the group as one replica knows them, and whether this store is one. It has three sources.
// rosterLog and rosterSnapshots wrap raft's storage, and report configurations as they are stored. machine (fsm.go) reports
// them when they are committed. A peer's answer to the greeting (transport.go) may report this store's removal. The roster
// saves in the Store that the log has begun, and that the store has joined or was removed. change.go changes the members.

// Standing is what a store is in its group.
type Standing uint8

const (
	// Waiting: not a member yet, or not known to be one. The replica holds
	// nothing, serves nothing and gives no vote that counts, until a leader adds it.
	Waiting Standing = iota
	// Nonvoter: applies the log, has no vote and is not counted for commits.
	Nonvoter
	// Voter: votes, may lead, and is counted for commits.
	Voter
	// Removed: was a member and is none any more, for good. The data stays as it
	// is; to come back, the silo starts with an empty directory, as a new store.
	Removed
)

// String names the standing.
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

// ErrRemoved matches *StoreRemoved: this store is no member of its cluster any
// more, and what was asked of it has not been done.
var ErrRemoved = errors.New("store was removed from its cluster")

// StoreRemoved says that this store was removed from its cluster.
type StoreRemoved struct{ StoreID, ClusterID string }

func (e *StoreRemoved) Error() string {
	return fmt.Sprintf("store %s was removed from cluster %s and cannot come back: start this silo with a new data directory, "+
		"to join as a new store. Keep the old one: it may have writes that no other silo has", e.StoreID, e.ClusterID)
}

// Is makes errors.Is(err, ErrRemoved) hold.
func (e *StoreRemoved) Is(target error) bool { return target == ErrRemoved }

// Members is the group's membership as one replica has applied it.
type Members struct {
	// Version numbers configurations, the same on every replica; a later one has
	// a greater number. It is not a position. Zero while none is known.
	Version uint64
	List    []Member // by id
	Self    Standing // of this replica
}

// Member is one store of the group.
type Member struct {
	Server
	Voter bool
	// LastContact is when this replica last had an answer from the member: on
	// the leader, of every member; elsewhere of the leader alone. Zero when it
	// had none, and of this replica itself.
	LastContact time.Time
	// Behind is, on the leader, by how many entries of the raft log the member's
	// log was shorter when it last answered.
	Behind uint64
	// CaughtUp says, on the leader, that Promote would not refuse the member.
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

// Members returns the membership of now, as far as this replica has applied the
// log, and a channel that is closed when it has been replaced. LastContact,
// Behind and CaughtUp change without that.
func (g *Group) Members() (Members, <-chan struct{}) {
	m, changed := g.roster.members()
	lead := g.raft.State() == raft.Leader
	_, leader := g.raft.LeaderWithID()
	end := g.raft.LastIndex()
	for i := range m.List {
		member := &m.List[i]
		switch {
		case member.ID == g.cfg.Self.ID:
		case lead:
			c := g.net.contact(raft.ServerID(member.ID))
			member.LastContact = c.at
			if c.end < end {
				member.Behind = end - c.end
			}

			// The member must have stored the entry that added it: by that entry it remembers that its log has begun.
			member.CaughtUp = time.Since(c.at) < 4*g.cfg.Heartbeat && member.Behind <= promotable && c.end >= m.Version
		case member.ID == string(leader):
			member.LastContact = g.raft.LastContact()
		}
	}

	return m, changed
}

// checkMembership finds out whether this store was removed while it was away or cut off, because nobody would contact it
// then. While no leader is known, it connects to the other members now and then. Their answer to the greeting tells it.
//
// With a Guard, it also connects to all voters at the start. They so learn of this incarnation, and any of them can later
// recognise an old copy of this store.
func (g *Group) checkMembership() {
	defer g.tasks.Done()

	if g.cfg.Guard != nil {
		members, _ := g.roster.members()
		g.greet(slices.DeleteFunc(members.List, func(m Member) bool { return !m.Voter }))
	}

	tick := time.NewTicker(5 * g.cfg.Heartbeat)
	defer tick.Stop()

	for {
		g.cfg.Lull.Await(g.closed)
		select {
		case <-tick.C:
			backoff.Align(tick, 5*g.cfg.Heartbeat)
		case <-g.closed:
			return
		}

		if g.knownLeader() != (Server{}) {
			continue
		}

		members, _ := g.roster.members()
		if members.Self == Removed || !g.roster.admitted() {
			continue
		}

		g.greet(members.List)
	}
}

// greet begins a connection to each member, and ends it.
func (g *Group) greet(members []Member) {
	for _, m := range members {
		if m.ID == g.cfg.Self.ID || g.isClosed() {
			continue
		}

		if c, err := g.net.stream.Dial(raft.ServerAddress(m.Addr), g.cfg.Heartbeat); err == nil {
			_ = c.Close()
		}
	}
}

// roster is what a replica knows of the group's members, itself included.
type roster struct {
	self  string
	store *Store // nil: nothing outlives the group
	off   switches
	// returns is Config.Returns. Then joinedAt is the configuration of the last Store.Recall, if that is later.
	returns bool

	mu        sync.Mutex
	committed Members // what has been applied
	opened    Members // the log's last configuration at opening, perhaps uncommitted; shown until it is applied or cut off
	named     uint64  // the newest configuration in the log, committed or not, that names us
	joinedAt  uint64  // the committed configuration that first named this store; 0 for a founder
	joined    bool    // this store is a founder, or a committed configuration has named it
	removed   bool
	changed   chan struct{}
}

func newRoster(cfg Config) *roster {
	r := &roster{self: cfg.Self.ID, store: cfg.Identity, off: cfg.off, returns: cfg.Returns, changed: make(chan struct{})}
	r.joined = len(cfg.Founders) > 0
	if !r.joined || r.returns {
		st := r.store.now()
		r.joined = st.ClusterID != ""
		r.joinedAt = st.JoinedAt
	}

	return r
}

// open takes over the newest configuration of a log that is not empty.
func (r *roster) open(index uint64, conf raft.Configuration, named uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.named = named
	r.opened = Members{Version: index, List: membersOf(conf)}
	r.opened.Self = standingIn(r.opened, r.self)

	return r.begun()
}

func standingIn(m Members, id string) Standing {
	own, member := m.Find(id)
	switch {
	case own.Voter:
		return Voter
	case member:
		return Nonvoter
	}

	return Waiting
}

func (r *roster) members() (Members, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.shown()
	m.List = slices.Clone(m.List)
	return m, r.changed
}

// shown returns the members to report: the committed ones, or those found at opening if these are newer. The caller holds
// mu.
func (r *roster) shown() Members {
	m := r.committed
	if r.opened.Version > m.Version {
		m = r.opened
	}
	if r.removed {
		m.Self = Removed
	}

	return m
}

func (r *roster) standing() Standing {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shown().Self
}

// admitted says that this store has been a member.
func (r *roster) admitted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.joined
}

// member returns the version of the newest configuration in this replica's log that names this store. The greeting carries
// it.
func (r *roster) member() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.returns {
		return max(r.named, r.joinedAt)
	}

	return r.named
}

// logged notes a configuration that was appended to the log. The append is acknowledged only after logged returns. So if the
// leader knows that a store has the entry that adds it, the store has durably noted that its log has begun.
func (r *roster) logged(index uint64, conf raft.Configuration) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !names(conf, r.self) {
		return nil
	}

	r.named = max(r.named, index)
	return r.begun()
}

// begun notes durably that this store's log holds something.
func (r *roster) begun() error {
	if r.store == nil || r.store.now().Begun {
		return nil
	}
	return r.store.change(func(st *storeState) { st.Begun = true })
}

// cut notes that the entries from index on were deleted.
func (r *roster) cut(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.named >= index {
		r.named = r.committed.Version // raft has one uncommitted configuration at most, so the one before is committed
	}

	if r.opened.Version >= index {
		r.opened = Members{}
		r.notify()
	}
}

// commit takes over a committed configuration. The first that names this store completes its joining. A later one without
// this store is its removal, unless the store may return and the log already has an entry that adds it again.
func (r *roster) commit(index uint64, conf raft.Configuration) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if index <= r.committed.Version {
		return nil
	}

	next := Members{Version: index, List: membersOf(conf)}
	next.Self = standingIn(next, r.self)
	var err error
	switch {
	case next.Self != Waiting && !r.joined:
		r.joined = true
		r.joinedAt = max(r.joinedAt, index)
		err = r.save(func(st *storeState) { st.ClusterID, st.JoinedAt, st.Begun = st.Joining, r.joinedAt, true })
	// A replay also passes the configurations from before this store joined. Those lack it too, and are no removal.
	case next.Self == Waiting && r.joined && index > r.joinedAt && (!r.returns || index > r.named):
		err = r.remove()
	}

	r.committed = next
	if r.opened.Version <= index {
		r.opened = Members{}
	}

	r.notify()
	return err
}

// told notes that another member has applied our removal.
func (r *roster) told() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.joined || r.removed {
		return nil
	}
	defer r.notify()

	return r.remove()
}

// remove is called under mu.
func (r *roster) remove() error {
	r.removed = true
	return r.save(func(st *storeState) { st.Removed = true })
}

// notify is called under mu.
func (r *roster) notify() {
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *roster) save(f func(*storeState)) error {
	if r.store == nil {
		return nil
	}
	return r.store.change(f)
}

// dismissed says whether a connecting store has been removed. version is the newest configuration that names the store in
// its own log. Either log may be behind the other, so only a later committed configuration without the store proves a
// removal.
func (r *roster) dismissed(id string, version uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, member := r.committed.Find(id)
	return !member && (version < r.committed.Version || r.off.dismissals.On())
}

// switches turn single rules off, for the tests that show that each is needed.
type switches struct{ dismissals, versions, promotions, votes faults.Switch }

func membersOf(conf raft.Configuration) []Member {
	out := make([]Member, 0, len(conf.Servers))
	for _, s := range conf.Servers {
		out = append(out, Member{Server: Server{ID: string(s.ID), Addr: string(s.Address)}, Voter: s.Suffrage == raft.Voter})
	}

	slices.SortFunc(out, func(a, b Member) int { return compareIDs(a.Server, b.Server) })
	return out
}

func names(conf raft.Configuration, id string) bool {
	return slices.ContainsFunc(conf.Servers, func(s raft.Server) bool { return string(s.ID) == id })
}

// rosterLog tells the roster of the configurations that pass through a log, and lets the log go on behind the newest
// snapshot.
type rosterLog struct {
	raft.LogStore
	roster *roster
	base   *snapshotBase
	keep   func() uint64 // the last index that compaction may delete, see diskSnapshots.keep; nil: no limit
}

// StoreLog implements raft.LogStore.
func (l *rosterLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (l *rosterLog) StoreLogs(logs []*raft.Log) error {
	if err := l.LogStore.StoreLogs(logs); err != nil {
		return err
	}

	for _, log := range logs {
		if log.Type == raft.LogConfiguration {
			if err := l.roster.logged(log.Index, raft.DecodeConfiguration(log.Data)); err != nil {
				return err
			}
		}
	}

	return nil
}

// DeleteRange implements raft.LogStore. Raft calls it for three reasons: to drop the whole log after it has installed a
// snapshot, to compact the log's front after it has taken one, and to cut off an end that differs from the leader's. The
// first two are narrowed here.
func (l *rosterLog) DeleteRange(first, last uint64) error {
	end, err := l.LastIndex()
	if err != nil {
		return err
	}

	switch base := l.base.get().index; {
	case last >= end && first <= base && base < end: // a snapshot was installed: what follows it stays, see snapshotBase
		last = base
	case last < end && l.keep != nil: // a snapshot was taken: keep enough log to start from either of the two newest
		last = min(last, l.keep())
	}

	if first > last {
		return nil
	}
	if err := l.LogStore.DeleteRange(first, last); err != nil {
		return err
	}

	if last >= end { // the log's end was deleted; a deletion at its front takes only committed entries
		l.roster.cut(first)
	}

	return nil
}

// GetLog implements raft.LogStore. A leader that finds no entry sends the snapshot instead. For the base, which the log may
// lack, raft gets a made-up entry with the right term (base.go).
func (l *rosterLog) GetLog(index uint64, entry *raft.Log) error {
	// Without the first entry, a new replica begins with the snapshot. Its build may be unable to apply entries of long ago.
	if index == 1 && l.base.get().index > 1 {
		if end, err := l.LastIndex(); err == nil && end > 1 {
			return raft.ErrLogNotFound
		}
	}

	err := l.LogStore.GetLog(index, entry)
	if errors.Is(err, raft.ErrLogNotFound) && l.base.standIn(index, entry) {
		return nil
	}

	return err
}

// IsMonotonic implements raft.MonotonicLogStore: raft then deletes what an installed snapshot replaces. See snapshotBase.
func (l *rosterLog) IsMonotonic() bool { return true }

// rosterSnapshots tells the roster of the configurations that come with
// snapshots.
type rosterSnapshots struct {
	raft.SnapshotStore
	roster *roster
	base   *snapshotBase
	end    func() (uint64, error) // of the log
}

// Create implements raft.SnapshotStore.
func (s *rosterSnapshots) Create(version raft.SnapshotVersion, index, term uint64,
	conf raft.Configuration, confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	end, err := s.end()
	if err != nil {
		return nil, err
	}
	if s.base.supersedes(index, end) {
		return nil, errSuperseded
	}

	sink, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if err != nil {
		return nil, err
	}

	return &rosterSink{SnapshotSink: sink, roster: s.roster, conf: conf, index: confIndex, base: s.base, last: entryID{index, term}}, nil
}

// newest returns the configuration of the newest snapshot.
func (s *rosterSnapshots) newest() (index uint64, conf raft.Configuration, err error) {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return 0, conf, err
	}
	return list[0].ConfigurationIndex, list[0].Configuration, nil
}

// rosterSink is a snapshot that is being written, taken here or sent by the leader. Close makes it the base.
type rosterSink struct {
	raft.SnapshotSink
	roster *roster
	conf   raft.Configuration
	index  uint64 // of conf
	base   *snapshotBase
	last   entryID // that the snapshot holds
}

// Close implements raft.SnapshotSink.
func (s *rosterSink) Close() error {
	if err := s.base.move(s.last, s.SnapshotSink); err != nil {
		return err
	}
	return s.roster.logged(s.index, s.conf)
}
