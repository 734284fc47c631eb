package crdt

import "slices"

// This file has the hash table by which a large Set finds an element. The elements themselves are in the blocks of an
// indexedStore (set_indexed.go), which also does the lookups. The hash table (elementIndex) is divided into small tables (type
// table), and "table" below means one of those. A table is an array of slots, each an entry of 64 bits: a location, and a tag of
// 24 bits from the element's hash. The tag's last 10 bits choose the slot in a table. Its first 14 bits determine how to split
// the table. So a table can grow, and split many times, without hashing its elements again.

// location identifies where a set stores a live dot and its element: the id of the block, which is not 0, and the position in the
// block. Its highest bit, severalDots, is set if the element has further dots.
type location uint64

const (
	locationBits          = 40
	severalDots  location = 1 << (locationBits - 1)
	locationMask location = 1<<locationBits - 1
)

func locationOf(block uint32, pos uint8) location { return location(block)<<blockBits | location(pos) }

func (p location) block() uint32        { return uint32((p &^ severalDots) >> blockBits) }
func (p location) pos() uint8           { return uint8(p) }
func (p location) hasSeveralDots() bool { return p&severalDots != 0 }

// elementIndex finds elements by their hashes. It holds no element, only the location of one dot of each, so a lookup
// compares with the element at that location. It is extendible hashing (Fagin, Nievergelt, Pippenger, Strong, "Extendible
// Hashing: A Fast Access Method for Dynamic Files", 1979). The first bits of a hash choose one of many small tables. A full
// table is split in two, so an insertion never moves more than one table's entries. A table that becomes sparse shrinks, or
// is merged with the one that it was split from. A slot takes 8 bytes, and has no pointer for the garbage collector to
// follow.
type elementIndex struct {
	dir     []*table // 2^d entries, indexed by a hash's first d bits. A table of lower depth fills several adjacent entries
	shift   uint8    // 64 - d
	n       int      // entries in all tables
	deepest int      // how many tables have the depth d; if none has, the directory can be halved
}

// table is a hash table with linear probing. It is at most three quarters full, and at least one eighth full unless it has the
// minimum size.
type table struct {
	slots []slot
	n     int
	depth uint8 // the number of leading bits that the hashes of its entries share
	base  uint8 // how many of those bits are no longer in the entries' tags
}

const (
	minTableSlots = 32      // slots of the first table
	maxTableSlots = 1 << 10 // slots of a table that is split when it is full

	homeBits  = 10                           // the last bits of a tag, which choose the slot
	splitBits = 64 - locationBits - homeBits // the first bits of a tag, by which tables are split
	spareBits = 2                            // how many of splitBits are never used for splits, so that few elements of a table share a tag
)

// slot is 0 if it is free. Otherwise it is a tag, followed by a location. The tag has the splitBits bits of the hash that
// follow the table's base, and the hash's last homeBits bits.
type slot uint64

func (s slot) tag() uint32        { return uint32(s >> locationBits) }
func (s slot) location() location { return location(s) & locationMask }

func (s *slot) set(p location) { *s = *s&^slot(locationMask) | slot(p) }

// hasher returns the hash of the element at a location. The index needs it to recompute tags.
type hasher interface{ hashAt(p location) uint64 }

func newTable(slots int, depth, base uint8) *table {
	return &table{slots: make([]slot, slots), depth: depth, base: base}
}

func (t *table) tag(hash uint64) uint32 {
	return uint32(hash<<t.base>>(64-splitBits))<<homeBits | uint32(hash)&(1<<homeBits-1)
}

func (t *table) full() bool   { return t.n >= len(t.slots)/4*3 }
func (t *table) sparse() bool { return t.n < len(t.slots)/8 }

// slotsFor returns the number of slots for a table of n entries, with a margin for both growing and shrinking.
func slotsFor(n int) int {
	slots := minTableSlots
	for slots < 4*n {
		slots *= 2
	}
	return slots
}

// table returns the table of a hash; there must be one.
func (p *elementIndex) table(hash uint64) *table { return p.dir[hash>>p.shift] }

// put adds an entry.
func (p *elementIndex) put(hash uint64, loc location, h hasher) {
	if len(p.dir) == 0 {
		p.dir = []*table{newTable(minTableSlots, 0, 0)}
		p.shift = 64
		p.deepest = 1
	}

	t := p.table(hash)
	for t.full() {
		// A small table grows instead of splitting. So does a table whose split would double a directory that is already larger
		// than the number of entries: its hashes are so similar that splitting would not help.
		if len(t.slots) < maxTableSlots || t.depth == 64-p.shift && len(p.dir) > p.n {
			t.double()
			continue
		}

		p.split(t, hash, h)
		t = p.table(hash)
	}

	t.put(slot(t.tag(hash))<<locationBits | slot(loc))
	p.n++
}

// putAt is like put, after a lookup that ended at the index free of the table t. It uses that slot, unless t is nil or full.
func (p *elementIndex) putAt(t *table, free int, hash uint64, loc location, h hasher) {
	if t == nil || t.full() {
		p.put(hash, loc, h)
		return
	}

	t.slots[free] = slot(t.tag(hash))<<locationBits | slot(loc)
	t.n++
	p.n++
}

// find returns the table and the slot of an entry, which must exist.
func (p *elementIndex) find(hash uint64, loc location) (t *table, i int) {
	t = p.table(hash)
	want := slot(t.tag(hash))<<locationBits | slot(loc)
	mask := len(t.slots) - 1
	for i = t.home(hash); t.slots[i]&^slot(severalDots) != want; i = (i + 1) & mask {
		if t.slots[i] == 0 {
			panic("crdt: an element of a set is not where it was put: elements must not change what they are equal to")
		}
	}

	return t, i
}

