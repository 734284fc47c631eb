package presence

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the grain of a room. It keeps an entry for each member, in memory only. Each change raises the room's version, and
// Watch returns the entries that have changed since the watcher's version, or waits for a change. A value that is not renewed is
// removed, and its entry remains as a tombstone for a while. All methods are readonly and run concurrently, so room.mu guards the
// state. The type roomUpdate (kind.go) is the reply of Watch.

const (
	// renewInterval is how often a member renews its value, and how long a watch waits.
	renewInterval = 5 * time.Second
	// valueLifetime is how long a value lasts if it is not renewed. Its tombstone then lasts for the same time.
	valueLifetime = 3 * renewInterval

	maxValue    = 2 << 10 // in bytes, so that a full room fits in one message
	maxEntries  = 256
	maxWatchers = 1024
	// fairShare is how many entries, or watchers, the sessions of one principal (its connections through Silo.Edges or Silo.API)
	// may have in a room that is half full.
	fairShare = 4
	// maxEntriesPerPrincipal limits the number of entries that one principal's sessions have in all rooms of a kind on a silo.
	maxEntriesPerPrincipal = 4096
)

var (
	errFull            = errors.New("the room has no capacity for another value. Try again later, or use more rooms")
	errTooManyWatchers = errors.New("the room has no capacity for another watcher. Try again later, or use more rooms")
	errTooManyValues   = errors.New("the principal has too many presence values. Leave some rooms")
)

func checkSize(value []byte) error {
	if len(value) > maxValue {
		return fmt.Errorf("the value has %d bytes, and a room takes %d. Keep large data in a variable: %w", len(value), maxValue, wire.ErrTooLarge)
	}
	return nil
}

// principalCounts counts entries or watchers, in total and by principal. The zero value has none.
type principalCounts struct {
	total       int
	byPrincipal map[string]int
}

func (t *principalCounts) add(principal string, n int) {
	if t.byPrincipal == nil {
		t.byPrincipal = map[string]int{}
	}

	t.total += n
	t.byPrincipal[principal] += n
	if t.byPrincipal[principal] == 0 {
		delete(t.byPrincipal, principal)
	}
}

// admits reports whether origin may have one more entry or watcher, out of limit in total. Once half of limit is taken, a session
// is admitted only while its principal has fewer than fairShare.
func (t *principalCounts) admits(origin wire.Origin, limit int) bool {
	return t.total < limit && (t.total < limit/2 || !origin.Session || t.byPrincipal[origin.Principal] < fairShare)
}

// sharedState is the state that the rooms of one kind share.
type sharedState struct {
	// reencode validates a value by decoding and encoding it. That drops any part of it that the rules have not seen.
	reencode func([]byte) ([]byte, error)

	mu                sync.Mutex // taken after room.mu
	entriesInAllRooms principalCounts
}

func (s *sharedState) newRoom(*wire.Grain) *room {
	// Each activation begins at a random version, so it can tell another activation's versions from its own. Versions stay below
	// 2^53, so JavaScript holds them exactly.
	first := 1 + rand.Uint64N(1<<52)
	return &room{shared: s, entries: map[string]*memberEntry{}, version: first, purgedVersion: first, changed: make(chan struct{})}
}

func (s *sharedState) acquireEntry(origin wire.Origin) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if origin.Session && s.entriesInAllRooms.byPrincipal[origin.Principal] >= maxEntriesPerPrincipal {
		return false
	}

	s.entriesInAllRooms.add(origin.Principal, 1)
	return true
}

func (s *sharedState) releaseEntry(principal string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entriesInAllRooms.add(principal, -1)
}

// room is the grain of one key.
type room struct {
	wire.Grain
	shared *sharedState

	mu                   sync.Mutex
	entries              map[string]*memberEntry // by ID
	entryCount, watchers principalCounts
	version              uint64
	purgedVersion        uint64        // the newest version of a removed entry; a watcher with an older version may have missed it, and gets the whole room
	changed              chan struct{} // closed at the next version
}

// memberEntry is what the room knows of one member. An entry without a value is a tombstone: it tells watchers that the member
// has gone, and makes the room ignore the member's older calls that are still in flight.
type memberEntry struct {
	peer
	number, version uint64 // the Number of the member's last call, and the room's version when the value last changed
	expiresAt       time.Time
}

