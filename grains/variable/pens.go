package variable

import (
	"context"
	"encoding/binary"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// pens has the pens of this process, by a hash of variable and writer. Any pen would give unique names. But with the same one,
// typing makes one run, although handles are made for each call. Variables with the same hash share a pen.
var pens [4096]atomic.Pointer[writersPen]

type writersPen struct {
	*crdt.Pen
	writer wire.Writer
}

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

// pen must not be called during a read, which may hold the node's lock.
func (h base) pen(ctx context.Context) *crdt.Pen { return penOf(h.id, wire.WriterOf(ctx, h.engine)) }

// Draft is crdt.NewDraft for a draft that may change texts and lists. Send that draft at the same place, with the same context.
func Draft(ctx context.Context, p Place, id wire.ID) *crdt.Minter { return at(p, id).pen(ctx).Draft() }

// Sequences returns what an operation does to texts and lists. It finds nothing in one that has no effect.
func (t *typed[L, O]) Sequences(op []byte) crdt.Findings {
	if !t.sequences {
		return crdt.Findings{}
	}
	var n crdt.Naming
	trial := crdt.FirstOpening | crdt.Actor(newSeed()>>2) // an operation that knew this name could fail only here
	if _, _, err := t.EffectAs(trial, nil, op, &n); err != nil {
		return crdt.Findings{}
	}
	return n.Found
}
