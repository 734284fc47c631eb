package deltasync

import (
	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/crdt"
)

// Coder encodes or decodes the batches of one direction of one link. A decoder gets each batch of its encoder once and in order,
// so both may keep lookup tables that refer to earlier batches. A coder that has returned an error is not used again.
type Coder[L any] interface {
	// Append appends the join of the deltas, any of which may be nil, and returns the number of entries in the join. It does not
	// change or keep the deltas.
	Append(b []byte, deltas []L) (_ []byte, entries int)
	// Decode reads a batch that fills b.
	Decode(b []byte) (L, error)
}

// Plain is a Coder that uses the type's own encoding, and keeps no state.
type Plain[L crdt.Lattice[L]] struct {
	Codec crdt.Codec[L]
	// Entries counts the entries of a batch. Default: its Size.
	Entries func(L) int
}

// Append implements Coder.
func (p Plain[L]) Append(b []byte, deltas []L) ([]byte, int) {
	batch := crdt.EmptyState(p.Codec)
	for _, d := range deltas {
		batch.Join(d)
	}

	if p.Entries == nil {
		return p.Codec.Append(b, batch), batch.Size()
	}

	return p.Codec.Append(b, batch), p.Entries(batch)
}

// Decode implements Coder.
func (p Plain[L]) Decode(b []byte) (L, error) { return p.Codec.Decode(b) }

// NewCounterCoder returns a Coder for grow-only counters. Both ends keep the replica ids that have crossed the link, at 8 bytes
// each. After that a row (one replica's count) takes one byte if replicas count at the same rate, and up to three if their counts
// are within 8,000 of each other.
func NewCounterCoder() Coder[*crdt.GCounter] { return &counterCoder{} }

type counterCoder struct{ packer spanning.Packer }

// Append implements Coder.
func (c *counterCoder) Append(b []byte, deltas []*crdt.GCounter) (_ []byte, entries int) {
	lists := make([][]spanning.Row, len(deltas))
	for i, d := range deltas {
		lists[i] = make([]spanning.Row, 0, d.Size())
		for id, count := range d.All() {
			lists[i] = append(lists[i], spanning.Row{Actor: id, Count: count})
		}
	}

	rows := spanning.Merge(lists)
	return c.packer.Pack(b, rows), len(rows)
}

// Decode implements Coder.
func (c *counterCoder) Decode(b []byte) (*crdt.GCounter, error) {
	message, err := c.packer.Unpack(b)
	if err != nil {
		return nil, err
	}
	return crdt.DecodeGCounter(message)
}
