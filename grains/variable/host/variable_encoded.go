package host

import (
	"bytes"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable may keep its state in memory as encoded bytes, and decode it lazily. The decoded object takes several times as much
// memory, and the garbage collector has to follow its pointers. Only small states are kept encoded, in two cases. A new replica
// leaves the variables that it fetches encoded, because few of them will be used soon. And Host.runTicker encodes a written
// variable again once it has been unused for a few seconds.
//
// An application's read or any change decodes the variable, which then stays decoded (variable.object). Digests and transfers
// decode a temporary copy (variable.peek). Listings and comparisons decode nothing, because the variable caches the hash and
// whether the state is empty.

const (
	// maxEncodedBytes is the size of the largest state that stays encoded. The next caller has to wait while it is decoded.
	maxEncodedBytes = 1 << 10
	// encodeAfter is the minimum time for which a variable stays decoded after its last use.
	encodeAfter = 3 * time.Second
	// encodeBatches bounds the work of one tick, in calls of idleList.take. Each returns up to unloadBatch variables.
	encodeBatches = 8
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
	if len(state) <= maxEncodedBytes && bytes.Equal(state, delta) {
		e.delta = state // a copy: delta would keep its whole message in memory
		e.stateSummary = summary{o.Hash(), !o.Empty()}
	}

	return e, nil
}

// join joins the entry's delta into its variable, and returns the part that was new to the state.
func (e *entry) join() ([]byte, error) {
	if e.stateSummary.hash != 0 && e.variable.initEncoded(e.delta, e.stateSummary) {
		return e.delta, nil
	}
	return e.variable.Join(e.delta)
}

// initEncoded sets the initial state of a variable, in encoded form. It returns false if the variable has already been used.
func (v *variable) initEncoded(state []byte, s summary) bool {
	v.lock()
	defer v.mu.Unlock()

	if v.decoded != nil || v.encodedBytes != nil {
		return false
	}

	v.encodedBytes = state
	v.hash = s.hash
	v.hashed = true
	v.nonEmpty = s.nonEmpty

	return true
}

// encodeIdle encodes the written variables that have been unused for the given time. The committer adds them to the list
// table.written, which clears that list's bit in variable.used. Each use sets the bit again. A variable that was used or is busy
// goes back into the list.
func (t *table) encodeIdle(after time.Duration) {
	l := &t.written
	for range encodeBatches {
		for _, v := range l.take(after) {
			if !v.unloaded.Load() && (v.used.Load()&l.bit != 0 || !v.reencode()) {
				l.add(v)
			}
		}
	}
}

// reencode replaces the object with its encoded state, if that is small. It does not block. It returns false if it should be
// retried, because the variable is locked or has deltas that are not in the store yet. True does not imply that the object was
// replaced.
func (v *variable) reencode() bool {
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
	if len(state) == 0 || len(state) > maxEncodedBytes {
		return true
	}

	if hash := o.Hash(); roundTrips(v.lattice, state, hash) {
		v.decoded, v.encodedBytes = nil, bytes.Clone(state) // without spare capacity
		v.hash, v.hashed, v.nonEmpty = hash, true, !o.Empty()
	}

	return true
}

// object returns the variable's object, and keeps it decoded. The caller holds mu.
func (v *variable) object() wire.Object {
	v.decoded = v.peek()
	v.encodedBytes = nil
	return v.decoded
}

// peek returns the variable's object for reading. An encoded state stays encoded. The caller holds mu.
func (v *variable) peek() wire.Object {
	if v.decoded != nil {
		return v.decoded
	}

	o := v.lattice.New()
	if v.encodedBytes != nil {
		if _, err := o.Join(v.encodedBytes); err != nil {
			panic(fmt.Sprintf("variable %v: its state decoded when it was packed, and does not now: %v", v.id, err))
		}
	}

	return o
}
