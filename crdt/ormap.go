package crdt

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
)

// An ORMap wraps a MapStore, whose field keys is a Set that maps each live dot to its key. That set also holds the map's context.
// So whatever depends only on dots (Hash, Digest, Since, Parts) is done by the set, and ORMap.withValues adds the values.

// ORMap is an add-wins map whose values can be changed concurrently. Removing a key resets only what the remover has
// seen of its value, at any depth. If another replica changes the value at the same time, the key stays, with that
// change alone.
//
// The values are dot stores: [SetStore], [ValueStore], [CounterStore], [FlagStore], [MapStore] for maps in maps to
// any depth, or your own. They share the causal context of the map. A key is in the map while a dot of its value is
// live, so emptying a set under a key removes the key.
//
// A dot is unseen, then live, then dead, as in a [Set], and Join takes the later of the two stages for each dot. It costs O(k ·
// log n) for a delta of k dots and runs, times the depth of their values. Each live dot costs the memory of a map entry, of one
// index entry from dot to key at each level, and of the value that the dot holds.
//
// The zero ORMap is empty and ready for use, and nil reads as empty. An ORMap is not safe for concurrent use while it is being
// changed. Keys, elements and values are not copied. See "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018),
// section 7.4.
type ORMap[K comparable, S DotStore[S]] struct {
	store MapStore[K, S]
	// encode uses the codecs that decoded the map, or that decoded a delta which was joined into it. Otherwise it is nil.
	encode func(*MapStore[K, S]) []byte
}

// NewORMap returns an empty map.
func NewORMap[K comparable, S DotStore[S]]() *ORMap[K, S] { return &ORMap[K, S]{} }

// Values returns the map without its context. Do not change it, and do not use it after the map has changed.
func (m *ORMap[K, S]) Values() *MapStore[K, S] {
	if m == nil {
		return nil
	}
	return &m.store
}

// Get returns the value of k, and whether k is in the map. If it is not, the value is nil. Do not change the value.
func (m *ORMap[K, S]) Get(k K) (S, bool) { return m.Values().Get(k) }

// Len returns the number of keys.
func (m *ORMap[K, S]) Len() int { return m.Values().Len() }

// All yields the keys and their values, in the order of each key's oldest live dot. Do not change the values, or the map during
// the iteration. It visits all dots.
func (m *ORMap[K, S]) All() iter.Seq2[K, S] { return m.Values().All() }

// Context returns the dots that the state has seen, live and dead. Do not change it.
func (m *ORMap[K, S]) Context() *Context { return m.keys().Context() }

// keys returns the map as a set of its keys, with the same dots.
func (m *ORMap[K, S]) keys() *Set[K] {
	if m == nil {
		return nil
	}
	return &m.store.keys
}

// Update changes the value of k by the change that f returns. It returns the delta, or nil if nothing changed. f gets
// nil if k is not in the map, and must not change its argument.
//
// Update panics with *DotReused if a dot is minted that the map has seen. It also panics if k does not equal itself,
// such as NaN.
func (m *ORMap[K, S]) Update(k K, f func(S) Change[S]) *ORMap[K, S] {
	return m.Apply(m.store.Update(k, f))
}

// Remove removes keys, and returns the delta, or nil if none was in the map. It removes only what this replica has seen of
// their values.
func (m *ORMap[K, S]) Remove(ks ...K) *ORMap[K, S] { return m.Apply(m.store.Remove(ks...)) }

// Clear removes all keys, and returns the delta, or nil if there were none.
func (m *ORMap[K, S]) Clear() *ORMap[K, S] { return m.Apply(m.store.Clear()) }

// Apply applies a change that was made from Values. It returns the delta, or nil if nothing changed. It panics with
// *DotReused if a dot is minted that the map has seen.
func (m *ORMap[K, S]) Apply(c Change[*MapStore[K, S]]) *ORMap[K, S] {
	delta := deltaOf(c)
	if delta == nil {
		return nil
	}

	m.store.keys.mustBeFresh(&delta.store.keys)
	m.Join(delta)
	return delta
}

func deltaOf[K comparable, S DotStore[S]](c Change[*MapStore[K, S]]) *ORMap[K, S] {
	if c.Context.IsEmpty() {
		return nil
	}

	delta := &ORMap[K, S]{}
	if c.Live != nil {
		delta.store = *c.Live
	}

	delta.store.keys.ctx = c.Context
	return delta
}

