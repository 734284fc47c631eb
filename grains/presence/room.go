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

// This file is the grain of a room. It keeps an entry for each member, in memory only. Each change raises the room's
// version, and Watch returns the entries that have changed since the watcher's version, or waits for one. A value that is
// not renewed is emptied, and its entry is removed later. All methods are readonly and run side by side, so room.mu guards
// the state.

const (
	// renewEvery is how often a member renews its value, and how long a watch waits.
	renewEvery = 5 * time.Second
	// valueLifetime is how long a value lasts that is not renewed. Its empty entry lasts as long again.
	valueLifetime = 3 * renewEvery

	maxValue    = 2 << 10 // bytes; a full room fits one message
	maxEntries  = 256
	maxWatchers = 1024
	// fairShare is how many entries, or watchers, the sessions of one principal may have in a room that is half full.
	fairShare = 4
	// maxHeld bounds the entries of such a principal in all rooms of a kind on a silo.
	maxHeld = 4096
)

var (
	errFull     = errors.New("the room has no place for another value. Try again later, or use more rooms")
	errWatchers = errors.New("the room has no place for another watcher. Try again later, or use more rooms")
	errHeld     = errors.New("the principal shows too many values. Leave some rooms")
)

func checkSize(value []byte) error {
	if len(value) > maxValue {
		return fmt.Errorf("the value has %d bytes, and a room takes %d. Keep large data in a variable: %w", len(value), maxValue, wire.ErrTooLarge)
	}
	return nil
}

// tally counts entries or watchers, in all and by principal. The zero value has none.
type tally struct {
	all int
	of  map[string]int
}

func (t *tally) add(principal string, n int) {
	if t.of == nil {
		t.of = map[string]int{}
	}

	t.all += n
	t.of[principal] += n
	if t.of[principal] == 0 {
		delete(t.of, principal)
	}
}

// admits says whether who may have one more, of most in all. Sessions get the second half only while their principal has
// fewer than fairShare.
func (t *tally) admits(who wire.Origin, most int) bool {
	return t.all < most && (t.all < most/2 || !who.Session || t.of[who.Principal] < fairShare)
}

// rooms is what the rooms of one kind share.
type rooms struct {
	// recode checks a value, and leaves out what rules have not seen of it.
	recode func([]byte) ([]byte, error)

	mu   sync.Mutex // comes after room.mu
	held tally
}

func (all *rooms) open(*wire.Grain) *room {
	// Each activation begins at a random version, so it can tell another activation's versions from its own. They stay below
	// 2^53, so JavaScript holds them exactly.
	first := 1 + rand.Uint64N(1<<52)
	return &room{all: all, entries: map[string]*memberEntry{}, version: first, horizon: first, changed: make(chan struct{})}
}

func (all *rooms) take(who wire.Origin) bool {
	all.mu.Lock()
	defer all.mu.Unlock()

	if who.Session && all.held.of[who.Principal] >= maxHeld {
		return false
	}

	all.held.add(who.Principal, 1)
	return true
}

func (all *rooms) give(principal string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.held.add(principal, -1)
}

// room is the grain of one key.
type room struct {
	wire.Grain
	all *rooms

	mu                   sync.Mutex
	entries              map[string]*memberEntry // by ID
	entryCount, watchers tally
	version              uint64
	horizon              uint64        // a watcher with an older version may have missed a removed entry, and gets the whole room
	changed              chan struct{} // closed at the next version
}

// memberEntry is what the room knows of one member. Without a value it tells watchers that the member has gone, and keeps
// its late calls out.
type memberEntry struct {
	peer
	number, version uint64 // the Number of the member's last call, and the room's version when the value last changed
	until           time.Time
}

// idOf returns the ID of a member. No other principal finds a member with the same.
func idOf(who wire.Origin, member string) string {
	sum := sha256.Sum256(append(wire.AppendText(nil, who.Principal), member...))
	return hex.EncodeToString(sum[:12])
}

