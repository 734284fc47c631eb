package host

import (
	"bytes"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A packed variable keeps its state in memory as bytes instead of as an object. The object takes several times as much memory,
// and the garbage collector has to follow its pointers. Only small states are packed, in two cases. A new replica leaves the
// variables that it fetches packed, because few of them will be used soon. And Host.runTicker packs a written variable again once
// it has been unused for a few seconds.
//
// An application's read or any change unpacks the variable, which then stays decoded (variable.object). Digests and transfers
// decode a temporary copy (variable.peek). Listings and comparisons decode nothing, because packing caches the hash and whether
// the state is empty.

const (
	// maxPackedBytes is the size of the largest state that stays encoded. The next caller has to wait while it is decoded.
	maxPackedBytes = 1 << 10
	// packAfter is the minimum time for which a variable stays decoded after its last use.
	packAfter = 3 * time.Second
	// packBatches bounds the work of one tick, in calls of idleList.take. Each returns up to unloadBatch variables.
	packBatches = 8
)

// summary holds the facts about a state that listings and comparisons need. The zero value means that there is no state.
type summary struct {
	hash     uint64
	nonEmpty bool
}

// fetchedEntry returns the entry that logs a delta from another replica, or nil if the delta is empty. The caller sets the
// entry's variable. An error means that the delta does not decode.
func fetchedEntry(l wire.Lattice, delta []byte) (*entry, error) {
	if len(delta) == 0 {
		return nil, nil
	}

	o := l.New()
	state, err := o.Join(delta)
	if err != nil || len(state) == 0 {
		return nil, err
	}

	e := &entry{delta: delta, bulk: true}
	if len(state) <= maxPackedBytes && bytes.Equal(state, delta) {
		e.delta = state // a copy: delta would keep its whole message in memory
		e.packed = summary{o.Hash(), !o.Empty()}
	}

	return e, nil
}

// join joins the entry's delta into its variable, and returns the part that was new to the state.
func (e *entry) join() ([]byte, error) {
	if e.packed.hash != 0 && e.variable.pack(e.delta, e.packed) {
		return e.delta, nil
	}
	return e.variable.Join(e.delta)
}

// pack sets the initial state of a variable, in packed form. It returns false if the variable has already been used.
func (v *variable) pack(state []byte, s summary) bool {
	v.lock()
	defer v.mu.Unlock()

	if v.decoded != nil || v.packed != nil {
		return false
	}

	v.packed = state
	v.hash = s.hash
	v.hashed = true
	v.nonEmpty = s.nonEmpty

	return true
}

// packIdle packs the written variables that have been unused for the given time. The committer adds them to the list
// table.written, which clears that list's bit in variable.used. Each use sets the bit again. A variable that was used or is busy
// goes back into the list.
func (t *table) packIdle(after time.Duration) {
	l := &t.written
	for range packBatches {
		for _, v := range l.take(after) {
			if !v.unloaded.Load() && (v.used.Load()&l.bit != 0 || !v.repack()) {
				l.add(v)
			}
		}
	}
}

// repack replaces the object with its encoded state, if that is small. It does not block. It returns false if it should be
// retried, because the variable is locked or has deltas that are not in the store yet. True does not imply that the variable was packed.
func (v *variable) repack() bool {
	if !v.mu.TryLock() {
		return false
	}
	defer v.mu.Unlock()

	if v.unlogged != nil {
		return false
	}

	o := v.decoded
	if o == nil || v.large.Load() {
		return true
	}

	state := o.State()
	if len(state) == 0 || len(state) > maxPackedBytes {
		return true
	}

	if hash := o.Hash(); roundTrips(v.lattice, state, hash) {
		v.decoded, v.packed = nil, bytes.Clone(state) // without spare capacity
		v.hash, v.hashed, v.nonEmpty = hash, true, !o.Empty()
	}

	return true
}

// object returns the variable's object, and keeps it decoded. The caller holds mu.
func (v *variable) object() wire.Object {
	v.decoded = v.peek()
	v.packed = nil
	return v.decoded
}

// peek returns the variable's object for reading. A packed variable stays packed. The caller holds mu.
func (v *variable) peek() wire.Object {
	if v.decoded != nil {
		return v.decoded
	}

	o := v.lattice.New()
	if v.packed != nil {
		if _, err := o.Join(v.packed); err != nil {
			panic(fmt.Sprintf("variable %v: its state decoded when it was packed, and does not now: %v", v.id, err))
		}
	}

	return o
}
