package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// A data directory can be copied, and restored from a copy: its id then says nothing of what it remembers. So each
// opening of a directory is a run with a number, and as a run goes on it notes marks in the directory, each before
// anybody is told of it. Stores remember the newest mark of each other store. A directory that does not remember a
// mark that others were told of has gone back in time, or is a second copy: nobody speaks with it. One that lost
// only what nobody was told of is not refused.
//
// Each start makes a mark, also that of a copy. So marks that a run makes while it serves count first: a copy that was
// refused has no newer one at its next start, and displaces no directory that has one.

// Run is one opening of a store, as others are told of it.
type Run struct {
	Store string `json:"store"`
	// Number names the run. It is greater than every mark that the directory held before.
	Number uint64 `json:"run,omitempty"`
	// After is the newest mark that the directory held when the run began.
	After uint64 `json:"after,omitempty"`
	// Mark is the newest that it holds now: at least Number. Marks are times in nanoseconds, or greater.
	Mark uint64 `json:"mark,omitempty"`
	// Served is the newest mark that was made while a run served, and ServedBefore what that was when this run began. Both
	// are 0 if the build does not note them.
	Served       uint64 `json:"served,omitempty"`
	ServedBefore uint64 `json:"servedBefore,omitempty"`
	// Addr is where the run is reached.
	Addr string `json:"addr,omitempty"`
	// KnowsZones says that the run's build places by zones. No release before 811117a does.
	KnowsZones bool `json:"knowsZones,omitempty"`
}

// follows says whether r may speak for its store to those who know the run known of it.
func (r Run) follows(known Run) bool {
	switch {
	case r.Number == known.Number:
		return true
	case r.ServedBefore != 0 && known.Served != 0 && r.ServedBefore != known.Served:
		return r.ServedBefore > known.Served
	}
	return r.After >= known.Mark
}

// OldCopy says that a data directory is a copy of one that has been used since, or is in use elsewhere.
type OldCopy struct {
	Dir   string // empty where it is another silo's
	Copy  Run    // what is refused
	Known Run    // the run that others know
}

func (e *OldCopy) Error() string {
	where := "the directory of the silo at " + e.Copy.Addr
	if e.Dir != "" {
		where = "data directory " + e.Dir + " of the silo at " + e.Copy.Addr
	}
	return fmt.Sprintf("%s is an older or second copy of store %s, which has run at %s since (until %s or later): "+
		"use the newest directory and set this copy aside; if the newest is lost, remove the store (siloctl remove %s), then start this silo with a new directory, to join as a new one",
		where, e.Copy.Store, e.Known.Addr, time.Unix(0, int64(e.Known.Mark)).UTC().Format(time.DateTime), e.Copy.Store)
}

// runs is what a store remembers of its own runs and of others'. It is shared by the parts of a store.
type runs struct {
	on  disk.FS
	dir string // empty: in memory

	// saving is held, before mu, while the file is replaced. Mu is not held then: every connection begins under it.
	saving sync.Mutex

	mu     sync.Mutex
	self   Run
	others map[string]Run // the newest of each store
	old    *OldCopy       // set before outdated is closed
	// witnesses are the stores that Places names, best first. Nil: those with the newest marks.
	witnesses []string

	outdated chan struct{}
}

const (
	runsFile = "runs.json"
	// runsKept bounds how many other stores are remembered. Those that were heard of last stay.
	runsKept = 1 << 10
)

// savedRuns is what runs.json holds.
type savedRuns struct {
	Self      Run      `json:"self"`
	Others    []Run    `json:"others,omitempty"`
	Witnesses []string `json:"witnesses,omitempty"`
}

func newRuns(on disk.FS, dir, id string) *runs {
	return &runs{on: on, dir: dir, self: Run{Store: id}, others: map[string]Run{}, outdated: make(chan struct{})}
}

