package survivors

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The subdirectories of a data directory.
const (
	membershipDir = "views"
	variablesDir  = "variables"
	streamsDir    = "streams"
	filesDir      = "files"
)

// ledgerDir returns the subdirectory of a data directory that has its replica of a ledger.
func ledgerDir(number int) string {
	if number == 0 {
		return "log"
	}

	return fmt.Sprint("ledger-", number)
}

// Silo names a silo of the old cluster.
type Silo struct {
	Store string `json:"store"`
	Addr  string `json:"addr,omitempty"`
}

// Survivor describes the data directory of a stopped silo.
type Survivor struct {
	Silo
	Dir string `json:"dir"`
	// LastContact is the time of the last entry of the membership log, which gets an entry with each renewal of a lease.
	LastContact time.Time `json:"last_contact,omitzero"`
	Replicas    []Replica `json:"replicas"`
	// Removed reports that the silo was no longer a member of the cluster.
	Removed bool `json:"removed,omitempty"`
	// Streams reports that the silo has run an embedded NATS server.
	Streams bool `json:"streams,omitempty"`
}

// Replica describes the end of a survivor's log of one ledger.
type Replica struct {
	Ledger   int       `json:"ledger"`
	Term     uint64    `json:"term"`
	Index    uint64    `json:"index"`
	Position uint64    `json:"position"`
	Time     time.Time `json:"time,omitzero"`
	// Chosen reports that no other survivor has a more advanced replica, so the recovery uses this one.
	Chosen bool `json:"chosen"`
	// Problem explains why the replica cannot be used.
	Problem string `json:"problem,omitempty"`

	members []string
}

// Report describes what some survivors have.
type Report struct {
	Cluster   string     `json:"cluster"`
	Ledgers   int        `json:"ledgers"` // including ledger 0
	Survivors []Survivor `json:"survivors"`
	// Lost are the other silos of the cluster.
	Lost []Silo `json:"lost,omitempty"`
	// MissingLedgers are the ledgers of which no survivor has a usable replica.
	MissingLedgers []int `json:"missing_ledgers,omitempty"`
}

// Survey is a Report of survivors that stay locked until Close.
type Survey struct {
	Report
	stores []*consensus.StoppedStore
}

// Open reads the data directories of stopped silos of one cluster. It fails with a *consensus.InUse if a silo is using one.
func Open(dirs []string) (*Survey, error) {
	s := &Survey{}
	for _, dir := range dirs {
		if err := s.add(dir); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}

	for number := range s.Ledgers {
		s.choose(number)
	}

	return s, nil
}

// Close unlocks the directories.
func (s *Survey) Close() (err error) {
	for _, store := range s.stores {
		err = errors.Join(err, store.Close())
	}

	return err
}

// add locks and reads one directory.
func (s *Survey) add(dir string) error {
	if slices.ContainsFunc(s.Survivors, func(other Survivor) bool { return sameDir(other.Dir, dir) }) {
		return fmt.Errorf("%s is named twice", dir)
	}

	store, err := consensus.OpenStopped(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s is not a data directory that a silo has run with: name the Config.DataDir of a surviving silo", dir)
	case errors.As(err, new(*consensus.InUse)):
		return inUseError{dir, err}
	case err != nil:
		return errors.New(withoutAdvice(err))
	}
	s.stores = append(s.stores, store)

	if err := s.checkStore(dir, store); err != nil {
		return err
	}
	s.Cluster = store.Cluster
	s.Ledgers = 1 + view.LedgersOf(store.Settings).Count

	survivor := Survivor{Silo: Silo{store.ID, store.Addrs[store.ID]}, Dir: dir, Streams: hasContent(filepath.Join(dir, streamsDir))}
	survivor.LastContact = readReplica(filepath.Join(dir, membershipDir)).Time

	for number := range s.Ledgers {
		// A replica that was removed from its ledger may be arbitrarily old. Ledger 0 is only removed together with its silo.
		isReplica, err := store.IsReplica(ledgerDir(number))
		if err == nil && !isReplica && number > 0 {
			continue
		}

		replica := readReplica(filepath.Join(dir, ledgerDir(number)))
		replica.Ledger = number
		survivor.Replicas = append(survivor.Replicas, replica)
	}
	s.Survivors = append(s.Survivors, survivor)

	return nil
}

