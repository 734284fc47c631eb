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

// This file detects a data directory that was restored from an old copy, or copied and used twice. The store's id cannot
// show that. So each opening of the directory is an incarnation with a number (Run). Now and then the silo saves a mark, a
// growing time, in runs.json, and only then tells others of it (Store.Advance).
//
// When two silos connect, each passes the other's Run to Store.Meet, which remembers the newest mark of each store. A
// directory that lacks a mark that others know is an OldCopy. They refuse it, and it learns so by Store.Outdate. A directory
// that has lost only marks that nobody knows is not refused.
//
// Every start makes a mark, also the start of a copy. So marks made while serving (Run.Served) are compared first. A refused
// copy never serves, and so cannot displace the real directory by starting again.

// Run is one incarnation of a store, that is, one opening of its directory, as others are told of it.
type Run struct {
	Store string `json:"store"`
	// Number names the incarnation. It is greater than every mark that the directory held before.
	Number uint64 `json:"run,omitempty"`
	// After is the newest mark that the directory held when the incarnation began.
	After uint64 `json:"after,omitempty"`
	// Mark is the newest that it holds now: at least Number. Marks are times in nanoseconds, or greater.
	Mark uint64 `json:"mark,omitempty"`
	// Served is the newest mark that was made while the silo served. ServedBefore is what Served was when this incarnation
	// began. Both are 0 if the build does not note them.
	Served       uint64 `json:"served,omitempty"`
	ServedBefore uint64 `json:"servedBefore,omitempty"`
	// Addr is where the incarnation is reached.
	Addr string `json:"addr,omitempty"`
	// KnowsZones says that the incarnation's build places by zones. No release before 811117a does.
	KnowsZones bool `json:"knowsZones,omitempty"`
}

// follows says whether r is the incarnation known, or a successor that remembers all that known has told others. If both
// note Served and the marks differ, the directory that has served later wins. Otherwise r must have begun with the newest
// mark that is known.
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
	Known Run    // the incarnation that others know
}

func (e *OldCopy) Error() string {
	where := "the directory of the silo at " + e.Copy.Addr
	if e.Dir != "" {
		where = "data directory " + e.Dir + " of the silo at " + e.Copy.Addr
	}

	return fmt.Sprintf("%s is an older or second copy of store %s, which has run at %s since (until %s or later): "+
		"use the newest directory and set this copy aside; if the newest is lost, remove the store (siloctl remove %s), "+
		"then start this silo with a new directory, to join as a new one",
		where, e.Copy.Store, e.Known.Addr, time.Unix(0, int64(e.Known.Mark)).UTC().Format(time.DateTime), e.Copy.Store)
}

// incarnations is what a store remembers of its own incarnation and of those of other stores. The parts of a store share it.
type incarnations struct {
	on  disk.FS
	dir string // empty: in memory

	// saving is held, before mu, while the file is replaced. Mu is not held then: every connection begins under it.
	// It is a channel of capacity one, so that simulated time passes while a goroutine waits for it.
	saving chan struct{}
	closed bool // the directory may belong to the next incarnation; guarded by saving

	mu     sync.Mutex
	self   Run
	others map[string]Run // the newest of each store
	old    *OldCopy       // set before outdated is closed
	// witnesses are the ids of the stores that would recognise an old copy of this one, best first: see Places.
	witnesses []string

	outdated chan struct{}
}

const (
	incarnationsFile = "runs.json"
	// incarnationsKept bounds how many other stores are remembered. Those that were heard of last stay.
	incarnationsKept = 1 << 10
)

// savedIncarnations is what runs.json holds.
type savedIncarnations struct {
	Self      Run      `json:"self"`
	Others    []Run    `json:"others,omitempty"`
	Witnesses []string `json:"witnesses,omitempty"`
}

func newIncarnations(on disk.FS, dir, id string) *incarnations {
	return &incarnations{on: on, dir: dir, self: Run{Store: id}, others: map[string]Run{}, saving: make(chan struct{}, 1), outdated: make(chan struct{})}
}

// loadIncarnations reads what a directory remembers; nothing where it was made by a build that did not note it.
func loadIncarnations(on disk.FS, dir, id string) (*incarnations, error) {
	r := newIncarnations(on, dir, id)
	data, err := disk.Read(on, on.PathJoin(dir, incarnationsFile), storeLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}

	var saved savedIncarnations
	data, err = disk.WithoutSum(data, "}\n")
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}

	if err != nil {
		return nil, &Damaged{Dir: dir, Cause: fmt.Errorf("%s: %w", incarnationsFile, err)}
	}
	if saved.Self.Store != id {
		return nil, &Damaged{Dir: dir, Cause: fmt.Errorf("%s is of store %q, the directory of %q", incarnationsFile, saved.Self.Store, id)}
	}

	r.self, r.witnesses = saved.Self, saved.Witnesses
	for _, o := range saved.Others {
		r.others[o.Store] = o
	}

	return r, nil
}

// close waits for a save that is under way, and refuses later ones. A connection may call Meet after its silo has stopped.
func (r *incarnations) close() {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	r.closed = true
}

