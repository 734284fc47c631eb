package crdt

import (
	"hash/maphash"
	"runtime"
	"slices"
)

// This file has the form in which a large Set stores its live dots; set_store.go chooses the form. It supports two kinds of
// lookup. By dot: each actor's row (liveRow) leads to blocks of 256 counters, which hold the elements. By element: an
// elementIndex (set_hashtable.go) has the location of the element's first dot, and multi has the dots of the elements that have
// several. insertDot and removeDot change only the blocks. MapStore uses only these two methods, since it never looks up by
// element.
//
// A block has a bitmap of its live positions (live), and their elements in order. A position is the last 8 bits of a counter, and
// the block's prefix is the other bits. The block's id is unrelated: it is the block's index in indexedStore.blocks. A location
// consists of a block id and a position. A slot of the hash table consists of a location and some bits of the element's hash (a
// tag). The location has the flag severalDots if and only if the element is in multi.

// liveRow holds the blocks of one actor.
type liveRow[E comparable] struct {
	actor  Actor
	blocks []*block[E] // sorted by prefix, none empty
}

// find returns the index of the first block whose prefix is at least the given one. It needs no search if the counters are dense,
// or if the result is at the end.
func (r *liveRow[E]) find(prefix uint64, steps *int64) int {
	n := len(r.blocks)
	*steps++

	switch {
	case n == 0 || r.blocks[n-1].prefix < prefix:
		return n
	case r.blocks[n-1].prefix == prefix:
		return n - 1
	}

	low, high := 0, n-1
	if first := r.blocks[0].prefix; prefix <= first {
		high = 0
	} else if prefix-first < uint64(high) {
		high = int(prefix - first) // its index if no earlier block is missing; otherwise an upper bound
	}

	if r.blocks[high].prefix == prefix {
		return high
	}

	for low < high {
		*steps++
		if mid := int(uint(low+high) >> 1); r.blocks[mid].prefix < prefix {
			low = mid + 1
		} else {
			high = mid
		}
	}

	return low
}

// indexedStore is the indexed form of a liveStore. Methods that readers may call take a pointer to a counter of index accesses
// (steps; see Set.Steps), because a reader must not write to the store.
type indexedStore[E comparable] struct {
	elements elementIndex  // one entry per element, unless the store has no index by element
	multi    map[E][]Dot   // the sorted dots of elements that have several; such an element's location is that of its first dot
	rows     []*liveRow[E] // sorted by actor, none empty
	blocks   []*block[E]   // by id; nil at unused ids, and at 0
	free     []uint32      // the unused ids in blocks
	n        int           // live dots
	sum      uint64        // of the live dots' hashes
	steps    int64         // the work of all changes so far, for tests; see Set.Steps
	seed     maphash.Seed
	deltas   []addDelta[E] // spare deltas for Set.Add, which allocates them in batches
}

func newIndexed[E comparable]() *indexedStore[E] {
	return &indexedStore[E]{blocks: []*block[E]{nil}, seed: maphash.MakeSeed()}
}

// hash returns the hash under which the element e with the dot d is indexed. An element that does not equal itself (NaN) is
// hashed by its dot.
func (x *indexedStore[E]) hash(d Dot, e E) uint64 {
	if same := e; e != same {
		return maphash.Comparable(x.seed, d)
	}
	return maphash.Comparable(x.seed, e)
}

// hashAt implements hasher.
func (x *indexedStore[E]) hashAt(p location) uint64 {
	b := x.blocks[p.block()]
	return x.hash(b.dot(p.pos()), *b.at(p.pos()))
}

func (x *indexedStore[E]) row(a Actor, steps *int64) (int, bool) {
	n := len(x.rows)
	*steps++
	if n > 0 && x.rows[n-1].actor == a {
		return n - 1, true
	}

	low, high := 0, n
	for low < high {
		*steps++
		if mid := int(uint(low+high) >> 1); x.rows[mid].actor < a {
			low = mid + 1
		} else {
			high = mid
		}
	}

	return low, low < n && x.rows[low].actor == a
}