// Join implements Lattice.
func (m *ORMap[K, S]) Join(delta *ORMap[K, S]) *ORMap[K, S] { return m.JoinTrace(delta, nil) }

// JoinTrace is like Join, but first reports each key that is about to get or lose a dot, once for each such dot, before anything
// changes. touched may be nil. It may read the map, but not change it.
func (m *ORMap[K, S]) JoinTrace(delta *ORMap[K, S], touched func(K)) (novelty *ORMap[K, S]) {
	if delta.IsEmpty() || delta == m {
		return nil
	}

	localKeys, deltaKeys := &m.store.keys, &delta.store.keys
	if m.encode == nil {
		m.encode = delta.encode
	}

	// First find all changes, then apply them. removed has the dots that are live in m and dead in the delta. fresh has the dots
	// that m has not seen, and added has the dots to copy from the delta. The returned delta has all of these.
	var removed []Dot
	for _, run := range deltaKeys.ctx.runs {
		localKeys.live.within(run, func(d Dot, k K) {
			if _, live := deltaKeys.live.get(d); !live {
				removed = append(removed, d)
				if touched != nil {
					touched(k)
				}
			}
		})
	}

	fresh := deltaKeys.ctx.minus(&localKeys.ctx)
	added := delta.moreCompleteDots(m) // live on both sides, with more complete bytes in the delta: these are dropped and copied again
	for _, d := range added {
		removed = append(removed, d)
		if touched != nil {
			oldKey, _ := localKeys.live.get(d)
			newKey, _ := deltaKeys.live.get(d)
			touched(oldKey)
			touched(newKey)
		}
	}

	if len(removed) == 0 && fresh.IsEmpty() {
		return nil
	}

	// A dot that is live in the delta is either already live in m, dead in m (and stays dead), or fresh.
	for _, run := range fresh.runs {
		deltaKeys.live.within(run, func(d Dot, k K) {
			added = append(added, d)
			if touched != nil {
				touched(k)
			}
		})
	}

	for _, d := range removed {
		m.store.Drop(d)
	}

	novelty = &ORMap[K, S]{encode: m.encode}
	for _, d := range added {
		m.store.Take(&delta.store, d, d)
		novelty.store.Take(&delta.store, d, d)
	}

	localKeys.ctx.Join(&fresh)
	removedDots := contextOf(removed)
	fresh.Join(&removedDots)
	novelty.store.keys.ctx = fresh

	return novelty
}

// moreCompleteDots returns the dots that are live in both maps, and have a more complete encoding in m. See Set.isMoreComplete.
func (m *ORMap[K, S]) moreCompleteDots(o *ORMap[K, S]) []Dot {
	if m.Size() == 0 || o.Size() == 0 || m.encode == nil && o.encode == nil {
		return nil
	}

	encode := m.encode
	if encode == nil {
		encode = o.encode
	}

	encoded := func(src *ORMap[K, S], dots ...Dot) []byte {
		var part MapStore[K, S]
		for _, d := range dots {
			part.Take(&src.store, d, d)
		}
		return encode(&part)
	}

	var commonDots []Dot
	for d := range m.store.Dots() {
		if _, live := o.store.keys.live.get(d); live {
			commonDots = append(commonDots, d)
		}
	}

	if len(commonDots) == 0 || bytes.Equal(encoded(m, commonDots...), encoded(o, commonDots...)) {
		return nil
	}

	return slices.DeleteFunc(commonDots, func(d Dot) bool { return compareCompleteness(encoded(m, d), encoded(o, d)) <= 0 })
}

// IsEmpty reports whether the state has seen no dot at all. A map whose keys were all removed has Len 0, but is not
// empty in this sense.
func (m *ORMap[K, S]) IsEmpty() bool { return m.keys().IsEmpty() }

// Size returns the number of live dots.
func (m *ORMap[K, S]) Size() int { return m.Values().NumDots() }

// Clone implements Lattice. O(n log n).
func (m *ORMap[K, S]) Clone() *ORMap[K, S] {
	c := &ORMap[K, S]{}
	if m != nil {
		c.store = *cloneStore(&m.store)
		c.encode = m.encode
		c.store.keys.ctx = *m.store.keys.ctx.Clone()
	}

	return c
}

