package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Open prepares a replica's storage here, before raft runs. openStorage opens the log and the snapshots, on a disk or in memory,
// checks them, and writes the first entry of an initial member. attachTracker then finds the newest configuration for the member
// tracker, and wraps the log and the snapshots so that the member tracker sees later ones (members.go).

// Damaged reports that a data directory cannot be used as it is.
type Damaged struct {
	Dir   string
	Cause error
}

func (e *Damaged) Error() string {
	return fmt.Sprintf("data directory %s is damaged: %v; keep the directory. If other silos serve, "+
		"remove this one (siloctl remove) and start it with a new directory: it fetches what they have. If none does, restore a backup", e.Dir, e.Cause)
}

func (e *Damaged) Unwrap() error { return e.Cause }

// MemoryStore is the storage of a replica in memory. It survives the group that
// uses it, as a disk would; one group at a time may use it.
type MemoryStore struct {
	log       *raft.InmemStore
	snapshots *memorySnapshots
}

// NewMemoryStore returns an empty MemoryStore.
func NewMemoryStore() *MemoryStore {
	return &MemoryStore{log: raft.NewInmemStore(), snapshots: &memorySnapshots{}}
}

// storage holds the log, the stable store and the snapshots that raft writes to.
type storage struct {
	log             raft.LogStore
	stable          raft.StableStore
	snapshots       raft.SnapshotStore
	disk            *raftLog      // nil in memory
	asyncLog        *asyncLog     // nil in memory
	compactionLimit func() uint64 // see trackedLog; nil in memory
	closers         []io.Closer   // none in memory
}

func (s *storage) Close() error {
	_ = s.asyncLog.flush() // waits for a write in the background, which reports its own failure
	var err error
	for _, c := range s.closers {
		err = errors.Join(err, c.Close())
	}

	return err
}

// openStorage opens a replica's storage, and bootstraps it if it is empty and belongs to an initial member.
func openStorage(cfg Config, logger hclog.Logger) (*storage, error) {
	cfg = cfg.withDefaults()
	s := &storage{}
	if cfg.Dir == "" {
		mem := cfg.Store
		if mem == nil {
			mem = NewMemoryStore()
		}
		s.log, s.stable, s.snapshots = mem.log, mem.log, mem.snapshots
	} else if err := s.open(cfg, logger); err != nil {
		return nil, err
	}

	if cfg.wrapLog != nil {
		s.log = cfg.wrapLog(s.log)
	}

	if err := s.initEmptyLog(cfg); err != nil {
		return nil, errors.Join(err, s.Close())
	}

	return s, nil
}

// open opens the log and the snapshots in a directory, and verifies them.
func (s *storage) open(cfg Config, logger hclog.Logger) error {
	if err := checkIdentity(cfg); err != nil {
		return err
	}
	if err := checkLogExists(cfg); err != nil {
		return err
	}

	log, err := openLog(cfg.FS, cfg.FS.PathJoin(cfg.Dir, "raft"), cfg.Segment, logger)
	if err != nil {
		return fmt.Errorf("consensus: opening the log: %w", classifyDiskError(cfg.Dir, err))
	}

	snapshots, err := openSnapshots(cfg.FS, cfg.Dir, cfg.Logger)
	if err == nil {
		snapshots.watermarks = log.files.synced
		var first, last uint64
		first, err = log.FirstIndex()
		if err == nil {
			last, err = log.LastIndex()
		}

		if err == nil {
			snapshots.checkTables = cfg.CheckTables
			// check refuses a gap between the snapshots and the log.
			err = snapshots.check(first, last)
			snapshots.checkTables = false
		}

		if err == nil {
			// dropIfBehind drops a log that ends before the newest snapshot.
			err = log.dropIfBehind(snapshots)
		}
	}

	if err != nil {
		return errors.Join(fmt.Errorf("consensus: opening the snapshots: %w", classifyDiskError(cfg.Dir, err)), log.Close())
	}

	s.log, s.stable, s.snapshots, s.disk, s.compactionLimit = log, log, snapshots, log, snapshots.compactionLimit
	log.entryFormat = cfg.Form
	log.identity = cfg.Identity
	s.closers = []io.Closer{log}

	return nil
}

