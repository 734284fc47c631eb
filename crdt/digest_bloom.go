package crdt

import (
	"encoding/binary"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// A fine digest (see FineDigest) carries an invertible Bloom lookup table (type bloom), so that the answering replica can find
// the few entries that differ. The requester adds the hashes of its entries, the responder subtracts its own, and peel reads the
// remainder; see buckets.diff.

// bloom is an invertible Bloom lookup table of the hashes of entries. It has four sections of equal size, and each hash is added
// to one cell of each section. Subtracting one state's table from another's cancels all entries that both have. The remaining
// entries can be recovered if there are at least 1.3 cells per entry.
type bloom []cell

// cell holds the sum of some hashes and the sum of their checksums. With XOR instead of sums, two entries with the same hash
// would cancel out.
type cell struct {
	hashes uint64
	checks uint32
}

const (
	tableSections   = 4
	maxSectionCells = 1 << 14
	cellBytes       = 12
	minusOne        = math.MaxUint64
)

// newBloom returns an empty table for a state of n entries. It can recover about 3√n + n/350 hashes.
func newBloom(n int) bloom {
	return make(bloom, tableSections*min(int(math.Sqrt(float64(n)))+n/1024, maxSectionCells))
}

// splitMix returns output number i, counting from 0, of SplitMix64 with the given seed.
func splitMix(seed uint64, i int) uint64 {
	x := seed + uint64(i+1)*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// cellOf returns a cell that holds only the given hash, with a sign of 1 or minusOne.
func cellOf(hash, sign uint64) cell {
	return cell{sign * hash, uint32(sign * splitMix(hash, tableSections))}
}

// add adds a hash with a sign of 1, and subtracts it with minusOne. It returns the cells that have changed.
func (t bloom) add(hash, sign uint64) (changed [tableSections]int) {
	c := cellOf(hash, sign)
	size := len(t) / tableSections
	for i := range changed {
		index := i*size + int((splitMix(hash, i)>>32)*uint64(size)>>32)
		t[index].hashes += c.hashes
		t[index].checks += c.checks
		changed[i] = index
	}

	return changed
}

// peel empties the table. A cell whose checksum matches its sum holds a single hash, and removing that hash may produce further
// such cells. The resulting map is true for the hashes that were subtracted and never added. ok is false if the table holds too
// many hashes to recover. It costs O(len(t)) regardless of the table's contents.
func (t bloom) peel() (hashes map[uint64]bool, ok bool) {
	hashes = map[uint64]bool{}
	pending := make([]int, len(t))
	for i := range pending {
		pending[i] = i
	}

	// Each hash empties one cell permanently. Without that bound, a forged table could loop forever.
	for remaining := len(t); len(pending) > 0 && remaining > 0; {
		c := t[pending[len(pending)-1]]
		pending = pending[:len(pending)-1]
		for _, sign := range [...]uint64{1, minusOne} {
			if hash := sign * c.hashes; c != (cell{}) && c == cellOf(hash, sign) {
				changed := t.add(hash, -sign)
				pending = append(pending, changed[:]...)
				remaining = remaining - 1
				hashes[hash] = sign == minusOne
				break
			}
		}
	}

	for _, c := range t {
		if c != (cell{}) {
			return nil, false
		}
	}

	return hashes, true
}

// append appends the table as a field, or nothing if it has no cells.
func (t bloom) append(b []byte, num protowire.Number) []byte {
	if len(t) == 0 {
		return b
	}

	return appendNested(b, num, func(b []byte) []byte {
		for _, c := range t {
			b = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(b, c.hashes), c.checks)
		}
		return b
	})
}

func (r *reader) bloom() bloom {
	const bytesPerColumn = tableSections * cellBytes
	raw := r.bytes()
	if r.err == nil && (len(raw) == 0 || len(raw)%bytesPerColumn != 0 || len(raw) > bytesPerColumn*maxSectionCells) {
		r.fail("a table of %d bytes, want 1 to %d times %d", len(raw), maxSectionCells, bytesPerColumn)
	}

	if r.err != nil {
		return nil
	}

	t := make(bloom, 0, len(raw)/cellBytes)
	for ; len(raw) > 0; raw = raw[cellBytes:] {
		t = append(t, cell{binary.LittleEndian.Uint64(raw), binary.LittleEndian.Uint32(raw[8:])})
	}

	return t
}
