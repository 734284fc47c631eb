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

// A Store keeps the identity of a data directory in store.json. A silo opens it before any group, and that locks the
// directory. Founding, joining and the roster update it by Store.change, which replaces the file before readers see the new
// state.

// Founding is what the stores of a cluster agreed on, once.
type Founding struct {
	ClusterID string   `json:"cluster,omitempty"`
	Founders  []Server `json:"founders,omitempty"` // by id
}

// Store is the identity of a data directory: the id that was minted with it,
// and the cluster that it belongs to, by founding it or by joining it; never to
// two, and never to another after it was removed. It holds no other data. A lost or emptied
// directory is a new store with a new id: whatever bears the old one (its votes,
// its dots) has died with it.
type Store struct {
	on     disk.FS // nil: the machine's
	dir    string  // empty: in memory
	unlock func() error
	id     string

	changing sync.Mutex // held while a change waits for the disk, which readers do not

	mu    sync.Mutex
	state storeState
	addrs []string // the list that Found was given; nil before
	parts map[string]*Store

	incarnations *incarnations
}

// storeState is what store.json holds.
type storeState struct {
	Format  int      `json:"format"`
	StoreID string   `json:"store"`
	Promise []Server `json:"promise,omitempty"` // will found with these stores only
	Joining string   `json:"joining,omitempty"` // will be a member of this cluster only
	Founding
	// JoinedAt is the configuration (Members.Version) that first named a store
	// that joined. Such a store has Joining, ClusterID and no founders.
	JoinedAt uint64 `json:"joined,omitempty"`
	// Begun says that the store's log holds something. A log that is empty
	// afterwards was lost, and the votes and acknowledgements of the store with it.
	Begun   bool `json:"begun,omitempty"`
	Removed bool `json:"removed,omitempty"` // from its cluster, for good
	// Settings are those of Settle, and Parts those of KeptPart.
	Settings string   `json:"settings,omitempty"`
	Parts    []string `json:"parts,omitempty"`
	// Zoned is that of SetZoned. The file then has formOfZones as its Format, and the real one in Form.
	Zoned bool `json:"zoned,omitempty"`
	Form  int  `json:"form,omitempty"`
}

// cluster is the one that the store belongs to or has promised to join.
func (s storeState) cluster() string {
	if s.ClusterID != "" {
		return s.ClusterID
	}
	return s.Joining
}

// check refuses combinations of fields that no store ever writes.
func (s storeState) check() error {
	founder, joins := len(s.Founders) > 0, s.Joining != ""
	switch {
	case s.Format < storeFormat || s.StoreID == "":
		return fmt.Errorf("%s has no format, or is incomplete", storeFile)
	case joins && (founder || s.Promise != nil):
		return fmt.Errorf("%s founds a cluster and joins one", storeFile)
	// Founders need a cluster. A cluster needs founders, or a promise to join it. Only a member can be removed.
	case founder && s.ClusterID == "",
		!founder && s.ClusterID != "" && s.ClusterID != s.Joining,
		s.Removed && s.ClusterID == "":
		return fmt.Errorf("%s names a cluster and not how the store came to it, or the reverse", storeFile)
	}

	return nil
}

const (
	storeFile   = "store.json"
	storeFormat = 1 // of a new store; later the newest form of entries that its log has held, see form.go
	// storeLimit bounds what is read of a store file or an answer.
	storeLimit = 1 << 20
)

// InUse says that another process has the data directory open.
type InUse struct{ Dir string }

func (e *InUse) Error() string {
	return fmt.Sprintf("data directory %s is in use by another process: stop it, or give this silo a directory of its own", e.Dir)
}

// OpenStore opens the store of a data directory and locks it against other
// processes; it creates both where there is none. An empty dir is a store in
// memory. It fails with *InUse, with *Damaged where the directory has data but
// no readable identity, with *DiskFailed, or with what the file system says.
func OpenStore(dir string) (*Store, error) { return OpenStoreOn(disk.OS, dir) }

// OpenStoreOn does the same on another file system.
func OpenStoreOn(on disk.FS, dir string) (_ *Store, err error) {
	defer func() { err = DiskError(dir, err) }()

	s := &Store{on: on, dir: dir, unlock: func() error { return nil }}
	if dir == "" {
		s.id = mintID()
		s.state = storeState{Format: storeFormat, StoreID: s.id}
		s.incarnations = newIncarnations(on, "", s.id)
		return s, nil
	}

	if err := makeDir(on, dir); err != nil {
		return nil, err
	}

	unlock, err := lock(on, dir)
	if err != nil {
		return nil, err
	}

	s.unlock = func() error {
		s.incarnations.close()
		return unlock()
	}

	if err := s.load(storeState{Format: storeFormat, StoreID: mintID()}); err != nil {
		return nil, errors.Join(err, unlock())
	}

	s.id = s.state.StoreID
	s.incarnations, err = loadIncarnations(on, dir, s.id)
	if err != nil {
		return nil, errors.Join(err, unlock())
	}

	return s, nil
}

