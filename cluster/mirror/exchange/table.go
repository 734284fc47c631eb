package exchange

import (
	"iter"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
)

// Two sets find their difference by a rateless invertible Bloom lookup table: Yang, Gilad and Alizadeh, "Practical Rateless Set
// Reconciliation", SIGCOMM 2024. The name of an element is added to cell 0 of an infinite table, and to cell i with a probability
// of 1/(1+i/2). About 1.4 cells per name that differs are enough to find them all. Our cells have no count, because the silo can
// look up on which side a name is.

const (
	// FirstCells is how many cells a client or device sends at first if both sets have the same size.
	FirstCells = 64
	// MaxCells is how many cells a comparison may use. That is enough for about 45,000 differences.
	MaxCells = 1 << 16
)

// Seed is the seed with which a silo hashes elements. It is random, so that nobody can store elements that collide on every silo.
type Seed uint64

// Hash returns the name of an encoded element, and its contribution to a Whole.
func (s Seed) Hash(elem string) (name, part uint64) {
	h := xxh3.HashString128Seed(elem, uint64(s))
	return h.Lo, h.Hi
}

// Whole is a hash of a whole set, and is equal for equal sets. It does not depend on names, so it detects a comparison that has
// gone wrong.
type Whole struct{ Count, Sum uint64 }

// Add adds an element's part with a weight of +1, and removes it with -1.
func (w *Whole) Add(part uint64, weight int64) {
	w.Count += uint64(weight)
	w.Sum += uint64(weight) * part
}

// After returns the value of w after a batch is applied. The error is a *flow.BatchError.
func (w Whole) After(s Seed, batch []byte) (Whole, error) {
	items, err := flow.DecodeBatch(batch, follow.Opaque)
	for _, it := range items {
		_, part := s.Hash(it.Elem)
		w.Add(part, it.Weight)
	}

	return w, err
}

// Cell is the XOR of some names, and the XOR of their checksums.
type Cell struct {
	names  uint64
	checks uint32
}

func cellOf(name uint64) Cell { return Cell{name, uint32(mix(^name))} }

func (c *Cell) flip(d Cell) {
	c.names = c.names ^ d.names
	c.checks = c.checks ^ d.checks
}

// pure reports whether the cell holds exactly one name. It has a false positive once in 2³² times.
func (c Cell) pure() bool { return c != Cell{} && c == cellOf(c.names) }

// mix is the output function of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// walk iterates over the cells that contain one name, starting at cell 0.
type walk struct {
	name        uint64
	index, step uint32
}

// next advances to the name's next cell, as in section 4.2 of the paper. It uses only operations that all machines round in the
// same way, and never adds a product to anything, which a compiler could fuse.
func (w *walk) next() {
	w.step++
	random := float64(mix(w.name+uint64(w.step)*0x9e3779b97f4a7c15)>>11+1) / (1 << 53) // in (0, 1]
	gap := math.Ceil((float64(w.index) + 1.5) * (1/math.Sqrt(random) - 1))
	w.index += uint32(max(1, min(gap, MaxCells)))
}

// Table holds the first cells of a set's table.
type Table []Cell

// Flip adds a name that the set lacked, and removes one that it had. It costs O(log len(t)).
func (t Table) Flip(name uint64) {
	c := cellOf(name)
	for w := (walk{name: name}); int(w.index) < len(t); w.next() {
		t[w.index].flip(c)
	}
}

// Differing returns the names that only one of two sets has, or false if t has too few cells for that. other must be at least
// as long as t. Neither is changed. Whatever t holds, it costs O(len(t) log len(t)).
func (t Table) Differing(other Table) (names []uint64, ok bool) {
	// Names that both sets have cancel out. A cell with only one name left reveals that name. Removing the name from its other
	// cells may leave more such cells. Every name is in cell 0, so all names are found when that cell is empty.
	rest := make(Table, len(t))
	var pure []uint32
	for i := range rest {
		rest[i] = t[i]
		rest[i].flip(other[i])
		if rest[i].pure() {
			pure = append(pure, uint32(i))
		}
	}

	// Each name empties one cell permanently, which bounds the loop. Cells that do not come from a real set could otherwise make
	// it run forever.
	for len(pure) > 0 && len(names) < len(t) {
		c := rest[pure[0]]
		pure = pure[1:]
		if !c.pure() {
			continue
		}

		names = append(names, c.names)
		for w := (walk{name: c.names}); int(w.index) < len(rest); w.next() {
			rest[w.index].flip(c)
			if rest[w.index].pure() {
				pure = append(pure, w.index)
			}
		}
	}

	return names, len(rest) > 0 && rest[0] == Cell{}
}

// Encoder computes the table of a set, as far as it is needed. It holds 16 bytes for each name.
type Encoder struct {
	walks     []walk
	cellCount int
}

// Add adds a name to the set. All calls of Add must precede Upto.
func (e *Encoder) Add(name uint64) { e.walks = append(e.walks, walk{name: name}) }

// Made is how many cells Upto has returned.
func (e *Encoder) Made() int { return e.cellCount }

// Upto returns the cells from Made up to n, which is at most MaxCells.
func (e *Encoder) Upto(n int) []Cell {
	cells := make([]Cell, n-e.cellCount)
	for i := range e.walks {
		w := &e.walks[i]
		for c := cellOf(w.name); int(w.index) < n; w.next() {
			cells[int(w.index)-e.cellCount].flip(c)
		}
	}

	e.cellCount = n
	return cells
}

// Pieces returns a set of encoded elements as batches of about size bytes. There is at least one batch.
func Pieces(elems iter.Seq[string], size int) (pieces [][]byte) {
	var items []flow.Weighted[string]
	bytes := 0
	for elem := range elems {
		if bytes > 0 && bytes+len(elem) > size {
			pieces = append(pieces, flow.AppendBatch(nil, items, follow.Opaque))
			items = items[:0]
			bytes = 0
		}

		items = append(items, flow.Weighted[string]{Elem: elem, Weight: 1})
		bytes = bytes + len(elem) + ItemOverhead
	}

	return append(pieces, flow.AppendBatch(nil, items, follow.Opaque))
}

// ItemOverhead is the number of bytes that a batch adds to a short element.
const ItemOverhead = 6
