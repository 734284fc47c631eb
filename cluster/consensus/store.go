package consensus

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/osfile"
)

// A Store keeps the identity of a data directory in store.json. A silo opens it before any group, and that locks the directory.
// Bootstrapping, joining and the member tracker update it through Store.update, which replaces the file before readers see the
// new state.

// Founding is the bootstrap record: the cluster's id and its initial members, on which the stores agreed once.
type Founding struct {
	ClusterID string   `json:"cluster,omitempty"`
	Founders  []Server `json:"founders,omitempty"` // sorted by id
}

// Store is the identity of a data directory: the id that was generated for it, and the cluster that it bootstrapped or joined. It
// never belongs to two clusters, nor to another one after it was removed. It holds no other data. A lost or emptied directory is
// a new store with a new id, and everything that carries the old id (its votes, its dots) is gone with the old store.
type Store struct {
	fsys   disk.FS // nil: the operating system's
	dir    string  // empty: in memory
	unlock func() error
	id     string

	updateMu sync.Mutex // held while an update waits for the disk; readers do not take it

	mu    sync.Mutex
	state storeState
	addrs []string          // the list that was passed to Found; nil before that
	parts map[string]*Store // the open sub-stores, one for each additional Raft group, by name (store_part.go)

	incarnations *incarnations
}

// storeState is what store.json holds.
type storeState struct {
	Format  int      `json:"format"`
	StoreID string   `json:"store"`
	Promise []Server `json:"promise,omitempty"` // the store will bootstrap only with these stores
	Joining string   `json:"joining,omitempty"` // the store will join only this cluster
	Founding
	// JoinedAt is the configuration (Members.Version) that first listed a store that joined. Such a store has Joining and
	// ClusterID, but no Founders.
	JoinedAt uint64 `json:"joined,omitempty"`
	// Begun is set once the store's log has entries. If the log is empty afterwards, it was lost, and with it the store's votes
	// and acknowledgements.
	Begun   bool `json:"begun,omitempty"`
	Removed bool `json:"removed,omitempty"` // permanently removed from its cluster
	// Settings are those that all stores of the cluster must share (store_settings.go). Parts names the sub-stores of groups
	// whose replicas move among the silos (store_rejoin.go).
	Settings string   `json:"settings,omitempty"`
	Parts    []string `json:"parts,omitempty"`
	// Zoned is set by SetZoned. The file then has at least zonesFormat as its Format, so that builds without support for zones
	// refuse it, and has the real format in Form.
	Zoned bool `json:"zoned,omitempty"`
	Form  int  `json:"form,omitempty"`
}

// cluster returns the id of the cluster that the store belongs to or has promised to join.
func (s storeState) cluster() string {
	if s.ClusterID != "" {
		return s.ClusterID
	}
	return s.Joining
}

// check refuses combinations of fields that no store ever writes.
func (s storeState) check() error {
	isInitialMember, isJoiner := len(s.Founders) > 0, s.Joining != ""
	switch {
	case s.Format < storeFormat || s.StoreID == "":
		return fmt.Errorf("%s has no format, or is incomplete", storeFile)
	case isJoiner && (isInitialMember || s.Promise != nil):
		return fmt.Errorf("%s bootstraps a cluster and joins one", storeFile)
	// Initial members require a cluster. A cluster requires initial members, or a promise to join it. Only a member can be
	// removed.
	case isInitialMember && s.ClusterID == "",
		!isInitialMember && s.ClusterID != "" && s.ClusterID != s.Joining,
		s.Removed && s.ClusterID == "":
		return fmt.Errorf("%s names a cluster but not how the store joined it, or the reverse", storeFile)
	}

	return nil
}

const (
	storeFile   = "store.json"
	storeFormat = 1 // the format of a new store; it later becomes the newest entry format that its log has held, see store_format.go
	// maxStoreFileSize limits the size of a store's files, and of bootstrap and join messages.
	maxStoreFileSize = 1 << 20
)

// InUse reports that another process has the data directory open.
type InUse struct{ Dir string }

func (e *InUse) Error() string {
	return fmt.Sprintf("data directory %s is in use by another process: stop it, or give this silo a directory of its own", e.Dir)
}

// OpenStore opens the store of a data directory and locks it against other processes. It creates the directory and the store if
// they do not exist. If dir is "", the store is in memory. It fails with *InUse, with *Damaged if the directory has data but no
// readable identity, with *DiskFailed, or with the file system's error.
func OpenStore(dir string) (*Store, error) { return OpenStoreOn(disk.OS, dir) }

// OpenStoreOn is like OpenStore, on the given file system.
func OpenStoreOn(fsys disk.FS, dir string) (_ *Store, err error) {
	defer func() { err = DiskError(dir, err) }()

	s := &Store{fsys: fsys, dir: dir, unlock: func() error { return nil }}
	if dir == "" {
		s.id = newStoreID()
		s.state = storeState{Format: storeFormat, StoreID: s.id}
		s.incarnations = newIncarnations(fsys, "", s.id)
		return s, nil
	}

	if err := makeDir(fsys, dir); err != nil {
		return nil, err
	}

	unlock, err := lock(fsys, dir)
	if err != nil {
		return nil, err
	}

	s.unlock = func() error {
		s.incarnations.close()
		return unlock()
	}

	if err := s.load(storeState{Format: storeFormat, StoreID: newStoreID()}); err != nil {
		return nil, errors.Join(err, unlock())
	}

	s.id = s.state.StoreID
	s.incarnations, err = loadIncarnations(fsys, dir, s.id)
	if err != nil {
		return nil, errors.Join(err, unlock())
	}

	return s, nil
}

