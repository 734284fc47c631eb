package exchange

import (
	"iter"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
)

// Two sets find their difference by a rateless invertible Bloom lookup table: Yang, Gilad and Alizadeh, "Practical Rateless Set
// Reconciliation", SIGCOMM 2024. The id of an element is added to cell 0 of an infinite table, and to cell i with a probability
// of 1/(1+i/2). About 1.4 cells per id that differs are enough to find them all. Unlike in the paper, cells have no count,
// because the silo can look up on which side an id is.

const (
	// FirstCells is how many cells a client or device sends at first if both sets have the same size.
	FirstCells = 64
	// MaxCells is how many cells a comparison may use. That is enough for about 45,000 differences.
	MaxCells = 1 << 16
)

// Seed is the seed with which a silo hashes elements. It is random, so that nobody can store elements that collide on every silo.
type Seed uint64

// Hash returns the id of an encoded element, and its contribution to the set hash ([Whole]).
func (s Seed) Hash(elem string) (id, contribution uint64) {
	h := xxh3.HashString128Seed(elem, uint64(s))
	return h.Lo, h.Hi
}

// Whole is a hash of a whole set, and is equal for equal sets. It does not depend on ids, so it detects a comparison that has
// gone wrong.
type Whole struct{ Count, Sum uint64 }

// Add adds an element's contribution (see [Seed.Hash]) with a weight of +1, and removes it with -1.
func (w *Whole) Add(contribution uint64, weight int64) {
	w.Count += uint64(weight)
	w.Sum += uint64(weight) * contribution
}

// After returns the value of w after a batch is applied. The error is a *flow.BatchError.
func (w Whole) After(s Seed, batch []byte) (Whole, error) {
	items, err := flow.DecodeBatch(batch, follow.Opaque)
	for _, it := range items {
		_, contribution := s.Hash(it.Elem)
		w.Add(contribution, it.Weight)
	}

	return w, err
}

// Cell is the XOR of some ids, and the XOR of their checksums.
type Cell struct {
	ids       uint64
	checksums uint32
}

func cellOf(id uint64) Cell { return Cell{id, uint32(mix(^id))} }

func (c *Cell) xor(d Cell) {
	c.ids = c.ids ^ d.ids
	c.checksums = c.checksums ^ d.checksums
}

// pure reports whether the cell holds exactly one id. It has a false positive once in 2³² times.
func (c Cell) pure() bool { return c != Cell{} && c == cellOf(c.ids) }

// mix is the output function of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// walk iterates over the cells that contain one id, starting at cell 0.
type walk struct {
	id          uint64
	index, step uint32
}

// next advances to the id's next cell, as in section 4.2 of the paper. It uses only operations that all machines round in the
// same way, and never adds a product to anything, which a compiler could fuse.
func (w *walk) next() {
	w.step++
	random := float64(mix(w.id+uint64(w.step)*0x9e3779b97f4a7c15)>>11+1) / (1 << 53) // in (0, 1]
	gap := math.Ceil((float64(w.index) + 1.5) * (1/math.Sqrt(random) - 1))
	w.index += uint32(max(1, min(gap, MaxCells)))
}

// Table holds the first cells of a set's table.
type Table []Cell

// Flip adds an id that the set lacked, and removes one that it had. It costs O(log len(t)).
func (t Table) Flip(id uint64) {
	c := cellOf(id)
	for w := (walk{id: id}); int(w.index) < len(t); w.next() {
		t[w.index].xor(c)
	}
}

// Differing returns the ids that only one of two sets has, or false if t has too few cells for that. other must be at least
// as long as t. Neither is changed. Whatever t holds, it costs O(len(t) log len(t)).
func (t Table) Differing(other Table) (ids []uint64, ok bool) {
	// Ids that both sets have cancel out. A cell with only one id left reveals that id. Removing the id from its other
	// cells may leave more such cells. Every id is in cell 0, so all ids are found when that cell is empty.
	rest := make(Table, len(t))
	var pure []uint32
	for i := range rest {
		rest[i] = t[i]
		rest[i].xor(other[i])
		if rest[i].pure() {
			pure = append(pure, uint32(i))
		}
	}

	// Each id empties one cell permanently, which bounds the loop. Cells that do not come from a real set could otherwise make
	// it run forever.
	for len(pure) > 0 && len(ids) < len(t) {
		c := rest[pure[0]]
		pure = pure[1:]
		if !c.pure() {
			continue
		}

		ids = append(ids, c.ids)
		for w := (walk{id: c.ids}); int(w.index) < len(rest); w.next() {
			rest[w.index].xor(c)
			if rest[w.index].pure() {
				pure = append(pure, w.index)
			}
		}
	}

	return ids, len(rest) > 0 && rest[0] == Cell{}
}

// Encoder computes the table of a set, as far as it is needed. It holds 16 bytes for each id.
type Encoder struct {
	walks     []walk
	cellCount int
}

// Add adds an id to the set. All calls of Add must precede Upto.
func (e *Encoder) Add(id uint64) { e.walks = append(e.walks, walk{id: id}) }

// Made is how many cells Upto has returned.
func (e *Encoder) Made() int { return e.cellCount }

// Upto returns the cells from Made up to n, which is at most MaxCells.
func (e *Encoder) Upto(n int) []Cell {
	cells := make([]Cell, n-e.cellCount)
	for i := range e.walks {
		w := &e.walks[i]
		for c := cellOf(w.id); int(w.index) < n; w.next() {
			cells[int(w.index)-e.cellCount].xor(c)
		}
	}

	e.cellCount = n
	return cells
}

// Pieces returns a set of encoded elements as batches of about size bytes. There is at least one batch.
func Pieces(elems iter.Seq[string], size int) (chunks [][]byte) {
	var items []flow.Weighted[string]
	bytes := 0
	for elem := range elems {
		if bytes > 0 && bytes+len(elem) > size {
			chunks = append(chunks, flow.AppendBatch(nil, items, follow.Opaque))
			items = items[:0]
			bytes = 0
		}

		items = append(items, flow.Weighted[string]{Elem: elem, Weight: 1})
		bytes = bytes + len(elem) + ItemOverhead
	}

	return append(chunks, flow.AppendBatch(nil, items, follow.Opaque))
}

// ItemOverhead is the number of bytes that a batch adds to a short element.
const ItemOverhead = 6
