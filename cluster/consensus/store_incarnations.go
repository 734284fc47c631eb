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

// This file detects a data directory that was restored from an old copy, or copied and used twice. The store's id cannot reveal
// that, so each opening of the directory is an incarnation with its own number (Run). The silo periodically saves a progress
// timestamp, which always increases, in runs.json, and only then reports it to other silos (Store.Advance).
//
// When two silos connect, each passes the other's Run to Store.Meet, which remembers the newest timestamp of each store. A directory
// that lacks a timestamp that other stores know is an OldCopy. They refuse it, and it learns of that through Store.Outdate. A
// directory that has lost only timestamps that no other store knows is not refused.
//
// Every start saves a timestamp, including the start of a copy. So timestamps saved while serving (Run.Served) are compared first. A
// refused copy never serves, and so cannot displace the real directory by starting again.

// Run is one incarnation of a store, that is, one opening of its directory, as it is reported to other stores.
type Run struct {
	Store string `json:"store"`
	// Number identifies the incarnation. It is greater than every timestamp that the directory held before.
	Number uint64 `json:"run,omitempty"`
	// After is the newest timestamp that the directory held when the incarnation began.
	After uint64 `json:"after,omitempty"`
	// Mark is the newest progress timestamp that the directory holds now, and is at least Number. A timestamp is a Unix time in
	// nanoseconds, or greater if that is needed to keep timestamps increasing.
	Mark uint64 `json:"mark,omitempty"`
	// Served is the newest timestamp that was saved while the silo was serving. ServedBefore is the value of Served when this
	// incarnation began. Both are 0 if the build does not record them.
	Served       uint64 `json:"served,omitempty"`
	ServedBefore uint64 `json:"servedBefore,omitempty"`
	// Addr is where the incarnation is reached.
	Addr string `json:"addr,omitempty"`
	// KnowsZones is set if the incarnation's build supports placement by zone. No release before 0.3 does.
	KnowsZones bool `json:"knowsZones,omitempty"`
}

// continues reports whether r is the same incarnation as known, or a successor that remembers everything that known has reported
// to other stores. If both record Served and those timestamps differ, the directory that served later wins. Otherwise r must have
// begun with the newest known timestamp.
func (r Run) continues(known Run) bool {
	switch {
	case r.Number == known.Number:
		return true
	case r.ServedBefore != 0 && known.Served != 0 && r.ServedBefore != known.Served:
		return r.ServedBefore > known.Served
	}

	return r.After >= known.Mark
}