// block returns an actor's block with the given prefix, or nil if it has no live dots.
func (x *indexedStore[E]) block(a Actor, prefix uint64, steps *int64) *block[E] {
	if i, ok := x.row(a, steps); ok {
		r := x.rows[i]
		i = r.find(prefix, steps)
		if i < len(r.blocks) && r.blocks[i].prefix == prefix {
			return r.blocks[i]
		}
	}

	return nil
}

// find returns the block of a dot, or nil if the dot is not live.
func (x *indexedStore[E]) find(d Dot, steps *int64) *block[E] {
	if b := x.block(d.Actor, d.Counter>>blockBits, steps); b != nil && b.live.has(uint8(d.Counter)) {
		return b
	}
	return nil
}

// lookup returns the slot of e in the index by element. If e is not there, found is nil, and t and free are the table and
// the free slot at which the search ended. t is nil if there is no table yet.
func (x *indexedStore[E]) lookup(hash uint64, e E) (found *slot, t *table, free int) {
	if len(x.elements.dir) == 0 {
		return nil, nil, 0
	}

	t = x.elements.table(hash)
	tag := t.tag(hash)
	slots := t.slots
	mask := len(slots) - 1
	for i := t.home(hash); ; i = (i + 1) & mask {
		s := &slots[i]
		if *s == 0 {
			return nil, t, i
		}
		if s.tag() == tag && *x.at(s.location()) == e {
			return s, t, 0
		}
	}
}

// slotOf is a read-only lookup. It returns the slot of e, or nil.
func (x *indexedStore[E]) slotOf(e E) *slot {
	found, _, _ := x.lookup(x.hash(Dot{}, e), e)
	return found
}

// at returns the element at a location.
func (x *indexedStore[E]) at(p location) *E { return x.blocks[p.block()].at(p.pos()) }

// dot returns the dot at a location.
func (x *indexedStore[E]) dot(p location) Dot { return x.blocks[p.block()].dot(p.pos()) }

// locationOf returns the location of a live dot.
func (x *indexedStore[E]) locationOf(d Dot) location {
	return locationOf(x.find(d, &x.steps).id, uint8(d.Counter))
}

// insert adds a live dot that the store does not hold yet.
func (x *indexedStore[E]) insert(d Dot, e E) { x.indexElement(d, e, x.insertDot(x.blockFor(d), d, e)) }

// insertAll adds sorted live dots that the store does not hold yet, one block at a time.
func (x *indexedStore[E]) insertAll(ps []dotElement[E]) {
	for len(ps) > 0 {
		b := x.blockFor(ps[0].dot)
		n := 1
		for n < len(ps) && ps[n].dot.Actor == b.actor && ps[n].dot.Counter>>blockBits == b.prefix {
			n++
		}

		x.insertDots(b, ps[:n])
		if n > 1 && x.n > maxCachedDots {
			x.prefetch(ps[:n])
		}

		for i := range ps[:n] {
			p := &ps[i]
			x.indexElement(p.dot, p.e, locationOf(b.id, uint8(p.dot.Counter)))
		}

		ps = ps[n:]
	}
}

// maxCachedDots is the size up to which the index by element is assumed to fit into the CPU cache.
const maxCachedDots = 1 << 16

// prefetch reads the slots where the elements of one block belong. The CPU can then load all of them in parallel.
func (x *indexedStore[E]) prefetch(ps []dotElement[E]) {
	if len(x.elements.dir) == 0 {
		return
	}

	var homes [blockSize]*slot
	for i := range ps {
		hash := x.hash(ps[i].dot, ps[i].e)
		t := x.elements.table(hash)
		homes[i] = &t.slots[t.home(hash)]
	}

	var sum slot
	for _, s := range homes[:len(ps)] {
		sum += *s
	}

	runtime.KeepAlive(sum)
}

// indexElement adds a live dot that was just inserted at the location p to the index by element.
func (x *indexedStore[E]) indexElement(d Dot, e E, p location) {
	hash := x.hash(d, e)
	x.steps++
	found, t, free := x.lookup(hash, e)
	if found == nil {
		x.elements.putAt(t, free, hash, p, x)
		return
	}

	x.indexAnotherDot(found, d, e, p)
}

