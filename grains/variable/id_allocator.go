package variable

import (
	"context"
	"encoding/binary"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each character of a text, and each element of a list, has a unique id that its writer chooses. An id allocator (crdt.Pen)
// generates those ids, from a random seed and a counter. Handles and editors get their allocator here, from a process-wide table
// that any goroutine may use.

// idAllocators caches an id allocator for each variable and writer, indexed by a hash. A new allocator for each edit would give
// unique ids too. But with the same allocator, typed characters get consecutive ids, which are stored as one range, even though
// each call creates a new handle. Variables with the same hash share an allocator.
var idAllocators [4096]atomic.Pointer[cachedIDAllocator]

type cachedIDAllocator struct {
	*crdt.Pen
	writer wire.Writer
}

// idAllocatorOf returns the id allocator of a variable and a writer. The writer is zero, except on a device, where it holds the
// principal and an id that changes each time the device opens its database. If the allocator of another writer occupies the same
// entry of the table, idAllocatorOf replaces it.
func idAllocatorOf(id wire.ID, w wire.Writer) *crdt.Pen {
	entry := &idAllocators[xxh3.HashSeed([]byte(id.Kind()+"/"+id.Key()), w.Opening)%uint64(len(idAllocators))]
	for {
		cached := entry.Load()
		if cached != nil && cached.writer == w {
			return cached.Pen
		}
		entry.CompareAndSwap(cached, &cachedIDAllocator{crdt.NewPen(w.Principal, newSeed(), 0), w})
	}
}

func newSeed() uint64 {
	var seed [8]byte
	wire.ReadRandom(seed[:])
	return max(1, binary.BigEndian.Uint64(seed[:]))
}

// idAllocator returns the id allocator for the caller's edits. It must not be called during a read, which may hold the node's lock.
func (h base) idAllocator(ctx context.Context) *crdt.Pen {
	return idAllocatorOf(h.id, wire.WriterOf(ctx, h.engine))
}

// Draft is crdt.NewDraft for a draft (see [Handle]) that may change texts and lists. Send that draft through the same Place, with
// the same context.
func Draft(ctx context.Context, p Place, id wire.ID) *crdt.Minter {
	return newBase(p, id).idAllocator(ctx).Draft()
}

// Sequences returns what an operation does to texts and lists. It applies the operation in a dry run, under a random device id.
// The result is zero if that fails.
func (t *typedLattice[L, O]) Sequences(op []byte) crdt.Findings {
	if !t.hasSequences {
		return crdt.Findings{}
	}

	var dotMapping crdt.Naming

	// Actor ids from crdt.FirstOpening on belong to devices. This id is random, because a writer who knew it could craft an
	// operation that fails only in the dry run.
	dryRunActor := crdt.FirstOpening | crdt.Actor(newSeed()>>2)
	if _, _, err := t.EffectAs(dryRunActor, nil, op, &dotMapping); err != nil {
		return crdt.Findings{}
	}

	return dotMapping.Found
}