func (r *room) show(ctx context.Context, s showing) (err error) {
	err = checkSize(s.Value)
	if err != nil {
		return err
	}

	s.Value, err = r.all.recode(s.Value)
	if err != nil {
		return err
	}

	err = checkSize(s.Value)
	if err != nil { // Arrays that were absent are written now.
		return err
	}

	return r.put(wire.OriginOf(ctx), s)
}

func (r *room) hide(ctx context.Context, s showing) error {
	s.Value = nil
	_ = r.put(wire.OriginOf(ctx), s) // A member that gets no entry shows nothing.
	return nil
}

func (r *room) put(who wire.Origin, s showing) error {
	id := idOf(who, s.Member)
	r.mu.Lock()
	defer r.mu.Unlock()

	at := r.entries[id]
	switch {
	case at != nil:
	case !r.entryCount.admits(who, maxEntries):
		return errFull
	case !r.all.take(who):
		return errHeld
	default:
		at = &memberEntry{peer: peer{ID: id, Principal: who.Principal}}
		r.entries[id] = at
		r.entryCount.add(who.Principal, 1)
		r.expireIn(valueLifetime, at)
	}

	if s.Number >= at.number {
		at.number = s.Number
		r.set(at, s.Value)
	}

	return nil
}

// set renews an entry, and wakes the watchers if its value changes; r.mu is held.
func (r *room) set(at *memberEntry, value []byte) {
	at.until = time.Now().Add(valueLifetime)
	if (value == nil) == (at.Value == nil) && bytes.Equal(value, at.Value) {
		return
	}

	r.version++
	at.Value, at.version = value, r.version
	close(r.changed)
	r.changed = make(chan struct{})
}

// expireIn sets the timer of an entry, which sets itself again until the entry is removed. It is no timer of the grain, so
// it frees the entry however the activation ends.
func (r *room) expireIn(d time.Duration, at *memberEntry) {
	time.AfterFunc(d, func() {
		r.mu.Lock()
		defer r.mu.Unlock()

		switch left := time.Until(at.until); {
		case left > 0:
			r.expireIn(left, at)
		case at.Value != nil:
			r.set(at, nil)
			r.expireIn(valueLifetime, at)
		default:
			delete(r.entries, at.ID)
			r.horizon = max(r.horizon, at.version)
			r.entryCount.add(at.Principal, -1)
			r.all.give(at.Principal)
		}
	})
}

// watch answers when there is news, or after renewEvery. The room keeps nothing for a reader between two calls.
func (r *room) watch(ctx context.Context, w watching) (news, error) {
	who := wire.OriginOf(ctx)
	wait := renewEvery
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	own := idOf(who, w.Member)
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.watchers.admits(who, maxWatchers) {
		return news{}, errWatchers
	}

	r.watchers.add(who.Principal, 1)
	defer r.watchers.add(who.Principal, -1)

	for {
		n := r.since(w.After, own)
		if n.Whole || len(n.Peers)+len(n.Gone) > 0 || !r.await(ctx) {
			return n, nil
		}
	}
}

// await gives r.mu up until the next version. It returns false if ctx ends first, or the grain leaves its silo.
func (r *room) await(ctx context.Context) bool {
	changed := r.changed
	r.mu.Unlock()
	wire.Receive(ctx, changed)
	r.mu.Lock()
	return changed != r.changed && ctx.Err() == nil
}

// since returns the changes after a version, without those of the member own; r.mu is held. It returns the whole room for a
// version that is too old, or of another activation.
func (r *room) since(version uint64, own string) news {
	n := news{Version: r.version, Whole: version < r.horizon || version > r.version}
	for id, at := range r.entries {
		switch {
		case id == own, !n.Whole && at.version <= version:
		case at.Value != nil:
			n.Peers = append(n.Peers, at.peer)
		case !n.Whole:
			n.Gone = append(n.Gone, id)
		}
	}

	return n
}
