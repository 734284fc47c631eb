package crdt

import (
	"math/bits"
	"slices"
	"sync/atomic"
)

// A set's live dots are stored in one of two forms.
//
// Flat: a slice sorted by dot. Deltas have this form regardless of their size, because a delta is only created, encoded, joined
// somewhere and dropped. A set that is changed while it has at most maxFlatDots dots stays flat. The slice is never overwritten:
// a change appends to it or allocates another slice. So the result of Join may share the slice of a delta that was entirely new. A
// decoded set is flat too, because most decoded sets are only joined. A flat set of more than maxFlatDots dots gets an index in
// addition to its slice when an element is first looked up, and keeps only that index once it is changed.
//
// Indexed: the elements are grouped by actor into blocks of 256 counters, and a hash table records the location of each element.
// A block consists of a bitmap and the elements of its set bits, in order. As a result, the index by dot costs little more than
// the elements themselves, runs of dots are visited in order, and a digest can hash a block's bitmap directly. The hash table
// (elementIndex) holds no elements, so each element is stored only once.

const (
	maxFlatDots = 16
	blockBits   = 8
	blockSize   = 1 << blockBits
)

// dotElement is a live dot with its element.
type dotElement[E comparable] struct {
	dot Dot
	e   E
}

// bitmap marks which counters of a block are live (or seen).
type bitmap [blockSize / 64]uint64

func (m *bitmap) has(pos uint8) bool { return m[pos>>6]&(1<<(pos&63)) != 0 }
func (m *bitmap) set(pos uint8)      { m[pos>>6] |= 1 << (pos & 63) }
func (m *bitmap) clear(pos uint8)    { m[pos>>6] &^= 1 << (pos & 63) }

// rank returns how many bits below pos are set.
func (m *bitmap) rank(pos uint8) int {
	n := bits.OnesCount64(m[pos>>6] & (1<<(pos&63) - 1))
	for _, w := range m[:pos>>6] {
		n += bits.OnesCount64(w)
	}
	return n
}

// setRange sets the bits from lo to hi, both included.
func (m *bitmap) setRange(lo, hi uint8) {
	for i := int(lo >> 6); i <= int(hi>>6); i++ {
		w := ^uint64(0)
		if i == int(lo>>6) {
			w &= ^uint64(0) << (lo & 63)
		}
		if i == int(hi>>6) {
			w &= ^uint64(0) >> (63 - hi&63)
		}

		m[i] |= w
	}
}

// each calls f with each set position, ascending, until f returns false.
func (m *bitmap) each(f func(pos uint8) bool) bool {
	for i, w := range m {
		for ; w != 0; w &= w - 1 {
			if !f(uint8(i<<6 + bits.TrailingZeros64(w))) {
				return false
			}
		}
	}

	return true
}

// block holds the live dots among blockSize consecutive counters of one actor, with their elements.
type block[E comparable] struct {
	id       uint32 // its index in indexedStore.blocks
	actor    Actor
	prefix   uint64 // counter >> blockBits
	live     bitmap
	elements []E // elements[live.rank(pos)] is the element at pos
}

func (b *block[E]) dot(pos uint8) Dot { return Dot{b.actor, b.prefix<<blockBits | uint64(pos)} }
func (b *block[E]) at(pos uint8) *E   { return &b.elements[b.live.rank(pos)] }

func (b *block[E]) insert(pos uint8, e E) {
	index := b.live.rank(pos)
	b.live.set(pos)
	if index == len(b.elements) {
		b.elements = append(b.elements, e)
	} else {
		b.elements = slices.Insert(b.elements, index, e)
	}
}

func (b *block[E]) remove(pos uint8) {
	index := b.live.rank(pos)
	b.live.clear(pos)
	if len(b.elements)*4 <= cap(b.elements) {
		b.elements = append(append(make([]E, 0, len(b.elements)*2), b.elements[:index]...), b.elements[index+1:]...)
	} else {
		b.elements = slices.Delete(b.elements, index, index+1)
	}
}

// liveStore holds the live dots of a set. It stores a single dot inline, because most deltas have exactly one.
type liveStore[E comparable] struct {
	single [1]dotElement[E] // the only live dot, unless it is the zero Dot; unused once ext is set
	ext    *storeExtension[E]
}

