package crdt

import (
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Set is an add-wins set. A removal deletes only what it has seen, so an element that another replica adds at the same time
// stays.
//
// Each add gives its element a new dot, and a remove marks as dead the dots that it has seen. An element is in the set while one
// of its dots is live. A state consists of a causal context (all dots that it has seen) and the elements of the live dots. A dot
// is unseen, then live, then dead, and a join takes the later of the two stages for each dot. No dot may be minted twice, because
// a dot must stand for the same element everywhere.
//
// The zero Set is empty and ready for use, and nil reads as empty. A Set is not safe for concurrent use while it is being
// changed. Memory is 16 to 32 bytes for each element, besides the element itself, and shrinks when elements are removed. Finding
// an element costs O(1). A delta or a decoded set builds the index for this when it is first needed.
//
// An element that is not equal to itself, such as NaN, is a new element each time that it is added. It can only be
// found by its dot, and only Clear removes it.
//
// Set is the OR-set of "A comprehensive study of Convergent and Commutative Replicated Data Types" (Shapiro,
// Preguiça, Baquero, Zawirski, 2011), section 3.3.5. It has no tombstones, as in "An Optimized Conflict-free
// Replicated Set" (Bieniusa, Zawirski, Preguiça, Shapiro, Baquero, Balegas, Duarte, 2012). Contexts and deltas are
// those of "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018), section 7.
type Set[E comparable] struct {
	ctx  Context
	live liveStore[E]
	// rawByDot has the raw bytes of the elements that another build has encoded differently, by their live dots.
	rawByDot map[Dot]*rawBytes
	// encode is the Append function of the codec that decoded the set, or that decoded a delta which was joined into it.
	// Otherwise it is nil.
	encode func([]byte, E) []byte
}

// NewSet returns an empty set.
func NewSet[E comparable]() *Set[E] { return &Set[E]{} }

// Len returns the number of distinct elements.
func (s *Set[E]) Len() int {
	if s == nil {
		return 0
	}

	var zero E

	// The store holds elements that this build cannot decode as the zero E. That value does not count, unless the set really contains it.
	return s.live.len() - boolInt(s.mayBeUndecodable(zero) && s.live.contains(zero) && !s.Contains(zero))
}

// Size returns the number of live dots. It is at least Len, and larger if an element was added concurrently. Dead
// dots do not count.
func (s *Set[E]) Size() int {
	if s == nil {
		return 0
	}
	return s.live.size()
}

// IsEmpty reports whether the state has seen no dot at all. A set whose elements were all removed has Len 0, but is not
// empty in this sense.
func (s *Set[E]) IsEmpty() bool { return s == nil || s.ctx.IsEmpty() }

// Contains reports whether e is in the set.
func (s *Set[E]) Contains(e E) bool {
	return s != nil && s.live.contains(e) && (!s.mayBeUndecodable(e) || len(s.Dots(e)) > 0)
}

// All yields each element once, in the order of its oldest live dot by replica id, then counter. Do not change the set during the
// iteration.
func (s *Set[E]) All() iter.Seq[E] {
	return func(yield func(E) bool) {
		if s == nil {
			return
		}

		if len(s.rawByDot) > 0 { // some elements may be undecodable, and AllDots skips those
			seen := make(map[E]struct{})
			for _, e := range s.AllDots() {
				if _, ok := seen[e]; !ok && !yield(e) {
					return
				}
				seen[e] = struct{}{}
			}

			return
		}

		if x := s.live.byElement(); x != nil {
			multi := x.multi // the sorted dots of elements that have several
			s.live.each(func(d Dot, e E) bool {
				if len(multi) > 0 {
					if dots, ok := multi[e]; ok && dots[0] != d {
						return true
					}
				}

				return yield(e)
			})

			return
		}

		for i, p := range s.live.flat() {
			if s.live.isFirstDot(i) && !yield(p.e) {
				return
			}
		}
	}
}

// AllDots yields each live dot and its element, by replica id, then counter. Do not change the set during the iteration.
func (s *Set[E]) AllDots() iter.Seq2[Dot, E] {
	return func(yield func(Dot, E) bool) {
		for d, k := range s.allWithRaw {
			if !k.raw.isUndecodable() && !yield(d, k.v) {
				return
			}
		}
	}
}

// Dots returns the live dots of e in order, or nil if e is not in the set.
func (s *Set[E]) Dots(e E) []Dot {
	if s == nil {
		return nil
	}
	return s.appendDots(nil, e)
}

// Context returns the dots that the state has seen, live and dead. It belongs to the set: do not change it, and do
// not use it after the set has changed.
func (s *Set[E]) Context() *Context {
	if s == nil {
		return &Context{}
	}
	return &s.ctx
}

// Add adds the elements under new dots of m. It returns the delta: the new dots, live, and the dots that they
// replace, dead. An element that is already in the set also gets a new dot, which replaces its old ones, so that it
// survives a concurrent remove. An element that is given twice is added once. Without elements, the delta is nil.
//
// Add panics with *DotReused if m mints a dot that the set has seen.
func (s *Set[E]) Add(m *Minter, es ...E) *Set[E] {
	if len(es) == 1 {
		return s.addOne(m, es[0])
	}
	return s.perform(SetOp[E]{Add: es}, m)
}

// addDelta holds the delta of a single add and its one run, so that both take one allocation.
type addDelta[E comparable] struct {
	set Set[E]
	run [1]Run
}

// A set of at least minSizeForBatching allocates the deltas of its adds in batches, because an allocation is a large part of the
// cost of an add. Holding on to one delta keeps its whole batch in memory.
const (
	deltaBatchSize     = 4
	minSizeForBatching = 1 << 10
)

// newAddDelta returns an empty addDelta.
func (s *Set[E]) newAddDelta() *addDelta[E] {
	if s.live.size() < minSizeForBatching {
		return &addDelta[E]{}
	}

	x := s.live.indexedForm()
	if len(x.deltas) == 0 {
		x.deltas = make([]addDelta[E], deltaBatchSize)
	}

	d := &x.deltas[0]
	x.deltas = x.deltas[1:]
	return d
}

// addOne is the fast path of Add. It changes the set directly, instead of joining a delta.
func (s *Set[E]) addOne(m *Minter, e E) *Set[E] {
	s.live.indexIfLarge()
	d := m.Mint()
	if !s.ctx.Add(d) {
		panic(&DotReused{Dot: d})
	}

	allocation := s.newAddDelta()
	allocation.run[0] = Run{d.Actor, d.Counter, d.Counter}
	delta := &allocation.set
	delta.ctx.runs = allocation.run[:]
	delta.live.single[0] = dotElement[E]{d, e}

	if s.live.isIndexed() && len(s.rawByDot) == 0 {
		if old, ok := s.live.indexedForm().replace(d, e); ok { // e had at most one dot; old is zero if none
			delta.ctx.Add(old)
			return delta
		}
	}

	for _, old := range s.appendCanonicalDots(nil, e) {
		s.live.remove(old)
		delta.ctx.Add(old)
	}

	s.live.insert(d, e)
	return delta
}

// Remove removes the elements. It returns the delta, which contains their live dots, now dead, or nil if none of
// them was in the set. An element that another replica adds at the same time stays.
func (s *Set[E]) Remove(es ...E) *Set[E] {
	delta := s.Prepare(SetOp[E]{Remove: es}).Effect(nil)
	s.Join(delta)
	return delta
}

// Clear removes all elements and returns the delta, or nil if there were none.
func (s *Set[E]) Clear() *Set[E] {
	if s.live.size() == 0 {
		return nil
	}

	delta := &Set[E]{}
	for d := range s.allWithRaw {
		delta.ctx.push(Run{d.Actor, d.Counter, d.Counter})
	}

	s.live.reset()
	s.rawByDot = nil
	return delta
}

// Clone returns a copy of s. The copy shares only what elements point to.
func (s *Set[E]) Clone() *Set[E] {
	if s == nil {
		return &Set[E]{}
	}
	return &Set[E]{ctx: *s.ctx.Clone(), live: s.live.clone(), rawByDot: maps.Clone(s.rawByDot), encode: s.encode}
}

// Equal reports whether both sets have seen the same dots, and the same dots are live in both. O(n).
func (s *Set[E]) Equal(o *Set[E]) bool {
	if s.IsEmpty() || o.IsEmpty() {
		return s.IsEmpty() && o.IsEmpty()
	}
	if s.live.size() != o.live.size() || s.live.sum() != o.live.sum() || !s.ctx.Equal(&o.ctx) {
		return false
	}

	for d, k := range s.allWithRaw {
		// The same dot must have the same element and the same raw bytes. Two NaNs count as the same.
		if other, ok := o.live.get(d); !ok || other != k.v && (equalsItself(other) || equalsItself(k.v)) || !k.raw.equal(o.rawByDot[d]) {
			return false
		}
	}

	return true
}

// LessOrEqual reports whether o has seen everything that s has seen. This is the case if o has seen every dot of s, and no dot
// that is dead in s is live in o. It costs O(runs of s · log, and o's live dots inside them).
func (s *Set[E]) LessOrEqual(o *Set[E]) bool {
	if s.IsEmpty() {
		return true
	}
	if o == nil || !s.ctx.LessOrEqual(&o.ctx) {
		return false
	}

	for _, run := range s.ctx.runs {
		ok := true
		o.live.within(run, func(d Dot, other E) {
			if ok {
				e, live := s.live.get(d)
				ok = live && !s.isMoreComplete(o, d, e, other)
			}
		})

		if !ok {
			return false
		}
	}

	return true
}

// Hash is equal for equal sets. It covers dots, which identify their elements. The set updates it with each change,
// so it costs O(runs of the context), and O(dots) in a delta or a decoded set that has not changed since.
func (s *Set[E]) Hash() uint64 {
	if s == nil {
		return 0
	}
	return s.ctx.hash() + s.live.sum()
}

// Parts returns one set for each seen dot: live with its element, or dead. It is for your own deltas and for tests. There are as
// many parts as there ever were adds. A state from an untrusted writer can claim more dots than fit in memory.
func (s *Set[E]) Parts() []*Set[E] {
	var parts []*Set[E]
	for r := range s.Context().Runs() {
		for c := r.From; ; c++ {
			d := Dot{r.Actor, c}
			p := &Set[E]{}
			p.ctx.Add(d)

			if e, ok := s.live.get(d); ok {
				p.live.insert(d, e)
			}

			parts = append(parts, p.inheritRaw(s))
			if c == r.To {
				break
			}
		}
	}

	return parts
}

// String prints up to 16 elements, how many there are, and the context.
func (s *Set[E]) String() string {
	return fmt.Sprintf("Set(%d)%s%v", s.Len(), formatItems(s.All()), s.Context())
}

// unique returns es without duplicates, in the original order. It returns es itself if there are no duplicates.
func unique[E comparable](es []E) []E {
	if len(es) <= maxFlatDots {
		for i := range es {
			if slices.Contains(es[:i], es[i]) {
				return uniqueByMap(es)
			}
		}

		return es
	}

	return uniqueByMap(es)
}

func uniqueByMap[E comparable](es []E) []E {
	seen := make(map[E]struct{}, len(es))
	out := make([]E, 0, len(es))
	for _, e := range es {
		if _, ok := seen[e]; !ok {
			seen[e] = struct{}{}
			out = append(out, e)
		}
	}

	return out
}
