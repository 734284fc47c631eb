package host

import (
	"bytes"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// variable is one variable in the memory of this silo: its state, and where its records are in the store. It is the replication state
// machine's replica.Object. Its methods take its lock.
type variable struct {
	id      wire.ID
	lattice wire.Lattice

	mu           sync.Mutex
	decoded      wire.Object    // nil before its first use, and while the state is kept encoded: see variable_encoded.go
	encodedBytes []byte         // the encoded state while decoded is nil; nil if the state is empty
	writerState  []byte         // this store's private data, such as its dot counter, as of the last write that is queued
	unlogged     *unloggedDelta // the newest delta of the ledger that is not in the store: see ledger_unlogged.go
	hash         uint64         // the cached hash of the object
	unjoined     int32          // how many of the newest unlogged deltas the object lacks
	hashed       bool           // hash is up to date
	nonEmpty     bool           // the object is known to be non-empty, so a listing of keys need not inspect it

	unloaded atomic.Bool   // the variable has left the table, which creates a new one when needed; set under mu
	large    atomic.Bool   // its stored size exceeds largeBytes
	listed   atomic.Uint32 // a bit for each idleList that it is in
	used     atomic.Uint32 // a bit for each idleList: the variable was used since it was added to that list

	// Owned by the committer:
	base              int    // bytes of the stored base
	log               int    // bytes of the stored log
	first, next       uint64 // the log's sequence numbers: [first, next)
	joinedWriterState []byte // writerState as of the last write that is joined into the object
	writtenInBatch    bool   // the current batch has written to its log
	closingGaps       bool   // closeGaps has queued a delta, and its log is rewritten after that: see variable_gaps.go
}

// largeBytes is the stored size above which a variable counts as large. For example, a large variable is not hashed for each update
// of a session token.
const largeBytes = 16 << 10

var _ replica.Object = (*variable)(nil)

func newVariable(id wire.ID, l wire.Lattice) *variable {
	return &variable{id: id, lattice: l, hashed: true}
}

// Key implements keymap.Keyed.
func (v *variable) Key() string { return v.id.Key() }

// use calls f with the object, under the lock.
func (v *variable) use(f func(wire.Object)) {
	v.lock()
	defer v.mu.Unlock()
	f(v.object())
}

// Join, Hash, Digest, Since, Pieces and State implement the methods of wire.Object. Of these, only a Join that brings something
// new replaces encodedBytes by an object. peek decodes a temporary copy, and object keeps the variable decoded (variable_encoded.go).
func (v *variable) Join(delta []byte) ([]byte, error) {
	v.lock()
	defer v.mu.Unlock()

	if v.encodedBytes != nil { // a delta with nothing new leaves the state encoded
		o := v.peek()
		novelty, err := o.Join(delta)
		if len(novelty) > 0 {
			v.decoded = o
			v.encodedBytes = nil
			v.hashed = false
			v.nonEmpty = false
		}

		return novelty, err
	}

	v.hashed = false
	v.nonEmpty = false
	return v.object().Join(delta)
}

func (v *variable) Hash() uint64 {
	v.lock()
	defer v.mu.Unlock()

	if !v.hashed {
		v.hash = v.object().Hash()
		v.hashed = true
	}

	return v.hash
}

func (v *variable) Digest() []byte {
	v.lock()
	defer v.mu.Unlock()
	return v.peek().Digest()
}

func (v *variable) Since(digest []byte) ([]byte, error) {
	if len(digest) == 0 { // the state machine uses an empty digest for an empty state
		if v.Hash() == 0 {
			return nil, nil
		}
		return v.State(), nil
	}

	v.lock()
	defer v.mu.Unlock()

	return v.peek().Since(digest)
}

func (v *variable) Pieces(digest []byte, limit int) (iter.Seq[[]byte], error) {
	v.lock()
	defer v.mu.Unlock()
	return v.peek().Pieces(digest, limit)
}

func (v *variable) State() []byte {
	v.lock()
	defer v.mu.Unlock()

	if v.encodedBytes != nil {
		return bytes.Clone(v.encodedBytes)
	}

	return v.object().State()
}

// empty reports whether a reader would see nothing.
func (v *variable) empty() bool {
	v.lock()
	defer v.mu.Unlock()
	v.nonEmpty = v.nonEmpty || v.decoded != nil && !v.decoded.Empty()
	return !v.nonEmpty
}