// save makes durable what is known, with self in place of r.self. Both locks are held. It lets go of mu while it waits for the disk.
func (r *incarnations) save(self Run) error {
	if r.dir != "" {
		if r.closed {
			return fmt.Errorf("consensus: saving the runs of the store: %w", fs.ErrClosed)
		}

		others := slices.SortedFunc(maps.Values(r.others), func(a, b Run) int { return compareIDs(Server{ID: a.Store}, Server{ID: b.Store}) })
		data, err := json.MarshalIndent(savedIncarnations{self, others, r.witnesses}, "", "\t")
		if err != nil {
			return fmt.Errorf("consensus: %w", err)
		}
		r.mu.Unlock()

		err = disk.Replace(r.on, r.on.PathJoin(r.dir, incarnationsFile), disk.WithSum(append(data, '\n')))
		r.mu.Lock()
		if err != nil {
			return fmt.Errorf("consensus: saving the runs of the store: %w", DiskError(r.dir, err))
		}
	}

	r.self = self
	return nil
}

// Begin notes that an incarnation of the store begins, at addr. Call it after OpenStore and before anybody is spoken to. The
// incarnation's number is at least number; after is the newest number that the caller knows of an earlier one, for
// directories of builds that noted it elsewhere.
func (s *Store) Begin(number, after uint64, addr string) (Run, error) {
	r := s.incarnations
	r.saving <- struct{}{}
	defer func() { <-r.saving }()

	r.mu.Lock()
	defer r.mu.Unlock()

	after = max(after, r.self.Mark)
	number = max(number, after+1)
	served := r.self.Served

	// A new directory, or one of an older build, has no Served. Take the last incarnation's newest mark, unless that
	// incarnation made none after its start: it may have been a refused copy. Then take the mark that it began with.
	if served == 0 {
		served = r.self.After
		if r.self.Mark > r.self.Number {
			served = r.self.Mark
		}
		served = max(served, 1) // from now on it is noted
	}

	err := r.save(Run{Store: s.id, Number: number, After: after, Mark: number, Served: served, ServedBefore: served, Addr: addr, KnowsZones: true})
	return r.self, DiskError(r.dir, err)
}

// Advance saves a new mark, for a silo that serves. Tell the other stores of the Run that it returns: they then refuse any
// earlier copy of the directory.
func (s *Store) Advance(now time.Time) (Run, error) { return s.incarnations.advance(now, true) }

// AdvanceWaiting is Advance for an incarnation that the others have not let serve yet. It may vote all the same.
func (s *Store) AdvanceWaiting(now time.Time) (Run, error) { return s.incarnations.advance(now, false) }

func (r *incarnations) advance(now time.Time, serves bool) (Run, error) {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()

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

// Run is the current incarnation. Its number is 0 before Begin.
func (s *Store) Run() Run {
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()
	return s.incarnations.self
}

// Meet checks and remembers what another store says of its incarnation. After an *OldCopy, do not speak with that store.
// Send it OldCopy.Known, which it passes to its Outdate.
func (s *Store) Meet(other Run) error {
	r := s.incarnations
	news, err := r.meet(other)
	if news {
		r.saving <- struct{}{}
		defer func() { <-r.saving }()
		r.mu.Lock()
		defer r.mu.Unlock()
		_ = r.save(r.self) // or else the next mark does
	}

	return err
}

// meet returns news if it has noted a new incarnation, which must be saved now. A new mark of a known incarnation is saved
// with this store's next mark.
func (r *incarnations) meet(other Run) (news bool, err error) {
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

		// This store is running here, so the other is a copy whatever it remembers. With these values, follows fails there.
		known.Mark = max(known.Mark, other.After+1)
		known.Served = 0
		return false, &OldCopy{Copy: other, Known: known}
	}

	known, met := r.others[other.Store]
	if met && !other.follows(known) {
		return false, &OldCopy{Copy: other, Known: known}
	}

	if other.Number == known.Number { // what it says may arrive out of order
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
	r := s.incarnations
	r.mu.Lock()
	defer r.mu.Unlock()

	if known := r.others[id]; id != s.id && id != "" && len(id) <= maxStoreID && known.Addr != addr {
		known.Store = id
		known.Addr = addr
		r.note(known) // the next mark saves it
	}
}

// note remembers another store's incarnation, and forgets the store with the oldest mark if there are too many. The caller
// holds mu.
func (r *incarnations) note(other Run) {
	r.others[other.Store] = other
	if len(r.others) > incarnationsKept {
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
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()
	return s.incarnations.others[id].Addr
}

// SetWitnesses notes which other stores would know an older copy of this one, best first. The next mark saves them.
func (s *Store) SetWitnesses(ids []string) {
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()
	s.incarnations.witnesses = ids
}

// Places are the addresses of up to n witnesses. If there are none, the stores with the newest marks stand in for them.
func (s *Store) Places(n int) (addrs []string) {
	r := s.incarnations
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

// Outdate is called when another store has refused this one. known is the incarnation of this store that the other
// remembers. Outdate returns an *OldCopy if this directory is one, and nil if known is only an earlier incarnation.
func (s *Store) Outdate(known Run) error {
	r := s.incarnations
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
func (s *Store) Outdated() <-chan struct{} { return s.incarnations.outdated }

// OldCopy is why the directory must not be used, or nil.
func (s *Store) OldCopy() error {
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()

	if s.incarnations.old == nil {
		return nil
	}

	return s.incarnations.old
}