// indexAnotherDot is like indexElement, for an element that already has other dots. The slot found has the location of the first
// of them.
func (x *indexedStore[E]) indexAnotherDot(found *slot, d Dot, e E, p location) {
	first := found.location()
	if !first.hasSeveralDots() {
		if x.multi == nil {
			x.multi = make(map[E][]Dot)
		}
		x.multi[e] = []Dot{x.dot(first)}
	}

	dots := x.multi[e]
	i, _ := slices.BinarySearchFunc(dots, d, Dot.Compare)
	x.multi[e] = slices.Insert(dots, i, d)

	if i > 0 {
		p = first
	}

	found.set(p | severalDots)
}

// replace adds the live dot d for e, and removes the dot that e had, if any, which it returns. If e has several dots, it
// does nothing and returns false.
func (x *indexedStore[E]) replace(d Dot, e E) (old Dot, ok bool) {
	hash := x.hash(d, e)
	x.steps++
	found, t, free := x.lookup(hash, e)
	switch {
	case found == nil:
		x.elements.putAt(t, free, hash, x.insertDot(x.blockFor(d), d, e), x)
	case found.location().hasSeveralDots():
		return old, false
	default:
		old = x.dot(found.location())
		x.removeDot(old)
		found.set(x.insertDot(x.blockFor(d), d, e))
	}

	return old, true
}

// insertDot adds a dot to its block, without updating the index by element.
func (x *indexedStore[E]) insertDot(b *block[E], d Dot, e E) location {
	x.n++
	x.sum += d.hash()
	pos := uint8(d.Counter)
	b.insert(pos, e)
	return locationOf(b.id, pos)
}

// insertDots is like insertDot, for several sorted dots of one block.
func (x *indexedStore[E]) insertDots(b *block[E], ps []dotElement[E]) {
	if b.live.rank(uint8(ps[0].dot.Counter)) < len(b.elements) { // the block has later dots, so these cannot be appended
		for _, p := range ps {
			x.insertDot(b, p.dot, p.e)
		}
		return
	}

	es := b.elements
	sum := x.sum
	for i := range ps {
		p := &ps[i]
		b.live.set(uint8(p.dot.Counter))
		es = append(es, p.e)
		sum += p.dot.hash()
	}

	b.elements = es
	x.sum = sum
	x.n += len(ps)
}

// blockFor returns the block for a dot that is about to be inserted, and creates the block if necessary.
func (x *indexedStore[E]) blockFor(d Dot) *block[E] {
	i, ok := x.row(d.Actor, &x.steps)
	if !ok {
		x.rows = slices.Insert(x.rows, i, &liveRow[E]{actor: d.Actor})
	}

	r := x.rows[i]
	prefix := d.Counter >> blockBits
	i = r.find(prefix, &x.steps)
	if i == len(r.blocks) || r.blocks[i].prefix != prefix {
		b := x.newBlock(d.Actor, prefix)
		if i > 0 && i == len(r.blocks) && r.blocks[i-1].prefix+1 == prefix && len(r.blocks[i-1].elements) > blockSize/2 {
			b.elements = make([]E, 0, blockSize) // the previous block is more than half full, so this one is likely to fill too
		}
		r.blocks = slices.Insert(r.blocks, i, b)
	}

	return r.blocks[i]
}

func (x *indexedStore[E]) newBlock(a Actor, prefix uint64) *block[E] {
	b := &block[E]{actor: a, prefix: prefix, id: uint32(len(x.blocks))}
	if last := len(x.free) - 1; last >= 0 {
		b.id = x.free[last]
		x.free = x.free[:last]
		x.blocks[b.id] = b
	} else {
		x.blocks = append(x.blocks, b)
	}

	return b
}