// idOf returns the ID of a member. No other principal can produce a member with the same ID.
func idOf(origin wire.Origin, member string) string {
	sum := sha256.Sum256(append(wire.AppendText(nil, origin.Principal), member...))
	return hex.EncodeToString(sum[:12])
}

func (r *room) show(ctx context.Context, s showRequest) (err error) {
	err = checkSize(s.Value)
	if err != nil {
		return err
	}

	s.Value, err = r.shared.reencode(s.Value)
	if err != nil {
		return err
	}

	err = checkSize(s.Value)
	if err != nil { // The value may have grown, because arrays that were absent are encoded now.
		return err
	}

	return r.put(wire.OriginOf(ctx), s)
}

func (r *room) hide(ctx context.Context, s showRequest) error {
	s.Value = nil
	_ = r.put(wire.OriginOf(ctx), s) // A member that gets no entry has no value to remove.
	return nil
}

func (r *room) put(origin wire.Origin, s showRequest) error {
	id := idOf(origin, s.Member)
	r.mu.Lock()
	defer r.mu.Unlock()

	entry := r.entries[id]
	switch {
	case entry != nil:
	case !r.entryCount.admits(origin, maxEntries):
		return errFull
	case !r.shared.acquireEntry(origin):
		return errTooManyValues
	default:
		entry = &memberEntry{peer: peer{ID: id, Principal: origin.Principal}}
		r.entries[id] = entry
		r.entryCount.add(origin.Principal, 1)
		r.expireIn(valueLifetime, entry)
	}

	if s.Number >= entry.number {
		entry.number = s.Number
		r.set(entry, s.Value)
	}

	return nil
}

// set renews an entry, and wakes the watchers if its value changes; r.mu is held.
func (r *room) set(entry *memberEntry, value []byte) {
	entry.expiresAt = time.Now().Add(valueLifetime)
	if (value == nil) == (entry.Value == nil) && bytes.Equal(value, entry.Value) {
		return
	}

	r.version++
	entry.Value, entry.version = value, r.version
	close(r.changed)
	r.changed = make(chan struct{})
}

// expireIn sets the timer of an entry, which sets itself again until the entry is removed. It is not a grain timer, so it frees
// the entry however the activation ends.
func (r *room) expireIn(d time.Duration, entry *memberEntry) {
	time.AfterFunc(d, func() {
		r.mu.Lock()
		defer r.mu.Unlock()

		switch remaining := time.Until(entry.expiresAt); {
		case remaining > 0:
			r.expireIn(remaining, entry)
		case entry.Value != nil:
			r.set(entry, nil)
			r.expireIn(valueLifetime, entry)
		default:
			delete(r.entries, entry.ID)
			r.purgedVersion = max(r.purgedVersion, entry.version)
			r.entryCount.add(entry.Principal, -1)
			r.shared.releaseEntry(entry.Principal)
		}
	})
}

// watch replies when the room has changed, or after renewInterval. The room keeps no state for a watcher between two calls.
func (r *room) watch(ctx context.Context, w watchRequest) (roomUpdate, error) {
	origin := wire.OriginOf(ctx)
	wait := renewInterval
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2)
	}

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	ownID := idOf(origin, w.Member)
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.watchers.admits(origin, maxWatchers) {
		return roomUpdate{}, errTooManyWatchers
	}

	r.watchers.add(origin.Principal, 1)
	defer r.watchers.add(origin.Principal, -1)

	for {
		update := r.changesSince(w.After, ownID)
		if update.Whole || len(update.Peers)+len(update.Gone) > 0 || !r.await(ctx) {
			return update, nil
		}
	}
}

// await releases r.mu until the next version. It returns false if ctx ends first, or the grain leaves its silo.
func (r *room) await(ctx context.Context) bool {
	changed := r.changed
	r.mu.Unlock()
	wire.Receive(ctx, changed)
	r.mu.Lock()
	return changed != r.changed && ctx.Err() == nil
}

// changesSince returns the changes after a version, except those of the member ownID; r.mu is held. It returns the whole room for
// a version that is too old, or that belongs to another activation.
func (r *room) changesSince(version uint64, ownID string) roomUpdate {
	update := roomUpdate{Version: r.version, Whole: version < r.purgedVersion || version > r.version}
	for id, entry := range r.entries {
		switch {
		case id == ownID, !update.Whole && entry.version <= version:
		case entry.Value != nil:
			update.Peers = append(update.Peers, entry.peer)
		case !update.Whole:
			update.Gone = append(update.Gone, id)
		}
	}

	return update
}
