package host

import (
	"bytes"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A packed variable keeps its state in memory as bytes, and not as an object. The object takes several times the memory, and
// the garbage collector has to follow its pointers. Only small states are packed, in two cases. A new replica fetches all
// variables, and leaves them packed, because few are used soon. And Host.ticks packs a written variable again when nobody
// has used it for a few seconds.
//
// An application's read or a change unpacks the variable, and it stays decoded (object). Digests and transfers decode a
// temporary copy (peek). Listings and comparisons decode nothing: packing caches the hash, and whether the state holds
// something (filled).

const (
	// packedBytes is the largest state that stays encoded. Its first user waits while it is decoded.
	packedBytes = 1 << 10
	// packAfter is how long a variable stays decoded after its last use, at least.
	packAfter = 3 * time.Second
	// packBatches bounds the work of one tick, in calls of idleList.take. Each returns up to unloadBatch variables.
	packBatches = 8
)

// summary is what lists and comparisons require of a state. Its zero value stands for none.
type summary struct {
	hash   uint64
	filled bool
}

// fetchedEntry returns the entry that logs a delta from another replica, without its variable; nil if the delta is empty.
// The error says that the delta does not decode.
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
	if len(state) <= packedBytes && bytes.Equal(state, delta) {
		e.delta = state // a copy: delta would keep its whole message in memory
		e.packed = summary{o.Hash(), !o.Empty()}
	}
	return e, nil
}

// join joins the entry's delta into its variable, and returns the novelty.
func (e *entry) join() ([]byte, error) {
	if e.packed.hash != 0 && e.variable.pack(e.delta, e.packed) {
		return e.delta, nil
	}
	return e.variable.Join(e.delta)
}

// pack gives a variable its first state. It is false if the variable has been used already.
func (v *variable) pack(state []byte, s summary) bool {
	v.lock()
	defer v.mu.Unlock()
	if v.decoded != nil || v.packed != nil {
		return false
	}
	v.packed, v.hash, v.hashed, v.filled = state, s.hash, true, s.filled
	return true
}

// packIdle encodes the written variables that have not been used for that long. The committer adds them to the list
// table.written. That clears the list's bit in variable.used, and each use sets it. A variable that was used or is busy
// waits again.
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

// repack replaces the object by its state, if that is small. It does not wait. It returns false if it should be tried again:
// the variable is locked, or has unlogged deltas. True does not say that it has packed the variable.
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
	if len(state) == 0 || len(state) > packedBytes {
		return true
	}
	if hash := o.Hash(); roundTrips(v.lattice, state, hash) {
		v.decoded, v.packed = nil, bytes.Clone(state) // without spare capacity
		v.hash, v.hashed, v.filled = hash, true, !o.Empty()
	}
	return true
}

// object returns the variable's object, and keeps it decoded. The caller holds mu.
func (v *variable) object() wire.Object {
	v.decoded, v.packed = v.peek(), nil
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