func makeDir(on disk.FS, dir string) error {
	if err := disk.MakeDir(on, dir); err != nil {
		return fmt.Errorf("consensus: data directory: %w", err)
	}
	return nil
}

// lock locks a data directory until the process ends or unlock is called.
func lock(on disk.FS, dir string) (unlock func() error, err error) {
	lock := on.Lock
	if disk.IsOS(on) {
		lock = osfile.Lock
	}

	l, err := lock(on.PathJoin(dir, "lock"))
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
	if s.on == nil {
		return disk.OS
	}
	return s.on
}

// empty refuses a directory that has data and does not say whose.
func (s *Store) empty() error {
	if _, err := s.files().Stat(s.files().PathJoin(s.dir, incarnationsFile)); err == nil {
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("it has been used, and %s, which says by whom, is missing", storeFile)}
	}

	for _, name := range []string{"raft", "snapshots"} {
		left, err := s.files().List(s.files().PathJoin(s.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("consensus: data directory: %w", err)
		}
		if len(left) > 0 {
			return &Damaged{Dir: s.dir, Cause: fmt.Errorf("%s holds data, and %s, which says whose, is missing", name, storeFile)}
		}
	}

	return nil
}

func readState(on disk.FS, dir string) (storeState, error) {
	var state storeState
	data, err := disk.Read(on, on.PathJoin(dir, storeFile), storeLimit)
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

	if state.Format > newestForm {
		return state, &NewerBuild{Dir: dir, Form: state.Format, Knows: newestForm}
	}
	if err := state.check(); err != nil {
		return state, &Damaged{Dir: dir, Cause: err}
	}

	return state, nil
}

// save makes state durable before anybody can see it. Called under changing, or
// before the store is shared.
func (s *Store) save(state storeState) error {
	if s.dir != "" {
		file := state
		// A build without zones reads only Format, and refuses one that it does not know. readState undoes this.
		if file.Zoned {
			file.Format, file.Form = max(formOfZones, file.Format), file.Format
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

func mintID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails: the program ends instead
	return hex.EncodeToString(b[:])
}

// ID is the store's id: 32 hexadecimal digits.
func (s *Store) ID() string { return s.id }

// Founded returns the cluster that the store belongs to, if there is one yet.
// A store that joined has no founders.
func (s *Store) Founded() (Founding, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Founding{ClusterID: s.state.ClusterID, Founders: slices.Clone(s.state.Founders)}, s.state.ClusterID != ""
}

// Cluster is the id of the cluster that the store belongs to or has promised to join, or "".
func (s *Store) Cluster() string { return s.now().cluster() }

// Begun says that the store's log has held something.
func (s *Store) Begun() bool { return s.now().Begun }

// Removed says that the store was a member and is none any more: its id is
// spent, and Open and Join refuse it with *StoreRemoved.
func (s *Store) Removed() bool { return s.now().Removed }

func (s *Store) now() storeState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// change makes a change of the state durable.
func (s *Store) change(f func(*storeState)) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	next := s.now()
	f(&next)
	return s.save(next)
}

// Close unlocks the directory.
func (s *Store) Close() error { return s.unlock() }

// checkFounded refuses to host, in a directory that has an identity, a replica
// of another.
func checkFounded(cfg Config) error {
	state, err := readState(cfg.FS, cfg.Dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // whoever opens a group without a Store keeps the identity elsewhere
	case err != nil:
		return err
	case state.StoreID != cfg.Self.ID:
		return &Damaged{Dir: cfg.Dir, Cause: fmt.Errorf("it belongs to store %s, this replica is %s", state.StoreID, cfg.Self.ID)}
	case state.cluster() != cfg.ClusterID:
		return &Damaged{Dir: cfg.Dir, Cause: fmt.Errorf("it belongs to cluster %q, this replica to %q", state.cluster(), cfg.ClusterID)}
	}

	return nil
}

func sorted(servers []Server) []Server {
	out := slices.Clone(servers)
	slices.SortFunc(out, compareIDs)
	return out
}

func compareIDs(a, b Server) int { return strings.Compare(a.ID, b.ID) }