// storeExtension is the part of a liveStore that is allocated only once the store has more than one dot.
type storeExtension[E comparable] struct {
	flat    []dotElement[E]  // sorted by dot; unused once indexed
	indexed *indexedStore[E] // nil while flat
	// readIndex is an index of flat, or nil. Readers build it, and it is never changed afterwards.
	readIndex atomic.Pointer[indexedStore[E]]
}

func (s *liveStore[E]) isIndexed() bool { return s.ext != nil && s.ext.indexed != nil }

// indexedForm returns the indexed form. The store must be indexed.
func (s *liveStore[E]) indexedForm() *indexedStore[E] { return s.ext.indexed }

// byElement returns a read-only index for finding elements, or nil if the store is small enough to scan.
func (s *liveStore[E]) byElement() *indexedStore[E] {
	if s.ext == nil {
		return nil
	}
	if s.ext.indexed != nil || len(s.ext.flat) <= maxFlatDots {
		return s.ext.indexed
	}

	return s.ext.index()
}

// index returns the index of flat. Several readers may call it at once.
func (m *storeExtension[E]) index() *indexedStore[E] {
	if m.readIndex.Load() == nil {
		x := newIndexed[E]()
		x.insertAll(m.flat)
		x.steps = 0
		m.readIndex.CompareAndSwap(nil, x)
	}

	return m.readIndex.Load()
}

// flat returns the live dots of a flat store, in order. Only code that is still building the store may write to the slice.
func (s *liveStore[E]) flat() []dotElement[E] {
	switch {
	case s.ext != nil:
		return s.ext.flat
	case s.single[0].dot.IsZero():
		return nil
	default:
		return s.single[:]
	}
}

// setFlat sets the live dots of a flat store. They must be sorted.
func (s *liveStore[E]) setFlat(flat []dotElement[E]) {
	switch {
	case s.ext != nil:
		s.ext.flat = flat
		if s.ext.readIndex.Load() != nil {
			s.ext.readIndex.Store(nil)
		}
	case len(flat) == 0:
		s.single[0] = dotElement[E]{}
	case len(flat) == 1:
		s.single[0] = flat[0]
	default:
		*s = liveStore[E]{ext: &storeExtension[E]{flat: flat}}
	}
}

// size returns the number of live dots.
func (s *liveStore[E]) size() int {
	if s.isIndexed() {
		return s.indexedForm().n
	}
	return len(s.flat())
}

// sum returns the sum of the live dots' hashes. A flat store computes it on each call.
func (s *liveStore[E]) sum() (sum uint64) {
	if s.isIndexed() {
		return s.indexedForm().sum
	}

	for _, p := range s.flat() {
		sum += p.dot.hash()
	}

	return sum
}

// addSteps adds to the step count of an indexed store; see Set.Steps.
func (s *liveStore[E]) addSteps(steps int64) {
	if s.isIndexed() {
		s.indexedForm().steps += steps
	}
}

func (s *liveStore[E]) searchFlat(d Dot) (int, bool) {
	flat := s.flat()
	if n := len(flat); n == 0 || flat[n-1].dot.Compare(d) < 0 {
		return n, false
	}
	return slices.BinarySearchFunc(flat, d, func(p dotElement[E], d Dot) int { return p.dot.Compare(d) })
}

// get returns the element of the dot d.
func (s *liveStore[E]) get(d Dot) (e E, ok bool) {
	if s.isIndexed() {
		if b := s.indexedForm().find(d, new(int64)); b != nil {
			return *b.at(uint8(d.Counter)), true
		}
		return e, false
	}

	if i, ok := s.searchFlat(d); ok {
		return s.flat()[i].e, true
	}

	return e, false
}

// indexIfLarge turns a flat store that is too large to scan into an indexed one.
func (s *liveStore[E]) indexIfLarge() {
	if !s.isIndexed() && len(s.flat()) > maxFlatDots {
		s.buildIndex()
	}
}

func (s *liveStore[E]) buildIndex() {
	if len(s.flat()) > maxFlatDots {
		*s = liveStore[E]{ext: &storeExtension[E]{indexed: s.ext.index()}}
		return
	}

	old := *s
	s.clearIndexed()
	s.indexedForm().insertAll(old.flat())
}

// reset removes all dots. It keeps the step count.
func (s *liveStore[E]) reset() {
	if !s.isIndexed() {
		*s = liveStore[E]{}
		return
	}

	steps := s.indexedForm().steps
	s.clearIndexed()
	s.indexedForm().steps = steps
}

// clearIndexed makes the store an indexed one without dots.
func (s *liveStore[E]) clearIndexed() {
	*s = liveStore[E]{ext: &storeExtension[E]{indexed: newIndexed[E]()}}
}