// remove removes an entry, which must exist.
func (p *elementIndex) remove(hash uint64, loc location, h hasher) {
	t, i := p.find(hash, loc)
	t.remove(i)
	p.n--

	for t.sparse() {
		merged := p.merge(t, hash, h)
		if merged == nil {
			t.shrink()
			return
		}

		t = merged
	}
}

// merge merges t, the table of hash, with its buddy (the table that it was split from), and returns the merged table. It does
// nothing and returns nil if there is no buddy, the buddy is split further, or the two have too many entries.
func (p *elementIndex) merge(t *table, hash uint64, h hasher) *table {
	if t.depth == 0 {
		return nil
	}

	buddy := p.table(hash ^ 1<<(64-t.depth))
	if buddy.depth != t.depth || t.n+buddy.n > maxTableSlots/4 {
		return nil
	}

	if t.depth == 64-p.shift {
		p.deepest -= 2
	}

	merged := newTable(slotsFor(t.n+buddy.n), t.depth-1, t.depth-1)
	for _, s := range slices.Concat(t.slots, buddy.slots) {
		if s != 0 { // the tags of the two need not begin at the same bit
			merged.put(slot(merged.tag(h.hashAt(s.location())))<<locationBits | slot(s.location()))
		}
	}

	span := 1 << (64 - p.shift - merged.depth)
	start := int(hash>>p.shift) &^ (span - 1)
	for i := range span {
		p.dir[start+i] = merged
	}

	p.shrinkDirectory()
	return merged
}

// shrinkDirectory halves the directory as long as no table depends on the last bit of the directory index.
func (p *elementIndex) shrinkDirectory() {
	for p.deepest == 0 && len(p.dir) > 1 {
		half := make([]*table, 0, len(p.dir)/2)
		for i := 0; i < len(p.dir); i += 2 {
			half = append(half, p.dir[i])
		}

		p.dir = half
		p.shift++
		for _, t := range half {
			p.deepest += boolInt(t.depth == 64-p.shift)
		}
	}
}

// split moves half the entries of t, the table of hash, to a new table.
func (p *elementIndex) split(t *table, hash uint64, h hasher) {
	if t.depth == 64-p.shift {
		dir := make([]*table, 0, 2*len(p.dir))
		for _, t := range p.dir {
			dir = append(dir, t, t)
		}

		p.dir = dir
		p.shift--
		p.deepest = 0
	}

	high := t.split(h)
	if high.depth == 64-p.shift {
		p.deepest += 2
	}

	half := 1 << (64 - p.shift - t.depth) // the number of directory entries for each of the two tables
	start := int(hash>>p.shift)&^(2*half-1) + half
	for i := range half {
		p.dir[start+i] = high
	}
}

func (p *elementIndex) clone() elementIndex {
	out := *p
	out.dir = make([]*table, len(p.dir))
	for i, t := range p.dir {
		if i > 0 && t == p.dir[i-1] {
			out.dir[i] = out.dir[i-1]
			continue
		}
		out.dir[i] = &table{slices.Clone(t.slots), t.n, t.depth, t.base}
	}

	return out
}

// home returns the slot at which probing for a hash or a tag begins.
func (t *table) home(hash uint64) int { return int(hash) & (len(t.slots) - 1) & (1<<homeBits - 1) }

// put adds an entry to a table that is not full.
func (t *table) put(s slot) {
	mask := len(t.slots) - 1
	i := t.home(uint64(s.tag()))
	for t.slots[i] != 0 {
		i = (i + 1) & mask
	}

	t.slots[i] = s
	t.n++
}

// split keeps the entries whose next hash bit is 0, and returns a new table with the others.
func (t *table) split(h hasher) (high *table) {
	if t.depth-t.base == splitBits-spareBits {
		t.rebase(h)
	}

	bit := slot(1) << (63 - (t.depth - t.base))
	var buffer [maxTableSlots]slot
	old := append(buffer[:0], t.slots...)
	clear(t.slots)
	t.n = 0
	t.depth++
	high = newTable(len(old), t.depth, t.base)
	for _, s := range old {
		switch {
		case s == 0:
		case s&bit == 0:
			t.put(s)
		default:
			high.put(s)
		}
	}

	return high
}

// rebase recomputes the tags from later bits of the hashes, when splits have used up the bits that they have. Entries stay in
// their slots, because the last bits of a tag do not change.
func (t *table) rebase(h hasher) {
	t.base = t.depth
	for i, s := range t.slots {
		if s != 0 {
			t.slots[i] = slot(t.tag(h.hashAt(s.location())))<<locationBits | slot(s.location())
		}
	}
}

func (t *table) double() { t.resize(2 * len(t.slots)) }

// shrink releases the slots that a sparse table does not need.
func (t *table) shrink() {
	if slots := slotsFor(t.n); slots < len(t.slots) {
		t.resize(slots)
	}
}

func (t *table) resize(slots int) {
	next := newTable(slots, t.depth, t.base)
	for _, s := range t.slots {
		if s != 0 {
			next.put(s)
		}
	}

	*t = *next
}

// remove frees a slot. It moves later entries of the probe sequence back into the hole, so the table needs no tombstones.
func (t *table) remove(i int) {
	mask := len(t.slots) - 1
	for next := (i + 1) & mask; t.slots[next] != 0; next = (next + 1) & mask {
		if home := t.home(uint64(t.slots[next].tag())); (next-home)&mask >= (next-i)&mask { // i lies between the entry's home slot and its current slot
			t.slots[i] = t.slots[next]
			i = next
		}
	}

	t.slots[i] = 0
	t.n--
}
