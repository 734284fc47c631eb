package crdt

import (
	"hash/maphash"
	"runtime"
	"slices"
)

// This file has the form in which a large Set stores its live dots; setstore.go chooses the form. There are two ways in. By
// dot: rows by actor lead to blocks of 256 counters, which hold the elements. By element: an elementIndex (setindex.go) has
// the location of the element's first dot, and multi has the dots of elements with several. insertDot and removeDot change
// only the blocks. MapStore uses those alone, since it never looks up by element.
//
// A block has a bitmap of its live positions (live), and their elements in order (es). A position is the last 8 bits of a
// counter, and the block's no is the other bits. Its number is something else: its index in indexed.blocks. A location is a
// number and a position. A slot of the index is a location and some bits of the element's hash (a tag). The location has the
// flag severalDots if and only if the element is in multi.

// liveRow is the blocks of one actor.
type liveRow[E comparable] struct {
	actor  Actor
	blocks []*block[E] // sorted by no, none empty
}

// find returns the index of the first block whose number is at least no: at once where counters are dense,
// and at the end.
func (r *liveRow[E]) find(no uint64, steps *int64) int {
	n := len(r.blocks)
	*steps++

	switch {
	case n == 0 || r.blocks[n-1].no < no:
		return n
	case r.blocks[n-1].no == no:
		return n - 1
	}

	low, high := 0, n-1
	if first := r.blocks[0].no; no <= first {
		high = 0
	} else if no-first < uint64(high) {
		high = int(no - first) // where it stands when no block before it is missing, or else before that
	}

	if r.blocks[high].no == no {
		return high
	}

	for low < high {
		*steps++
		if mid := int(uint(low+high) >> 1); r.blocks[mid].no < no {
			low = mid + 1
		} else {
			high = mid
		}
	}

	return low
}

// indexed is the indexed form of a store. Methods that readers may call take a pointer at which they count their steps (see
// Set.Steps), because a reader must not write to the store.
type indexed[E comparable] struct {
	elements elementIndex  // one for each element, unless the store is without index by element
	multi    map[E][]Dot   // elements that several dots support, sorted; their location is that of the first
	rows     []*liveRow[E] // sorted by actor, none empty
	blocks   []*block[E]   // by number; nil where a number is free, and at 0
	free     []uint32      // the free numbers in blocks
	n        int           // live dots
	sum      uint64        // of the live dots' hashes
	steps    int64         // the work of all changes so far, for tests; see Set.Steps
	seed     maphash.Seed
	deltas   []addDelta[E] // spare deltas for Set.Add, which allocates them in batches
}

func newIndexed[E comparable]() *indexed[E] {
	return &indexed[E]{blocks: []*block[E]{nil}, seed: maphash.MakeSeed()}
}

// hash is where to look for e under d. What does not equal itself (a NaN) is found by its dot alone.
func (x *indexed[E]) hash(d Dot, e E) uint64 {
	if same := e; e != same {
		return maphash.Comparable(x.seed, d)
	}
	return maphash.Comparable(x.seed, e)
}

// hashAt implements hasher.
func (x *indexed[E]) hashAt(p location) uint64 {
	b := x.blocks[p.block()]
	return x.hash(b.dot(p.pos()), *b.at(p.pos()))
}