// insert adds a live dot that the store does not hold. A flat store copies its slice, unless the dot goes at the end.
func (s *liveStore[E]) insert(d Dot, e E) {
	if s.isIndexed() {
		s.indexedForm().insert(d, e)
		return
	}

	flat := s.flat()
	if s.ext == nil && len(flat) == 0 {
		s.single[0] = dotElement[E]{d, e}
	} else if i, _ := s.searchFlat(d); i == len(flat) {
		s.setFlat(append(flat, dotElement[E]{d, e}))
	} else {
		s.setFlat(slices.Concat(flat[:i], []dotElement[E]{{d, e}}, flat[i:]))
	}
}

// insertAll adds sorted live dots that the store does not hold.
func (s *liveStore[E]) insertAll(ps []dotElement[E]) {
	if !s.isIndexed() && s.size()+len(ps) > maxFlatDots {
		s.buildIndex()
	}

	if s.isIndexed() {
		s.indexedForm().insertAll(ps)
		return
	}

	for _, p := range ps {
		s.insert(p.dot, p.e)
	}
}

// pairs returns the live dots in order. The caller may only read the slice or append to it. Later changes to the store do not
// affect it.
func (s *liveStore[E]) pairs() []dotElement[E] {
	if !s.isIndexed() {
		return slices.Clip(s.flat())
	}

	ps := make([]dotElement[E], 0, s.size())
	s.each(func(d Dot, e E) bool {
		ps = append(ps, dotElement[E]{d, e})
		return true
	})

	return ps
}

// remove removes a dot, if it is live.
func (s *liveStore[E]) remove(d Dot) {
	if s.isIndexed() {
		s.indexedForm().remove(d)
	} else if i, ok := s.searchFlat(d); ok {
		s.setFlat(slices.Concat(s.flat()[:i], s.flat()[i+1:]))
	}
}

func (s *liveStore[E]) contains(e E) bool {
	if x := s.byElement(); x != nil {
		return x.slotOf(e) != nil
	}
	return slices.ContainsFunc(s.flat(), func(p dotElement[E]) bool { return p.e == e })
}

// appendDots appends the live dots of e in order.
func (s *liveStore[E]) appendDots(dots []Dot, e E) []Dot {
	if x := s.byElement(); x != nil {
		return x.appendDots(dots, e)
	}

	for _, p := range s.flat() {
		if p.e == e {
			dots = append(dots, p.dot)
		}
	}

	return dots
}

// len counts distinct elements.
func (s *liveStore[E]) len() int {
	if x := s.byElement(); x != nil {
		return x.elements.n
	}

	n := 0
	for i := range s.flat() {
		n += boolInt(s.isFirstDot(i))
	}

	return n
}

// isFirstDot reports whether the dot at index i of a flat store is the first one of its element.
func (s *liveStore[E]) isFirstDot(i int) bool {
	return !slices.ContainsFunc(s.flat()[:i], func(p dotElement[E]) bool { return p.e == s.flat()[i].e })
}

// each calls f with the live dots in order until f returns false.
func (s *liveStore[E]) each(f func(Dot, E) bool) {
	if s.isIndexed() {
		s.indexedForm().each(f)
		return
	}

	for _, p := range s.flat() {
		if !f(p.dot, p.e) {
			return
		}
	}
}

// within calls f with the live dots inside run in order. It costs O(log n), plus the dots and the
// blocks visited.
func (s *liveStore[E]) within(run Run, f func(Dot, E)) { s.walk(run, new(int64), f) }

// walk is like within, but also counts its steps.
func (s *liveStore[E]) walk(run Run, steps *int64, f func(Dot, E)) {
	if s.isIndexed() {
		s.indexedForm().within(run, steps, f)
		return
	}

	i, _ := s.searchFlat(Dot{run.Actor, run.From})
	for _, p := range s.flat()[i:] {
		if p.dot.Actor != run.Actor || p.dot.Counter > run.To {
			return
		}
		f(p.dot, p.e)
	}
}

// clone returns a copy. The copy of a large flat store is indexed.
func (s *liveStore[E]) clone() liveStore[E] {
	if s.isIndexed() {
		return liveStore[E]{ext: &storeExtension[E]{indexed: s.indexedForm().clone()}}
	}

	var out liveStore[E]
	out.setFlat(slices.Clone(s.flat()))
	out.indexIfLarge()

	return out
}