// checkLogExists refuses a directory that has snapshots but no log, which is always created first. The entries after the
// snapshots would be lost.
func checkLogExists(cfg Config) error {
	var names []string
	_, err := cfg.FS.Stat(cfg.FS.PathJoin(cfg.Dir, "raft", metaFile))
	if errors.Is(err, fs.ErrNotExist) {
		names, err = cfg.FS.List(cfg.FS.PathJoin(cfg.Dir, snapshotDir))
	}

	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("consensus: looking for the log and its snapshots: %w", classifyDiskError(cfg.Dir, err))
	case len(names) > 0:
		return &Damaged{Dir: cfg.Dir, Cause: fmt.Errorf("%s is missing, and snapshot %s is there", metaFile, names[0])}
	}

	return nil
}

// initEmptyLog handles an empty log. It fails if the store remembers that the log had entries, and bootstraps the log of an
// initial member.
func (s *storage) initEmptyLog(cfg Config) error {
	end, _, err := s.end()
	if err != nil || end.index > 0 {
		return err
	}

	// Begun records that the log has had entries. Only tests turn this check off, with disabled.votes.
	if cfg.Identity != nil && cfg.Identity.currentState().Begun && !cfg.disabled.votes.On() {
		return &Damaged{Dir: cfg.Dir, Cause: errors.New("the log of this store is lost: what it acknowledged and whom it voted for is not known")}
	}
	if len(cfg.Founders) == 0 {
		return nil
	}
	if cfg.Seed != nil {
		return s.seed(cfg.Founders, cfg.Seed)
	}

	return s.bootstrap(cfg.Founders)
}

// attachTracker reports the newest stored configuration to the member tracker, and wraps the log and the snapshots so that they
// report later ones.
func (s *storage) attachTracker(r *memberTracker) (*trackedSnapshots, error) {
	snapshots := &trackedSnapshots{SnapshotStore: s.snapshots, memberTracker: r, base: &snapshotBase{}, lastIndex: s.log.LastIndex}
	index, conf, listedAt, err := s.configuration(snapshots, r.self)
	if err != nil {
		return nil, err
	}

	all, err := s.snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("consensus: listing snapshots: %w", err)
	}

	if len(all) > 0 {
		snapshots.base.entry.Store(&entryID{all[0].Index, all[0].Term})
		if err := s.dropReplaced(all[0]); err != nil {
			return nil, fmt.Errorf("consensus: dropping what a snapshot replaced: %w", err)
		}
	}

	s.log = &trackedLog{s.log, r, snapshots.base, s.compactionLimit}
	s.snapshots = snapshots
	if index == 0 {
		return snapshots, nil
	}

	return snapshots, r.open(index, conf, listedAt)
}

// dropReplaced drops the log up to the newest snapshot, if the log has an entry of another term there. Such an entry is left over
// from a crash just after the snapshot was installed.
func (s *storage) dropReplaced(snapshot *raft.SnapshotMeta) error {
	var last raft.Log
	err := s.log.GetLog(snapshot.Index, &last)
	if errors.Is(err, raft.ErrLogNotFound) || err == nil && last.Term == snapshot.Term {
		return nil
	}
	if err != nil {
		return err
	}

	first, err := s.log.FirstIndex()
	if err != nil {
		return err
	}

	return s.log.DeleteRange(first, snapshot.Index)
}

// configuration returns the newest configuration in the log or the snapshot, committed or not, with its index. listedAt is the
// index of the newest configuration that lists the store id, or index if none does.
func (s *storage) configuration(snapshots *trackedSnapshots, id string) (index uint64, conf raft.Configuration, listedAt uint64, err error) {
	base, conf, err := snapshots.newest()
	if err != nil {
		return 0, conf, 0, fmt.Errorf("consensus: listing snapshots: %w", err)
	}

	first, err := s.log.FirstIndex()
	if err != nil {
		return 0, conf, 0, fmt.Errorf("consensus: reading the start of the log: %w", err)
	}

	last, err := s.log.LastIndex()
	if err != nil {
		return 0, conf, 0, fmt.Errorf("consensus: reading the end of the log: %w", err)
	}

	index = base
	if hasServer(conf, id) {
		listedAt = base
	}

	// Go backwards. The first configuration found is the newest, and the search ends at the first that lists the store.
	for i := last; i >= max(first, base+1); i-- {
		var entry raft.Log
		if err := s.log.GetLog(i, &entry); err != nil {
			return 0, conf, 0, fmt.Errorf("consensus: reading log entry %d: %w", i, err)
		}
		if entry.Type != raft.LogConfiguration {
			continue
		}

		c := raft.DecodeConfiguration(entry.Data)
		if index == base {
			index = i
			conf = c
		}

		if hasServer(c, id) {
			listedAt = i
			break
		}
	}

	if listedAt == 0 {
		listedAt = index
	}

	return index, conf, listedAt, nil
}

