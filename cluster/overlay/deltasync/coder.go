package deltasync

import "github.com/martinelli-go/martinelli/crdt"

// Coder encodes or decodes the batches of one direction of one link. A decoder gets each batch of its encoder once
// and in order, so both may keep tables. A coder that has returned an error is not used again.
type Coder[L any] interface {
	// Append appends the join of the deltas, any of which may be nil, and says how many entries that has. It does
	// not change or keep the deltas.
	Append(b []byte, deltas []L) (_ []byte, entries int)
	// Decode reads a batch that fills b.
	Decode(b []byte) (L, error)
}

// Plain is a Coder that uses the type's own encoding, and keeps nothing.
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
