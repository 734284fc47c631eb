package variable

import (
	"context"
	"encoding/binary"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each character of a text, and each element of a list, has a unique id that its writer chooses. A crdt.Pen hands out those
// ids, from a random seed and a counter. Handles and editors get their Pen here, from a table for the whole process that any
// goroutine may use.

// pens caches a Pen for each variable and writer, by a hash. A new Pen for each edit would give unique ids too. But with the
// same Pen, typed characters get consecutive ids, which are stored as one range, although each call makes a new handle.
// Variables with the same hash share a Pen.
var pens [4096]atomic.Pointer[writersPen]

type writersPen struct {
	*crdt.Pen
	writer wire.Writer
}

// penOf returns the Pen of a variable and a writer. The writer is zero, except on a device: there it has the principal, and
// a name that is new each time the device opens its database. penOf replaces the Pen of another writer that has the same
// entry in the table.
func penOf(id wire.ID, w wire.Writer) *crdt.Pen {
	slot := &pens[xxh3.HashSeed([]byte(id.Kind()+"/"+id.Key()), w.Opening)%uint64(len(pens))]
	for {
		held := slot.Load()
		if held != nil && held.writer == w {
			return held.Pen
		}
		slot.CompareAndSwap(held, &writersPen{crdt.NewPen(w.Principal, newSeed(), 0), w})
	}
}

func newSeed() uint64 {
	var seed [8]byte
	wire.ReadRandom(seed[:])
	return max(1, binary.BigEndian.Uint64(seed[:]))
}

// pen returns the Pen for the caller's edits. It must not be called during a read, which may hold the node's lock.
func (h base) pen(ctx context.Context) *crdt.Pen { return penOf(h.id, wire.WriterOf(ctx, h.engine)) }

// Draft is crdt.NewDraft for a draft that may change texts and lists. Send that draft at the same place, with the same context.
func Draft(ctx context.Context, p Place, id wire.ID) *crdt.Minter { return at(p, id).pen(ctx).Draft() }

// Sequences returns what an operation does to texts and lists. It applies the operation on trial, under a random device's
// name. The result is zero if that fails.
func (t *typed[L, O]) Sequences(op []byte) crdt.Findings {
	if !t.sequences {
		return crdt.Findings{}
	}

	var n crdt.Naming

	// Ids from FirstOpening on are those of devices. This one is random, because an operation that knew it could be made to
	// fail only in the trial.
	trial := crdt.FirstOpening | crdt.Actor(newSeed()>>2)
	if _, _, err := t.EffectAs(trial, nil, op, &n); err != nil {
		return crdt.Findings{}
	}

	return n.Found
}