// OldCopy reports that a data directory is a copy of one that has been used since, or is in use elsewhere.
type OldCopy struct {
	Dir   string // empty if the directory belongs to another silo
	Copy  Run    // the incarnation that is refused
	Known Run    // the incarnation that other stores know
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

// incarnations is what a store remembers of its own incarnation and of those of other stores. A store shares it with its sub-stores,
// which belong to its additional Raft groups (see Store.Part).
type incarnations struct {
	fsys disk.FS
	dir  string // empty: in memory

	// saveLock is held while the file is replaced, and is acquired before mu. mu is released during the write, because every new
	// connection needs it. saveLock is a channel of capacity one, so that simulated time passes while a goroutine waits for it.
	saveLock chan struct{}
	closed   bool // the directory may belong to the next incarnation; guarded by saveLock

	mu      sync.Mutex
	self    Run
	others  map[string]Run // the newest incarnation of each store
	oldCopy *OldCopy       // set before outdated is closed
	// copyDetectors are the ids of the stores that would recognise an old copy of this one, in order of preference. The API calls
	// them witnesses: see Places.
	copyDetectors []string

	outdated chan struct{}
}

const (
	incarnationsFile = "runs.json"
	// maxIncarnations bounds how many other stores are remembered. The stores with the newest timestamps are kept.
	maxIncarnations = 1 << 10
)

// savedIncarnations is what runs.json holds.
type savedIncarnations struct {
	Self      Run      `json:"self"`
	Others    []Run    `json:"others,omitempty"`
	Witnesses []string `json:"witnesses,omitempty"`
}

func newIncarnations(fsys disk.FS, dir, id string) *incarnations {
	return &incarnations{fsys: fsys, dir: dir, self: Run{Store: id}, others: map[string]Run{}, saveLock: make(chan struct{}, 1), outdated: make(chan struct{})}
}

// loadIncarnations reads runs.json from dir. The result is empty if the directory was created by a build that did not write that
// file.
func loadIncarnations(fsys disk.FS, dir, id string) (*incarnations, error) {
	r := newIncarnations(fsys, dir, id)
	data, err := disk.Read(fsys, fsys.PathJoin(dir, incarnationsFile), maxStoreFileSize)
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

	r.self, r.copyDetectors = saved.Self, saved.Witnesses
	for _, o := range saved.Others {
		r.others[o.Store] = o
	}

	return r, nil
}

// close waits for a save that is in progress, and refuses later ones. A connection may call Meet after its silo has stopped.
func (r *incarnations) close() {
	r.saveLock <- struct{}{}
	defer func() { <-r.saveLock }()
	r.closed = true
}

// save durably writes the known incarnations, with self in place of r.self. The caller holds both locks. save releases mu while
// it waits for the disk.
func (r *incarnations) save(self Run) error {
	if r.dir != "" {
		if r.closed {
			return fmt.Errorf("consensus: saving the incarnations of the store: %w", fs.ErrClosed)
		}

		others := slices.SortedFunc(maps.Values(r.others), func(a, b Run) int { return compareIDs(Server{ID: a.Store}, Server{ID: b.Store}) })
		data, err := json.MarshalIndent(savedIncarnations{self, others, r.copyDetectors}, "", "\t")
		if err != nil {
			return fmt.Errorf("consensus: %w", err)
		}
		r.mu.Unlock()

		err = disk.Replace(r.fsys, r.fsys.PathJoin(r.dir, incarnationsFile), disk.WithSum(append(data, '\n')))
		r.mu.Lock()
		if err != nil {
			return fmt.Errorf("consensus: saving the incarnations of the store: %w", DiskError(r.dir, err))
		}
	}

	r.self = self
	return nil
}

// Begin records the start of a new incarnation of the store, at addr. Call it after OpenStore and before contacting any other
// store. The incarnation's number is at least number. after is the newest number of an earlier incarnation that the caller knows,
// for directories of builds that recorded it elsewhere.
func (s *Store) Begin(number, after uint64, addr string) (Run, error) {
	r := s.incarnations
	r.saveLock <- struct{}{}
	defer func() { <-r.saveLock }()

	r.mu.Lock()
	defer r.mu.Unlock()

	after = max(after, r.self.Mark)
	number = max(number, after+1)
	served := r.self.Served

	// A new directory, or one of an older build, has no Served. Take the last incarnation's newest timestamp, unless that incarnation
	// saved none after its start: it may have been a refused copy. Then take the timestamp that it began with.
	if served == 0 {
		served = r.self.After
		if r.self.Mark > r.self.Number {
			served = r.self.Mark
		}
		served = max(served, 1) // nonzero shows that Served is recorded from now on
	}

	err := r.save(Run{Store: s.id, Number: number, After: after, Mark: number, Served: served, ServedBefore: served, Addr: addr, KnowsZones: true})
	return r.self, DiskError(r.dir, err)
}

// Advance saves a new progress timestamp, for a silo that is serving. Send the returned Run to the other stores: they then refuse any
// earlier copy of the directory.
func (s *Store) Advance(now time.Time) (Run, error) { return s.incarnations.advance(now, true) }

// AdvanceWaiting is like Advance, for an incarnation that the other stores have not allowed to serve yet. It may still vote.
func (s *Store) AdvanceWaiting(now time.Time) (Run, error) { return s.incarnations.advance(now, false) }

func (r *incarnations) advance(now time.Time, serving bool) (Run, error) {
	r.saveLock <- struct{}{}
	defer func() { <-r.saveLock }()

	r.mu.Lock()
	defer r.mu.Unlock()

	next := r.self
	next.Mark = max(uint64(now.UnixNano()), next.Mark+1)
	if serving && r.oldCopy == nil {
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

// Meet checks and remembers the incarnation that another store reports. If it returns an *OldCopy, do not communicate with that
// store, except to send it OldCopy.Known, which it passes to its Outdate.
func (s *Store) Meet(other Run) error {
	r := s.incarnations
	isNew, err := r.checkPeer(other)
	if isNew {
		r.saveLock <- struct{}{}
		defer func() { <-r.saveLock }()
		r.mu.Lock()
		defer r.mu.Unlock()
		_ = r.save(r.self) // if this fails, it is saved with the next timestamp
	}

	return err
}

// checkPeer checks and remembers another store's incarnation. isNew is set if the incarnation is new, and so must be saved now. A
// new timestamp of a known incarnation is saved with this store's next timestamp.
func (r *incarnations) checkPeer(other Run) (isNew bool, err error) {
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

		// This store is running here, so the other is a copy whatever it remembers. With these values, Run.continues returns
		// false on the copy.
		known.Mark = max(known.Mark, other.After+1)
		known.Served = 0
		return false, &OldCopy{Copy: other, Known: known}
	}

	known, isKnown := r.others[other.Store]
	if isKnown && !other.continues(known) {
		return false, &OldCopy{Copy: other, Known: known}
	}

	if other.Number == known.Number { // its reports may arrive out of order
		other.Mark, other.Served = max(other.Mark, known.Mark), max(other.Served, known.Served)
	}

	if other == known {
		return false, nil
	}

	r.remember(other)
	return !isKnown || other.Number != known.Number, nil
}

// Seen records the address at which another store responds.
func (s *Store) Seen(id, addr string) {
	r := s.incarnations
	r.mu.Lock()
	defer r.mu.Unlock()

	if known := r.others[id]; id != s.id && id != "" && len(id) <= maxStoreID && known.Addr != addr {
		known.Store = id
		known.Addr = addr
		r.remember(known) // it is saved with the next timestamp
	}
}

// remember remembers another store's incarnation, and forgets the store with the oldest timestamp if there are too many. The caller
// holds mu.
func (r *incarnations) remember(other Run) {
	r.others[other.Store] = other
	if len(r.others) > maxIncarnations {
		oldest := other
		for _, o := range r.others {
			if o.Mark < oldest.Mark {
				oldest = o
			}
		}

		delete(r.others, oldest.Store)
	}
}

// Where returns the address at which another store was last reached, or "".
func (s *Store) Where(id string) string {
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()
	return s.incarnations.others[id].Addr
}

// SetWitnesses records which other stores would recognise an older copy of this one, in order of preference. They are saved with
// the next timestamp.
func (s *Store) SetWitnesses(ids []string) {
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()
	s.incarnations.copyDetectors = ids
}

// Places returns the addresses of up to n of the stores that were passed to SetWitnesses. If there are none, it uses the stores
// with the newest timestamps instead.
func (s *Store) Places(n int) (addrs []string) {
	r := s.incarnations
	r.mu.Lock()
	defer r.mu.Unlock()

	ids := r.copyDetectors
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

	if known.Store != s.id || r.self.continues(known) {
		return nil
	}

	if r.oldCopy == nil {
		r.oldCopy = &OldCopy{Dir: r.dir, Copy: r.self, Known: known}
		close(r.outdated)
	}

	return r.oldCopy
}

// Outdated is closed once another store has refused this directory as an old copy: the silo must then stop, and OldCopy returns
// the reason.
func (s *Store) Outdated() <-chan struct{} { return s.incarnations.outdated }

// OldCopy returns the reason why the directory must not be used, or nil.
func (s *Store) OldCopy() error {
	s.incarnations.mu.Lock()
	defer s.incarnations.mu.Unlock()

	if s.incarnations.oldCopy == nil {
		return nil
	}

	return s.incarnations.oldCopy
}
