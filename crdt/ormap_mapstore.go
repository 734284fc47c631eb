package crdt

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// A MapStore has two indexes of its live dots, which Take and Drop keep consistent. keys maps a dot to its key, and values maps a
// key to the dot store that has the dot. keys is a Set only to share the code for contexts, digests and the original bytes of keys
// that another build wrote (rawbytes.go). Its dots change through putDot and dropDot, because the methods of a large liveStore
// would also maintain an index by element.

// MapStore is a map of dot stores, and is itself a dot store. An [ORMap] consists of a MapStore and a context, and a MapStore as
// a value lets maps nest to any depth. A key is in the map while a dot of its value is live, so a key with an empty value is not
// in the map. Finding the key of a dot costs O(log replicas + log blocks), where a block is 256 consecutive dots of a replica.
// nil reads as empty.
type MapStore[K comparable, S DotStore[S]] struct {
	// keys maps each live dot to its key. It never builds the index by element, because a key's value knows the key's dots;
	// see putDot. Its context is used only if this is the top store of an ORMap.
	keys   Set[K]
	values keyMap[K, S] // no value is empty
}

// putDot adds a dot that is not yet live to a store that has no index by element.
func putDot[K comparable](s *liveStore[K], d Dot, k K) {
	if !s.isIndexed() && len(s.flat()) < maxFlatDots {
		s.insert(d, k)
		return
	}

	x := indexByDot(s)
	x.insertDot(x.blockFor(d), d, k)
}

// dropDot removes a dot from a store that has no index by element.
func dropDot[K comparable](s *liveStore[K], d Dot) {
	if !s.isIndexed() && len(s.flat()) <= maxFlatDots {
		s.remove(d)
		return
	}
	indexByDot(s).removeDot(d)
}

// indexByDot converts a store to its indexed form, without an index by element.
func indexByDot[K comparable](s *liveStore[K]) *indexedStore[K] {
	if !s.isIndexed() {
		old := *s
		s.clearIndexed()
		for _, p := range old.flat() {
			s.indexedForm().insertDot(s.indexedForm().blockFor(p.dot), p.dot, p.e)
		}
	}

	return s.indexedForm()
}

// Get returns the value of k, and whether k is in the map. If it is not, the value is nil. Do not change the value.
func (s *MapStore[K, S]) Get(k K) (v S, ok bool) {
	if s == nil {
		return v, false
	}

	if s.values.nonCanonical == nil {
		v, ok = s.values.canonical[k]
		return v, ok
	}

	// Keys that differ only in fields that this build lacks appear as one key, with all their dots.
	n := 0
	for _, other := range s.values.variants(k) {
		n++
		if n == 1 {
			v = other
			continue
		}

		if n == 2 { // merge into a copy, since readers must not change the map
			v = cloneStore(v)
		}

		for d := range other.Dots() {
			v.Take(other, d, d)
		}
	}

	return v, n > 0
}

// Len returns the number of keys.
func (s *MapStore[K, S]) Len() int {
	if s == nil {
		return 0
	}
	return s.values.len()
}

// All yields the keys and their values, in the order of each key's oldest live dot. Do not change the values. It
// visits all dots.
func (s *MapStore[K, S]) All() iter.Seq2[K, S] {
	return func(yield func(K, S) bool) {
		if s == nil {
			return
		}

		seen := make(map[K]struct{}, s.values.size())
		for _, k := range s.keys.AllDots() {
			if _, ok := seen[k]; ok {
				continue
			}

			seen[k] = struct{}{}
			if v, _ := s.Get(k); !yield(k, v) {
				return
			}
		}
	}
}

// Update returns the change that f makes to the value of k. f gets nil if k is not in the map, and must not change
// its argument. Update panics if k does not equal itself, such as NaN.
func (s *MapStore[K, S]) Update(k K, f func(S) Change[S]) (c Change[*MapStore[K, S]]) {
	mustEqualItself(k)
	v, _ := s.Get(k)
	inner := f(v)
	c.Context = inner.Context

	if inner.Live.NumDots() > 0 {
		c.Live = &MapStore[K, S]{values: keyMap[K, S]{canonical: map[K]S{k: inner.Live}}}
		for d := range inner.Live.Dots() {
			putDot(&c.Live.keys.live, d, k)
		}
	}

	return c
}

// Remove returns the change that removes keys. It removes only what this replica has seen of their values. If another replica
// changes a value at the same time, that change stays, and so does the key.
func (s *MapStore[K, S]) Remove(ks ...K) (c Change[*MapStore[K, S]]) {
	var dots []Dot
	for _, k := range ks {
		if v, ok := s.Get(k); ok {
			dots = slices.AppendSeq(dots, v.Dots())
		}
	}

	c.Context = contextOf(dots)
	return c
}

// Clear returns the change that removes all keys.
func (s *MapStore[K, S]) Clear() Change[*MapStore[K, S]] { return reset(s) }

// New implements DotStore.
func (s *MapStore[K, S]) New() *MapStore[K, S] { return &MapStore[K, S]{} }

// NumDots implements DotStore.
func (s *MapStore[K, S]) NumDots() int {
	if s == nil {
		return 0
	}
	return s.keys.live.size()
}

// Dots implements DotStore.
func (s *MapStore[K, S]) Dots() iter.Seq[Dot] {
	return func(yield func(Dot) bool) {
		if s != nil {
			s.keys.live.each(func(d Dot, _ K) bool { return yield(d) })
		}
	}
}