// Equal reports whether both have seen the same dots, and the same dots are live. O(n).
func (m *ORMap[K, S]) Equal(o *ORMap[K, S]) bool {
	return m.keys().Equal(o.keys()) && len(m.moreCompleteDots(o))+len(o.moreCompleteDots(m)) == 0
}

// LessOrEqual implements Lattice. It costs O(runs of m · log, and o's live dots inside them).
func (m *ORMap[K, S]) LessOrEqual(o *ORMap[K, S]) bool {
	return m.keys().LessOrEqual(o.keys()) && len(m.moreCompleteDots(o)) == 0
}

// Hash is equal for equal maps. It covers dots, which identify their values. O(runs of the context).
func (m *ORMap[K, S]) Hash() uint64 { return m.keys().Hash() }

// Digest implements Lattice. It contains the context and the live dots, as Set.Digest does.
func (m *ORMap[K, S]) Digest() []byte { return m.keys().Digest() }

// Since implements Lattice. The returned delta is minimal in the same cases as for Set.Since, and the cost is the same.
func (m *ORMap[K, S]) Since(digest []byte) (*ORMap[K, S], error) {
	dots, err := m.keys().Since(digest)
	if dots == nil || err != nil {
		return nil, err
	}
	return m.withValues(dots), nil
}

// Parts returns one map for each seen dot. There may be very many: see Set.Parts.
func (m *ORMap[K, S]) Parts() []*ORMap[K, S] {
	var parts []*ORMap[K, S]
	for _, dots := range m.keys().Parts() {
		parts = append(parts, m.withValues(dots))
	}
	return parts
}

// withValues returns the part of m that has the context and the live dots of the given set, with m's values for those dots.
func (m *ORMap[K, S]) withValues(dots *Set[K]) *ORMap[K, S] {
	out := &ORMap[K, S]{encode: m.encode}
	for d := range dots.allWithRaw {
		out.store.Take(&m.store, d, d)
	}

	out.store.keys.ctx = dots.ctx
	return out
}

// String prints up to 16 keys with their values, how many there are, and the context.
func (m *ORMap[K, S]) String() string {
	return fmt.Sprintf("OR%v%v", m.Values(), m.Context())
}

// MarshalJSON writes an array of objects with key and value, in the order of All.
func (m *ORMap[K, S]) MarshalJSON() ([]byte, error) { return m.Values().MarshalJSON() }

// Append appends the canonical encoding, message ORMap of crdt.proto.
func (m *ORMap[K, S]) Append(b []byte, keys Codec[K], values Codec[S]) []byte {
	b = appendVersion(b)
	if m.IsEmpty() {
		return b
	}

	b = appendNested(b, 2, m.store.keys.ctx.Append)
	return m.store.appendEntries(b, 3, keys, values)
}

// EncodedSize returns the number of bytes of the encoding. It runs the encoder.
func (m *ORMap[K, S]) EncodedSize(keys Codec[K], values Codec[S]) int {
	return len(m.Append(nil, keys, values))
}

// DecodeORMap decodes a map from all of b. Invalid input returns a *DecodeError. This includes a live dot outside the context or
// in two places, and a key without dots.
func DecodeORMap[K comparable, S DotStore[S]](b []byte, keys Codec[K], values Codec[S]) (*ORMap[K, S], error) {
	m := &ORMap[K, S]{encode: func(s *MapStore[K, S]) []byte { return s.appendEntries(nil, 1, keys, values) }}
	r := reader{message: "ORMap", b: b}
	r.version()
	var last []byte
	var dots []dotElement[K]
	for r.next(3) {
		switch r.num {
		case 2:
			m.store.keys.ctx = r.context()
		case 3:
			in := reader{message: "ORMap.Entry", b: r.bytes()}
			last, dots = m.store.readEntry(&in, last, keys, values, dots)
			r.inner(&in)
		}
	}

	m.store.setDots(&r, dots)
	for d := range m.store.Dots() {
		if r.err == nil && !m.store.keys.ctx.Contains(d) {
			r.fail("live dot %v is not in the context", d)
		}
	}

	return finished(&r, m)
}