// loadRuns reads what a directory remembers; nothing where it was made by a build that did not note it.
func loadRuns(on disk.FS, dir, id string) (*runs, error) {
	r := newRuns(on, dir, id)
	data, err := disk.Read(on, on.PathJoin(dir, runsFile), storeLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	var saved savedRuns
	if data, err = disk.WithoutSum(data, "}\n"); err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil {
		return nil, &Damaged{Dir: dir, Cause: fmt.Errorf("%s: %w", runsFile, err)}
	}
	if saved.Self.Store != id {
		return nil, &Damaged{Dir: dir, Cause: fmt.Errorf("%s is of store %q, the directory of %q", runsFile, saved.Self.Store, id)}
	}
	r.self, r.witnesses = saved.Self, saved.Witnesses
	for _, o := range saved.Others {
		r.others[o.Store] = o
	}
	return r, nil
}

// save makes durable what is known, with self in place of r.self. Both locks are held. It lets go of mu while it waits for the disk.
func (r *runs) save(self Run) error {
	if r.dir != "" {
		others := slices.SortedFunc(maps.Values(r.others), func(a, b Run) int { return compareIDs(Server{ID: a.Store}, Server{ID: b.Store}) })
		data, err := json.MarshalIndent(savedRuns{self, others, r.witnesses}, "", "\t")
		if err != nil {
			return fmt.Errorf("consensus: %w", err)
		}
		r.mu.Unlock()
		err = disk.Replace(r.on, r.on.PathJoin(r.dir, runsFile), disk.WithSum(append(data, '\n')))
		r.mu.Lock()
		if err != nil {
			return fmt.Errorf("consensus: saving the runs of the store: %w", err)
		}
	}
	r.self = self
	return nil
}

// Begin notes that a run of the store begins, at addr. Call it after OpenStore and before anybody is spoken to. The
// number of the run is at least number; after is the newest number that the caller knows of an earlier run, for
// directories of builds that noted it elsewhere.
func (s *Store) Begin(number, after uint64, addr string) (Run, error) {
	r := s.runs
	r.saving.Lock()
	defer r.saving.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	after = max(after, r.self.Mark)
	number = max(number, after+1)
	served := r.self.Served
	if served == 0 { // it was never noted. A run that has made no mark may have been refused
		if served = r.self.After; r.self.Mark > r.self.Number {
			served = r.self.Mark
		}
		served = max(served, 1) // from now on it is noted
	}
	err := r.save(Run{Store: s.id, Number: number, After: after, Mark: number, Served: served, ServedBefore: served, Addr: addr, KnowsZones: true})
	return r.self, DiskError(r.dir, err)
}

// Advance notes a new mark of a run that serves. Tell the others of the run that it returns: a copy of the directory from
// before is refused by those who were told.
func (s *Store) Advance(now time.Time) (Run, error) { return s.runs.advance(now, true) }

// AdvanceWaiting is Advance for a run that the others have not let serve yet. It may vote all the same.
func (s *Store) AdvanceWaiting(now time.Time) (Run, error) { return s.runs.advance(now, false) }

func (r *runs) advance(now time.Time, serves bool) (Run, error) {
	r.saving.Lock()
	defer r.saving.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	next := r.self
	next.Mark = max(uint64(now.UnixNano()), next.Mark+1)
	if serves && r.old == nil {
		next.Served = next.Mark
	}
	err := r.save(next)
	return r.self, err
}

// Run is the run of now. Its number is 0 before Begin.
func (s *Store) Run() Run {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	return s.runs.self
}

// Meet takes what a run of another store says of itself. An *OldCopy says not to speak with it: tell it
// OldCopy.Known, for its Outdate.
func (s *Store) Meet(other Run) error {
	r := s.runs
	news, err := r.meet(other)
	if news {
		r.saving.Lock()
		defer r.saving.Unlock()
		r.mu.Lock()
		defer r.mu.Unlock()
		_ = r.save(r.self) // or else the next mark does
	}
	return err
}

// meet says whether it has noted a new run. A new mark of a known run can wait until the next mark of this one saves it.
func (r *runs) meet(other Run) (news bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if other.Store == "" || len(other.Store) > maxStoreID {
		return false, nil
	}
	if other.Store == r.self.Store {
		if other.Number == r.self.Number {
			return false, nil
		}
		known := r.self
		known.Mark, known.Served = max(known.Mark, other.After+1), 0 // it runs, here: whatever the copy remembers is from before
		return false, &OldCopy{Copy: other, Known: known}
	}
	known, met := r.others[other.Store]
	if met && !other.follows(known) {
		return false, &OldCopy{Copy: other, Known: known}
	}
	if other.Number == known.Number {
		other.Mark, other.Served = max(other.Mark, known.Mark), max(other.Served, known.Served)
	}
	if other == known {
		return false, nil
	}
	r.note(other)
	return !met || other.Number != known.Number, nil
}

// Seen notes where another store answers.
func (s *Store) Seen(id, addr string) {
	r := s.runs
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.others[id]; id != s.id && id != "" && len(id) <= maxStoreID && known.Addr != addr {
		known.Store, known.Addr = id, addr
		r.note(known) // the next mark saves it
	}
}

// note is called under mu.
func (r *runs) note(other Run) {
	r.others[other.Store] = other
	if len(r.others) > runsKept {
		oldest := other
		for _, o := range r.others {
			if o.Mark < oldest.Mark {
				oldest = o
			}
		}
		delete(r.others, oldest.Store)
	}
}

// Where is the address at which another store was reached last, or "".
func (s *Store) Where(id string) string {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	return s.runs.others[id].Addr
}

// SetWitnesses notes which other stores would know an older copy of this one, best first. The next mark saves them.
func (s *Store) SetWitnesses(ids []string) {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	s.runs.witnesses = ids
}

// Places are the addresses of up to n witnesses. If there are none, the stores with the newest marks stand in for them.
func (s *Store) Places(n int) (addrs []string) {
	r := s.runs
	r.mu.Lock()
	defer r.mu.Unlock()
	ids := r.witnesses
	if len(ids) == 0 {
		ids = slices.SortedFunc(maps.Keys(r.others), func(a, b string) int { return cmp.Compare(r.others[b].Mark, r.others[a].Mark) })
	}
	for _, id := range ids {
		if addr := r.others[id].Addr; addr != "" && len(addrs) < n && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// Outdate takes what another store knows of this one, where that has refused it. It returns the *OldCopy that this
// directory is, or nil where the other spoke of a run of before.
func (s *Store) Outdate(known Run) error {
	r := s.runs
	r.mu.Lock()
	defer r.mu.Unlock()
	if known.Store != s.id || r.self.follows(known) {
		return nil
	}
	if r.old == nil {
		r.old = &OldCopy{Dir: r.dir, Copy: r.self, Known: known}
		close(r.outdated)
	}
	return r.old
}

// Outdated is closed once another store has refused this directory as an old copy: stop, and see OldCopy.
func (s *Store) Outdated() <-chan struct{} { return s.runs.outdated }

// OldCopy is why the directory must not be used, or nil.
func (s *Store) OldCopy() error {
	s.runs.mu.Lock()
	defer s.runs.mu.Unlock()
	if s.runs.old == nil {
		return nil
	}
	return s.runs.old
}