func (x *indexed[E]) row(a Actor, steps *int64) (int, bool) {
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

// block returns an actor's block of that number, nil when nothing lives there.
func (x *indexed[E]) block(a Actor, no uint64, steps *int64) *block[E] {
	if i, ok := x.row(a, steps); ok {
		r := x.rows[i]
		i = r.find(no, steps)
		if i < len(r.blocks) && r.blocks[i].no == no {
			return r.blocks[i]
		}
	}

	return nil
}

// find returns the block of a dot, nil when the dot is not live.
func (x *indexed[E]) find(d Dot, steps *int64) *block[E] {
	if b := x.block(d.Actor, d.Counter>>blockBits, steps); b != nil && b.live.has(uint8(d.Counter)) {
		return b
	}
	return nil
}

// lookup returns the slot of e in the index by element. If e is not there, found is nil, and t and free are the table and
// the free slot at which the search ended. t is nil if there is no table yet.
func (x *indexed[E]) lookup(hash uint64, e E) (found *slot, t *table, free int) {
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

// slotOf is lookup for those who only read.
func (x *indexed[E]) slotOf(e E) *slot {
	found, _, _ := x.lookup(x.hash(Dot{}, e), e)
	return found
}

// at returns the element at a location.
func (x *indexed[E]) at(p location) *E { return x.blocks[p.block()].at(p.pos()) }

// dot returns the dot at a location.
func (x *indexed[E]) dot(p location) Dot { return x.blocks[p.block()].dot(p.pos()) }

// locationOf returns the location of a live dot.
func (x *indexed[E]) locationOf(d Dot) location {
	return locationOf(x.find(d, &x.steps).number, uint8(d.Counter))
}

// insert adds a live dot that is not there.
func (x *indexed[E]) insert(d Dot, e E) { x.enter(d, e, x.insertDot(x.blockFor(d), d, e)) }

// insertAll adds live dots that are not there, which are sorted: those of a block at once.
func (x *indexed[E]) insertAll(ps []pair[E]) {
	for len(ps) > 0 {
		b := x.blockFor(ps[0].dot)
		n := 1
		for n < len(ps) && ps[n].dot.Actor == b.actor && ps[n].dot.Counter>>blockBits == b.no {
			n++
		}

		x.insertDots(b, ps[:n])
		if n > 1 && x.n > cachedDots {
			x.prefetch(ps[:n])
		}

		for i := range ps[:n] {
			p := &ps[i]
			x.enter(p.dot, p.e, locationOf(b.number, uint8(p.dot.Counter)))
		}

		ps = ps[n:]
	}
}

// cachedDots is up to which size the index by element is taken to fit a processor's cache.
const cachedDots = 1 << 16

// prefetch reads the slots where the elements of one block belong. The processor then waits for all of them at once.
func (x *indexed[E]) prefetch(ps []pair[E]) {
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

// enter puts a live dot that was just inserted at a location into the index by element.
func (x *indexed[E]) enter(d Dot, e E, p location) {
	hash := x.hash(d, e)
	x.steps++
	at, t, free := x.lookup(hash, e)
	if at == nil {
		x.elements.putAt(t, free, hash, p, x)
		return
	}

	x.enterAnother(at, d, e, p)
}

// enterAnother is enter for an element that other dots support already: the first of them is at the slot.
func (x *indexed[E]) enterAnother(at *slot, d Dot, e E, p location) {
	first := at.location()
	if !first.several() {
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

	at.set(p | severalDots)
}

// replace adds the live dot d for e, and removes the dot that e had, if any, which it returns. If e has several dots, it
// does nothing and returns false.
func (x *indexed[E]) replace(d Dot, e E) (old Dot, ok bool) {
	hash := x.hash(d, e)
	x.steps++
	at, t, free := x.lookup(hash, e)
	switch {
	case at == nil:
		x.elements.putAt(t, free, hash, x.insertDot(x.blockFor(d), d, e), x)
	case at.location().several():
		return old, false
	default:
		old = x.dot(at.location())
		x.removeDot(old)
		at.set(x.insertDot(x.blockFor(d), d, e))
	}

	return old, true
}

// insertDot adds a dot to its block, without the index by element.
func (x *indexed[E]) insertDot(b *block[E], d Dot, e E) location {
	x.n++
	x.sum += d.hash()
	pos := uint8(d.Counter)
	b.insert(pos, e)
	return locationOf(b.number, pos)
}

// insertDots is insertDot of sorted dots of one block.
func (x *indexed[E]) insertDots(b *block[E], ps []pair[E]) {
	if b.live.rank(uint8(ps[0].dot.Counter)) < len(b.es) { // the block has later dots, so these cannot be appended
		for _, p := range ps {
			x.insertDot(b, p.dot, p.e)
		}
		return
	}

	es := b.es
	sum := x.sum
	for i := range ps {
		p := &ps[i]
		b.live.set(uint8(p.dot.Counter))
		es = append(es, p.e)
		sum += p.dot.hash()
	}

	b.es = es
	x.sum = sum
	x.n += len(ps)
}

// blockFor returns the block of a dot that is about to be inserted, a new one when there is none.
func (x *indexed[E]) blockFor(d Dot) *block[E] {
	i, ok := x.row(d.Actor, &x.steps)
	if !ok {
		x.rows = slices.Insert(x.rows, i, &liveRow[E]{actor: d.Actor})
	}

	r := x.rows[i]
	no := d.Counter >> blockBits
	i = r.find(no, &x.steps)
	if i == len(r.blocks) || r.blocks[i].no != no {
		b := x.newBlock(d.Actor, no)
		if i > 0 && i == len(r.blocks) && r.blocks[i-1].no+1 == no && len(r.blocks[i-1].es) > blockSize/2 {
			b.es = make([]E, 0, blockSize) // the block before is more than half full, so this one is likely to fill too
		}
		r.blocks = slices.Insert(r.blocks, i, b)
	}

	return r.blocks[i]
}

func (x *indexed[E]) newBlock(a Actor, no uint64) *block[E] {
	b := &block[E]{actor: a, no: no, number: uint32(len(x.blocks))}
	if last := len(x.free) - 1; last >= 0 {
		b.number = x.free[last]
		x.free = x.free[:last]
		x.blocks[b.number] = b
	} else {
		x.blocks = append(x.blocks, b)
	}

	return b
}

// remove takes out a dot, live or not. If its element has other dots, the element's slot stays, and gets the location of the
// first of them.
func (x *indexed[E]) remove(d Dot) {
	e, at, ok := x.removeDot(d)
	if !ok {
		return
	}

	hash := x.hash(d, e)
	x.steps++
	dots, ok := x.multi[e]
	if !ok {
		x.elements.remove(hash, at, x)
		return
	}

	i, _ := slices.BinarySearchFunc(dots, d, Dot.Compare)
	if i > 0 {
		at = x.locationOf(dots[0])
	}

	t, slot := x.elements.find(hash, at)
	s := &t.slots[slot]
	dots = without(dots, i)
	if len(dots) > 1 {
		x.multi[e] = dots
		s.set(x.locationOf(dots[0]) | severalDots)
		return
	}

	delete(x.multi, e)
	s.set(x.locationOf(dots[0]))
}

// removeDot takes a dot out of its block, and returns its element and location, or false if it is not live. It does not
// change the index by element.
func (x *indexed[E]) removeDot(d Dot) (e E, at location, ok bool) {
	b := x.find(d, &x.steps)
	if b == nil {
		return e, 0, false
	}

	x.n--
	x.sum -= d.hash()
	pos := uint8(d.Counter)
	e = *b.at(pos)
	at = locationOf(b.number, pos)
	if len(b.es) > 1 {
		b.remove(pos)
		return e, at, true
	}

	x.blocks[b.number] = nil
	x.free = append(x.free, b.number)
	i, _ := x.row(d.Actor, &x.steps)
	r := x.rows[i]
	if len(r.blocks) == 1 {
		x.rows = without(x.rows, i)
		return e, at, true
	}

	i = r.find(b.no, &x.steps)
	r.blocks = without(r.blocks, i)
	return e, at, true
}

func (x *indexed[E]) appendDots(dots []Dot, e E) []Dot {
	at := x.slotOf(e)
	switch {
	case at == nil:
		return dots
	case at.location().several():
		return append(dots, x.multi[e]...)
	default:
		return append(dots, x.dot(at.location()))
	}
}

// each calls f with the live dots in order until f returns false.
func (x *indexed[E]) each(f func(Dot, E) bool) {
	for _, r := range x.rows {
		for _, b := range r.blocks {
			i := 0
			if !b.live.each(func(pos uint8) bool {
				i++
				return f(b.dot(pos), b.es[i-1])
			}) {
				return
			}
		}
	}
}

// within calls f with the live dots inside run in order.
func (x *indexed[E]) within(run Run, steps *int64, f func(Dot, E)) {
	i, ok := x.row(run.Actor, steps)
	if !ok {
		return
	}

	r := x.rows[i]
	for i = r.find(run.From>>blockBits, steps); i < len(r.blocks) && r.blocks[i].no <= run.To>>blockBits; i++ {
		b := r.blocks[i]
		least, most := uint8(0), uint8(blockSize-1)
		if b.no == run.From>>blockBits {
			least = uint8(run.From)
		}
		if b.no == run.To>>blockBits {
			most = uint8(run.To)
		}

		*steps++
		var inside bitmap
		inside.setRange(least, most)
		inside.and(&b.live)

		at := b.live.rank(least)
		inside.each(func(pos uint8) bool {
			*steps++
			f(b.dot(pos), b.es[at])
			at++
			return true
		})
	}
}

func (x *indexed[E]) clone() *indexed[E] {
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
			c.es = slices.Clone(b.es)
			blocks[j], out.blocks[c.number] = &c, &c
		}

		out.rows[i] = &liveRow[E]{r.actor, blocks}
	}

	return &out
}