// bootstrap writes the initial members as the log's first entry, with the same bytes on each of them. Raft's own bootstrap
// refuses a store on which it was interrupted between writing the term and the entry. Here only the entry matters, so a restart
// completes an interrupted bootstrap.
func (s *storage) bootstrap(initialMembers []Server) error {
	// The first entry is of term 1, and no vote may be asked for in a term that
	// has entries already.
	if err := s.stable.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		return fmt.Errorf("consensus: bootstrapping the log: %w", err)
	}

	members := raft.Configuration{}
	for _, member := range sortedByID(initialMembers) {
		members.Servers = append(members.Servers, raft.Server{ID: raft.ServerID(member.ID), Address: raft.ServerAddress(member.Addr)})
	}

	first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}
	if err := s.log.StoreLog(first); err != nil {
		return fmt.Errorf("consensus: bootstrapping the log: %w", err)
	}

	return nil
}

// end returns where the log ends, including snapshots, and whether it ends with a snapshot.
func (s *storage) end() (end logPoint, snapshot bool, err error) {
	last, err := s.log.LastIndex()
	if err != nil {
		return end, false, fmt.Errorf("consensus: reading the end of the log: %w", err)
	}

	snapshots, err := s.snapshots.List()
	if err != nil {
		return end, false, fmt.Errorf("consensus: listing snapshots: %w", err)
	}

	if len(snapshots) > 0 {
		end.index = snapshots[0].Index
		end.term = snapshots[0].Term
	}

	if last <= end.index {
		return end, end.index > 0, nil
	}

	var entry raft.Log
	if err := s.log.GetLog(last, &entry); err != nil {
		return end, false, fmt.Errorf("consensus: reading log entry %d: %w", last, err)
	}

	return logPoint{index: entry.Index, term: entry.Term}, false, nil
}

// memorySnapshots keeps the newest complete snapshot. Raft's own store in
// memory shows a snapshot before it is complete.
type memorySnapshots struct {
	mu     sync.Mutex
	newest *memorySnapshot
}

type memorySnapshot struct {
	meta raft.SnapshotMeta
	data []byte
}

// Create implements raft.SnapshotStore.
func (m *memorySnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	return &memorySink{store: m, snapshot: memorySnapshot{meta: raft.SnapshotMeta{
		Version: version, ID: strconv.FormatUint(term, 10) + "-" + strconv.FormatUint(index, 10), Index: index, Term: term,
		Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}}, nil
}

// List implements raft.SnapshotStore.
func (m *memorySnapshots) List() ([]*raft.SnapshotMeta, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.newest == nil {
		return nil, nil
	}

	meta := m.newest.meta
	return []*raft.SnapshotMeta{&meta}, nil
}

// Open implements raft.SnapshotStore.
func (m *memorySnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.newest == nil || m.newest.meta.ID != id {
		return nil, nil, fmt.Errorf("snapshot %s is gone", id)
	}

	meta := m.newest.meta
	return &meta, io.NopCloser(bytes.NewReader(m.newest.data)), nil
}

type memorySink struct {
	store    *memorySnapshots
	snapshot memorySnapshot
	finished bool
}

func (s *memorySink) ID() string { return s.snapshot.meta.ID }

func (s *memorySink) Write(p []byte) (int, error) {
	s.snapshot.data = append(s.snapshot.data, p...)
	return len(p), nil
}

func (s *memorySink) Close() error {
	if s.finished {
		return nil
	}

	s.finished = true
	s.snapshot.meta.Size = int64(len(s.snapshot.data))
	s.store.mu.Lock()
	defer s.store.mu.Unlock()

	if n := s.store.newest; n == nil || n.meta.Index <= s.snapshot.meta.Index {
		s.store.newest = &s.snapshot
	}

	return nil
}

func (s *memorySink) Cancel() error {
	s.finished = true
	return nil
}