// Take implements DotStore.
func (s *MapStore[K, S]) Take(src *MapStore[K, S], d, newDot Dot) {
	k, ok := src.keys.live.get(d)
	if !ok {
		return
	}

	key := src.keys.element(d, k)
	srcValue, _ := src.values.get(key)
	v, ok := s.values.get(key)
	if !ok {
		v = srcValue.New()
		s.values.put(key, v)
	}

	v.Take(srcValue, d, newDot)
	putDot(&s.keys.live, newDot, k)
	s.keys.setRaw(newDot, key.raw)
}

// Drop implements DotStore.
func (s *MapStore[K, S]) Drop(d Dot) {
	k, ok := s.keys.live.get(d)
	if !ok {
		return
	}

	key := s.keys.element(d, k)
	dropDot(&s.keys.live, d)
	s.keys.setRaw(d, nil)
	v, _ := s.values.get(key)
	v.Drop(d)

	if v.NumDots() == 0 {
		s.values.delete(key)
	}
}

// String prints up to 16 keys with their values, and the number of keys.
func (s *MapStore[K, S]) String() string {
	return fmt.Sprintf("Map(%d)%s", s.Len(), formatItems(formatPairs(s.All())))
}

// MarshalJSON writes an array of objects with key and value.
func (s *MapStore[K, S]) MarshalJSON() ([]byte, error) { return marshalPairs(s.All()) }

// appendEntries appends the entries sorted by the bytes of their keys.
func (s *MapStore[K, S]) appendEntries(b []byte, field int32, keys Codec[K], values Codec[S]) []byte {
	if s == nil {
		return b
	}
	return appendSorted(b, field, s.values, keys, values)
}

// readEntry reads one entry whose key is above last, and appends its dots to dots.
func (s *MapStore[K, S]) readEntry(r *reader, last []byte, keys Codec[K], values Codec[S], dots []dotElement[K]) ([]byte, []dotElement[K]) {
	k, v, raw := readEntry(r, last, keys, values)
	if r.err != nil {
		return raw, dots
	}

	if _, ok := s.values.get(k); ok {
		r.fail("a key comes twice")
		return raw, dots
	}

	if v.NumDots() == 0 {
		r.fail("a key without dots")
		return raw, dots
	}

	// Package meter counts the allocations against the memory limit for untrusted input.
	if n := v.NumDots(); len(dots)+n > cap(dots) {
		dots = meter.Grow(r.b, dots, max(n, len(dots)))
	}
	if k.raw != nil {
		meter.Take(r.b, v.NumDots(), rawEntryBytes)
	}

	for d := range v.Dots() {
		dots = append(dots, dotElement[K]{d, k.v})
		s.keys.setRaw(d, k.raw)
	}

	s.values.meterEntry(r.b, k)
	s.values.put(k, v)
	return raw, dots
}

// setDots stores the dots of all entries, which may come in any order. The store keeps them as a sorted slice (the flat form; see
// set_store.go) until it is changed.
func (s *MapStore[K, S]) setDots(r *reader, dots []dotElement[K]) {
	if r.err != nil {
		return
	}

	order.By(dots, func(a, b dotElement[K]) int { return a.dot.Compare(b.dot) })
	var last Dot
	for _, p := range dots {
		if p.dot.IsZero() || p.dot == last {
			r.fail("dot %v has two places, or none", p.dot)
			return
		}
		last = p.dot
	}

	s.keys.live.setFlat(dots)
}

// MapStoreCodec encodes map stores, message MapStore of crdt.proto.
func MapStoreCodec[K comparable, S DotStore[S]](keys Codec[K], values Codec[S]) Codec[*MapStore[K, S]] {
	return Codec[*MapStore[K, S]]{
		Append: func(b []byte, s *MapStore[K, S]) []byte { return s.appendEntries(b, 1, keys, values) },
		Decode: func(b []byte) (*MapStore[K, S], error) {
			s := &MapStore[K, S]{}
			r := reader{message: "MapStore", b: b}
			var last []byte
			var dots []dotElement[K]
			for r.repeated(1) {
				in := reader{message: "MapStore.Entry", b: r.bytes()}
				last, dots = s.readEntry(&in, last, keys, values, dots)
				r.inner(&in)
			}

			s.setDots(&r, dots)
			return finished(&r, s)
		},
		Clone: cloneStore[*MapStore[K, S]],
	}
}

// appendSorted appends the entries of a map, each as a field, sorted by the bytes of their keys.
func appendSorted[K comparable, V any](b []byte, field int32, m keyMap[K, V], keys Codec[K], values Codec[V]) []byte {
	for _, e := range m.sorted(keys) {
		b = appendNested(b, protowire.Number(field), func(b []byte) []byte {
			b = appendBytes(b, 1, e.bytes)
			return appendNested(b, 2, func(b []byte) []byte { return values.Append(b, e.value) })
		})
	}

	return b
}

// readEntry reads a key, as readKey does, and a value.
func readEntry[K comparable, V any](r *reader, last []byte, keys Codec[K], values Codec[V]) (k withRaw[K], v V, raw []byte) {
	k, raw = readKey(r, last, keys)
	if r.required(2, "the value") {
		meter.Take(r.b, 1, valueBytes+unsafe.Sizeof(k))
		v = decodeValue(r, values)
	}

	return k, v, raw
}

// readKey reads field 1 as a key, and also returns its bytes. They must sort after last, unless last is nil.
func readKey[K comparable](r *reader, last []byte, keys Codec[K]) (k withRaw[K], raw []byte) {
	if !r.required(1, "the key") {
		return k, nil
	}

	reread := *r // reads the field again, for its bytes
	k = readWithRaw(r, keys)
	checkKey(r, k.v)
	raw = reread.bytes()
	if raw == nil {
		raw = []byte{} // an empty key; nil would mean that there is no previous key
	}
	if r.err == nil && last != nil && bytes.Compare(raw, last) <= 0 {
		r.fail("keys are not in order")
	}

	return k, raw
}
