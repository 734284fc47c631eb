package crdt

import (
	"encoding/binary"
	"math"

	"google.golang.org/protobuf/encoding/protowire"
)

// A fine digest (see FineDigest) carries this table, so that the replica that answers can find the few entries that differ.
// The asker adds the hashes of its entries, the answerer subtracts its own, and subtracted reads what is left; see
// buckets.differ.

// bloom is an invertible Bloom lookup table of the hashes of entries. It has four sections of one size, and each hash is
// added to one cell of each section. Subtracting one state's table from another's cancels all entries that both have. The
// rest can be read if there are 1.3 cells or more for each.
type bloom []cell

// cell is the sum of some hashes, and that of their checks. With exclusive or, two entries with one hash would cancel.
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

// newBloom returns an empty table for a state of n entries. It finds about 3√n + n/350 hashes.
func newBloom(n int) bloom {
	return make(bloom, tableSections*min(int(math.Sqrt(float64(n)))+n/1024, maxSectionCells))
}

// splitMix returns output i, from 0, of SplitMix64 with that seed.
func splitMix(seed uint64, i int) uint64 {
	x := seed + uint64(i+1)*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// cellOf returns the cell that holds only that hash, with a sign of 1 or minusOne.
func cellOf(hash, sign uint64) cell {
	return cell{sign * hash, uint32(sign * splitMix(hash, tableSections))}
}

// add adds a hash with a sign of 1, and subtracts it with minusOne. It returns the cells that have changed.
func (t bloom) add(hash, sign uint64) (changed [tableSections]int) {
	c := cellOf(hash, sign)
	size := len(t) / tableSections
	for i := range changed {
		at := i*size + int((splitMix(hash, i)>>32)*uint64(size)>>32)
		t[at].hashes += c.hashes
		t[at].checks += c.checks
		changed[i] = at
	}

	return changed
}

// subtracted empties the table by peeling: a cell whose check fits its sum holds a single hash, and taking that hash out may
// leave further such cells. The result is true for the hashes that were subtracted and never added. ok is false if the table
// holds too many hashes to tell. Whatever the table holds, it costs O(len(t)).
func (t bloom) subtracted() (hashes map[uint64]bool, ok bool) {
	hashes = map[uint64]bool{}
	next := make([]int, len(t))
	for i := range next {
		next[i] = i
	}

	// Each hash empties one cell for good. Without that bound, a forged table could loop for ever.
	for left := len(t); len(next) > 0 && left > 0; {
		c := t[next[len(next)-1]]
		next = next[:len(next)-1]
		for _, sign := range [...]uint64{1, minusOne} {
			if hash := sign * c.hashes; c != (cell{}) && c == cellOf(hash, sign) {
				changed := t.add(hash, -sign)
				next = append(next, changed[:]...)
				left = left - 1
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
	const row = tableSections * cellBytes
	raw := r.bytes()
	if r.err == nil && (len(raw) == 0 || len(raw)%row != 0 || len(raw) > row*maxSectionCells) {
		r.fail("a table of %d bytes, want 1 to %d times %d", len(raw), maxSectionCells, row)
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