func makeDir(fsys disk.FS, dir string) error {
	if err := disk.MakeDir(fsys, dir); err != nil {
		return fmt.Errorf("consensus: data directory: %w", err)
	}
	return nil
}

// lock locks a data directory until the process ends or unlock is called.
func lock(fsys disk.FS, dir string) (unlock func() error, err error) {
	lock := fsys.Lock
	if disk.IsOS(fsys) {
		lock = osfile.Lock
	}

	l, err := lock(fsys.PathJoin(dir, "lock"))
	if errors.Is(err, osfile.ErrLocked) || errors.Is(err, syscall.EAGAIN) {
		return nil, &InUse{Dir: dir}
	}
	if err != nil {
		return nil, fmt.Errorf("consensus: locking %s: %w", dir, err)
	}

	return l.Close, nil
}

// files is the file system that the store is on.
func (s *Store) files() disk.FS {
	if s.fsys == nil {
		return disk.OS
	}
	return s.fsys
}

// checkEmpty refuses a directory that has data but no identity.
func (s *Store) checkEmpty() error {
	if _, err := s.files().Stat(s.files().PathJoin(s.dir, incarnationsFile)); err == nil {
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("it has been used, and %s, which says by whom, is missing", storeFile)}
	}

	for _, name := range []string{"raft", "snapshots"} {
		leftovers, err := s.files().List(s.files().PathJoin(s.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("consensus: data directory: %w", err)
		}
		if len(leftovers) > 0 {
			return &Damaged{Dir: s.dir, Cause: fmt.Errorf("%s holds data, and %s, which says whose, is missing", name, storeFile)}
		}
	}

	return nil
}

func readState(fsys disk.FS, dir string) (storeState, error) {
	var state storeState
	data, err := disk.Read(fsys, fsys.PathJoin(dir, storeFile), maxStoreFileSize)
	if err != nil {
		return state, fmt.Errorf("consensus: %w", err)
	}

	data, err = disk.WithoutSum(data, "}\n")
	if err == nil {
		err = json.Unmarshal(data, &state)
	}

	if err != nil {
		return state, &Damaged{Dir: dir, Cause: fmt.Errorf("%s: %w", storeFile, err)}
	}

	if state.Zoned {
		state.Format = state.Form
		state.Form = 0
	}

	if state.Format > newestFormat {
		return state, &NewerBuild{Dir: dir, Form: state.Format, Knows: newestFormat}
	}
	if err := state.check(); err != nil {
		return state, &Damaged{Dir: dir, Cause: err}
	}

	return state, nil
}

// save makes state durable before any reader can see it. The caller holds updateMu, or has not shared the store yet.
func (s *Store) save(state storeState) error {
	if s.dir != "" {
		file := state
		// A build without zones reads only Format, and refuses one that it does not know. readState undoes this.
		if file.Zoned {
			file.Format, file.Form = max(zonesFormat, file.Format), file.Format
		}

		data, err := json.MarshalIndent(file, "", "\t")
		if err != nil {
			return fmt.Errorf("consensus: %w", err)
		}
		if err := disk.Replace(s.files(), s.files().PathJoin(s.dir, storeFile), disk.WithSum(append(data, '\n'))); err != nil {
			return fmt.Errorf("consensus: saving the store's identity: %w", DiskError(s.dir, err))
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.state = state
	return nil
}

func newStoreID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails: the program ends instead
	return hex.EncodeToString(b[:])
}

// ID is the store's id: 32 hexadecimal digits.
func (s *Store) ID() string { return s.id }

// Founded returns the bootstrap record of the store's cluster, and whether the store belongs to a cluster yet. The record of a
// store that joined has no Founders.
func (s *Store) Founded() (Founding, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Founding{ClusterID: s.state.ClusterID, Founders: slices.Clone(s.state.Founders)}, s.state.ClusterID != ""
}

// Cluster is the id of the cluster that the store belongs to or has promised to join, or "".
func (s *Store) Cluster() string { return s.currentState().cluster() }

// Begun reports whether the store's log has ever held an entry.
func (s *Store) Begun() bool { return s.currentState().Begun }

// Removed reports whether the store was removed from its cluster. Its id cannot be used again, and Open and Join refuse it with
// *StoreRemoved.
func (s *Store) Removed() bool { return s.currentState().Removed }

func (s *Store) currentState() storeState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// update applies f to the state, and makes the result durable.
func (s *Store) update(f func(*storeState)) error {
	s.updateMu.Lock()
	defer s.updateMu.Unlock()
	next := s.currentState()
	f(&next)
	return s.save(next)
}

// Close unlocks the directory.
func (s *Store) Close() error { return s.unlock() }

// checkIdentity refuses to host a replica in a directory that belongs to another store or another cluster.
func checkIdentity(cfg Config) error {
	state, err := readState(cfg.FS, cfg.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // a caller that opens a group without a Store keeps the identity elsewhere
	case err != nil:
		return err
	case state.StoreID != cfg.Self.ID:
		return &Damaged{Dir: cfg.Dir, Cause: fmt.Errorf("it belongs to store %s, this replica is %s", state.StoreID, cfg.Self.ID)}
	case state.cluster() != cfg.ClusterID:
		return &Damaged{Dir: cfg.Dir, Cause: fmt.Errorf("it belongs to cluster %q, this replica to %q", state.cluster(), cfg.ClusterID)}
	}

	return nil
}

func sortedByID(servers []Server) []Server {
	out := slices.Clone(servers)
	slices.SortFunc(out, compareIDs)
	return out
}

func compareIDs(a, b Server) int { return strings.Compare(a.ID, b.ID) }
