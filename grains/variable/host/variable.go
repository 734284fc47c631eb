package host

import (
	"bytes"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// variable is one variable in the memory of this silo: its state, and where its records are in the store. It is the machine's
// replica.Object. Its methods take its lock.
type variable struct {
	id      wire.ID
	lattice wire.Lattice

	mu       sync.Mutex
	decoded  wire.Object    // nil before its first use, and while it is packed: see packed.go
	packed   []byte         // the encoded state while decoded is nil; nil: the state is empty
	own      []byte         // this store's own record, as of the last write that is queued
	unlogged *unloggedDelta // the newest delta of the ledger that is not in the store: see unlogged.go
	hash     uint64         // of the object
	unjoined int32          // how many of unlogged the object lacks, from the newest on
	hashed   bool           // it has not changed since hash was made
	filled   bool           // the object is known to hold something: a list of keys need not look at it

	unloaded atomic.Bool   // it has left the table, which makes another when needed; set under mu
	large    atomic.Bool   // more than largeBytes of it are stored
	listed   atomic.Uint32 // a bit for each idleList that it is in
	used     atomic.Uint32 // likewise: it was used since it got there

	// Of the goroutine that commits:
	base        int    // bytes of the stored base
	log         int    // bytes of the stored log
	first, next uint64 // the log's sequence numbers: [first, next)
	joined      []byte // own as of the last write that the object holds
	touched     bool   // the present batch has written to its log
	closing     bool   // its gaps are being closed before its log is rewritten
}

// largeBytes is the stored size above which a variable counts as large. It is then not hashed for each stamp, for example.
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

// Join, Hash, Digest, Since, Pieces and State are those of wire.Object. Of these, only a Join that brings something new
// unpacks a packed variable. peek decodes a temporary copy, and object keeps the variable decoded (packed.go).
func (v *variable) Join(delta []byte) ([]byte, error) {
	v.lock()
	defer v.mu.Unlock()
	if v.packed != nil { // what it has already leaves it packed
		o := v.peek()
		novelty, err := o.Join(delta)
		if len(novelty) > 0 {
			v.decoded, v.packed, v.hashed, v.filled = o, nil, false, false
		}
		return novelty, err
	}
	v.hashed, v.filled = false, false
	return v.object().Join(delta)
}

func (v *variable) Hash() uint64 {
	v.lock()
	defer v.mu.Unlock()
	if !v.hashed {
		v.hash, v.hashed = v.object().Hash(), true
	}
	return v.hash
}

func (v *variable) Digest() []byte {
	v.lock()
	defer v.mu.Unlock()
	return v.peek().Digest()
}

func (v *variable) Since(digest []byte) ([]byte, error) {
	if len(digest) == 0 { // an empty state's, for the machine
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
	if v.packed != nil {
		return bytes.Clone(v.packed)
	}
	return v.object().State()
}

// empty says whether a reader would see nothing.
func (v *variable) empty() bool {
	v.lock()
	defer v.mu.Unlock()
	v.filled = v.filled || v.decoded != nil && !v.decoded.Empty()
	return !v.filled
}