// checkStore refuses a directory that does not belong with the earlier ones.
func (s *Survey) checkStore(dir string, store *consensus.StoppedStore) error {
	if store.Cluster == "" {
		return fmt.Errorf("%s has never belonged to a cluster: leave it out", dir)
	}
	if _, err := backup.Read(backup.Pending(dir)); !errors.Is(err, fs.ErrNotExist) { // its variables may be incomplete
		return fmt.Errorf("%s has not finished restoring a backup: start its silo, which needs no other", dir)
	}
	if !hasContent(filepath.Join(dir, variablesDir)) {
		return fmt.Errorf("%s has lost its directory %s: use another survivor, or restore a backup", dir, variablesDir)
	}

	for _, other := range s.Survivors {
		if store.Cluster != s.Cluster {
			return fmt.Errorf("%s is of cluster %s, but %s is of cluster %s: name directories of one cluster", dir, store.Cluster, other.Dir, s.Cluster)
		}
		if store.ID == other.Store {
			return fmt.Errorf("%s and %s are copies of one directory: name only the newer one", other.Dir, dir)
		}
	}

	return nil
}

// inUseError replaces the advice of a *consensus.InUse, which is meant for a starting silo.
type inUseError struct {
	dir   string
	cause error
}

func (e inUseError) Error() string { return e.dir + " is in use: stop its silo first" }

func (e inUseError) Unwrap() error { return e.cause }

// withoutAdvice returns the text of an error. It drops the advice of a *consensus.Damaged, which requires a running cluster.
func withoutAdvice(err error) string {
	if damaged, ok := errors.AsType[*consensus.Damaged](err); ok {
		return fmt.Sprintf("%s is damaged: %v", damaged.Dir, damaged.Cause)
	}

	return err.Error()
}

func readReplica(dir string) Replica {
	log, err := consensus.ReadStoppedLog(dir)
	if err != nil {
		return Replica{Problem: withoutAdvice(err)}
	}
	defer log.Close()

	return Replica{Term: log.Term, Index: log.Index, Position: log.Position, Time: log.Time.UTC(), members: log.Members}
}

// choose marks the replica of a ledger that would win an election. It has every committed entry that another replica has.
func (s *Survey) choose(number int) {
	var best *Replica
	for _, survivor := range s.Survivors {
		for i, r := range survivor.Replicas {
			if r.Ledger != number || r.Problem != "" {
				continue
			}
			if best == nil || cmp.Or(cmp.Compare(r.Term, best.Term), cmp.Compare(r.Index, best.Index)) > 0 {
				best = &survivor.Replicas[i]
			}
		}
	}

	if best == nil {
		s.MissingLedgers = append(s.MissingLedgers, number)
		return
	}

	best.Chosen = true
	if number == 0 {
		s.classifyMembers(best.members)
	}
}

// classifyMembers lists the members of the cluster that are not among the survivors, and marks the survivors that are not members.
func (s *Survey) classifyMembers(members []string) {
	for i, survivor := range s.Survivors {
		s.Survivors[i].Removed = !slices.Contains(members, survivor.Store)
	}

	for _, id := range members {
		if slices.ContainsFunc(s.Survivors, func(survivor Survivor) bool { return survivor.Store == id }) {
			continue
		}

		lost := Silo{Store: id}
		for _, store := range s.stores {
			lost.Addr = cmp.Or(lost.Addr, store.Addrs[id])
		}
		s.Lost = append(s.Lost, lost)
	}

	slices.SortFunc(s.Lost, func(a, b Silo) int { return cmp.Compare(a.Addr, b.Addr) })
}

func hasContent(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return len(entries) > 0
}

func sameDir(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)

	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}