// remove removes a dot, if it is live. If its element has other dots, the element's slot stays, and gets the location of the
// first of them.
func (x *indexedStore[E]) remove(d Dot) {
	e, loc, ok := x.removeDot(d)
	if !ok {
		return
	}

	hash := x.hash(d, e)
	x.steps++
	dots, ok := x.multi[e]
	if !ok {
		x.elements.remove(hash, loc, x)
		return
	}

	i, _ := slices.BinarySearchFunc(dots, d, Dot.Compare)
	if i > 0 {
		loc = x.locationOf(dots[0])
	}

	t, slot := x.elements.find(hash, loc)
	s := &t.slots[slot]
	dots = deleteAt(dots, i)
	if len(dots) > 1 {
		x.multi[e] = dots
		s.set(x.locationOf(dots[0]) | severalDots)
		return
	}

	delete(x.multi, e)
	s.set(x.locationOf(dots[0]))
}

// removeDot removes a dot from its block, and returns its element and location, or false if it is not live. It does not change
// the index by element.
func (x *indexedStore[E]) removeDot(d Dot) (e E, loc location, ok bool) {
	b := x.find(d, &x.steps)
	if b == nil {
		return e, 0, false
	}

	x.n--
	x.sum -= d.hash()
	pos := uint8(d.Counter)
	e = *b.at(pos)
	loc = locationOf(b.id, pos)
	if len(b.elements) > 1 {
		b.remove(pos)
		return e, loc, true
	}

	x.blocks[b.id] = nil
	x.free = append(x.free, b.id)
	i, _ := x.row(d.Actor, &x.steps)
	r := x.rows[i]
	if len(r.blocks) == 1 {
		x.rows = deleteAt(x.rows, i)
		return e, loc, true
	}

	i = r.find(b.prefix, &x.steps)
	r.blocks = deleteAt(r.blocks, i)
	return e, loc, true
}

func (x *indexedStore[E]) appendDots(dots []Dot, e E) []Dot {
	found := x.slotOf(e)
	switch {
	case found == nil:
		return dots
	case found.location().hasSeveralDots():
		return append(dots, x.multi[e]...)
	default:
		return append(dots, x.dot(found.location()))
	}
}

// each calls f with the live dots in order until f returns false.
func (x *indexedStore[E]) each(f func(Dot, E) bool) {
	for _, r := range x.rows {
		for _, b := range r.blocks {
			i := 0
			if !b.live.each(func(pos uint8) bool {
				i++
				return f(b.dot(pos), b.elements[i-1])
			}) {
				return
			}
		}
	}
}

// within calls f with the live dots inside run in order.
func (x *indexedStore[E]) within(run Run, steps *int64, f func(Dot, E)) {
	i, ok := x.row(run.Actor, steps)
	if !ok {
		return
	}

	r := x.rows[i]
	for i = r.find(run.From>>blockBits, steps); i < len(r.blocks) && r.blocks[i].prefix <= run.To>>blockBits; i++ {
		b := r.blocks[i]
		first, last := uint8(0), uint8(blockSize-1)
		if b.prefix == run.From>>blockBits {
			first = uint8(run.From)
		}
		if b.prefix == run.To>>blockBits {
			last = uint8(run.To)
		}

		*steps++
		var inside bitmap
		inside.setRange(first, last)
		inside.and(&b.live)

		index := b.live.rank(first)
		inside.each(func(pos uint8) bool {
			*steps++
			f(b.dot(pos), b.elements[index])
			index++
			return true
		})
	}
}

func (x *indexedStore[E]) clone() *indexedStore[E] {
	out := *x
	out.elements = x.elements.clone()
	out.steps = 0
	out.deltas = nil
	out.free = slices.Clone(x.free)
	out.multi = nil
	if len(x.multi) > 0 {
		out.multi = make(map[E][]Dot, len(x.multi))
		for e, dots := range x.multi {
			out.multi[e] = slices.Clone(dots)
		}
	}

	out.blocks = make([]*block[E], len(x.blocks))
	out.rows = make([]*liveRow[E], len(x.rows))
	for i, r := range x.rows {
		blocks := make([]*block[E], len(r.blocks))
		for j, b := range r.blocks {
			c := *b
			c.elements = slices.Clone(b.elements)
			blocks[j], out.blocks[c.id] = &c, &c
		}

		out.rows[i] = &liveRow[E]{r.actor, blocks}
	}

	return &out
}
