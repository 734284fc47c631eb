package crdt

import (
	"bytes"
	"iter"
	"maps"
	"slices"
	"unsafe"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// keyMap is the map inside RegisterMap, GMap, MapStore and twoPhaseState. It distinguishes keys by their bytes, so that all
// builds agree on the entries; see rawbytes.go. Another build may write keys that differ only in fields which this build lacks.
// Such keys decode to the same K, and are the variants of that K. The zero keyMap is empty.
type keyMap[K comparable, V any] struct {
	canonical    map[K]V                 // the keys that this build re-encodes to the same bytes
	nonCanonical *nonCanonicalKeys[K, V] // nil while all keys are canonical
}

// nonCanonicalKeys holds the entries whose keys have raw bytes, because this build would encode them differently.
type nonCanonicalKeys[K comparable, V any] struct {
	entries  map[string]nonCanonicalEntry[K, V] // by the bytes of the key
	variants map[K][]string                     // the bytes of each K's variants, sorted; without undecodable keys
}

type nonCanonicalEntry[K comparable, V any] struct {
	key   withRaw[K]
	value V
}

// size returns the number of entries.
func (m keyMap[K, V]) size() int {
	if m.nonCanonical == nil {
		return len(m.canonical)
	}
	return len(m.canonical) + len(m.nonCanonical.entries)
}

func (m keyMap[K, V]) get(k withRaw[K]) (v V, ok bool) {
	switch {
	case k.raw == nil:
		v, ok = m.canonical[k.v]
	case m.nonCanonical != nil:
		var e nonCanonicalEntry[K, V]
		e, ok = m.nonCanonical.entries[k.raw.bytes]
		v = e.value
	}

	return v, ok
}

// meterEntry reports to package meter the memory of the entry that the decoder of b is about to insert.
func (m keyMap[K, V]) meterEntry(b []byte, k withRaw[K]) {
	var v V
	if k.raw == nil {
		meter.Entry(b, len(m.canonical), unsafe.Sizeof(k.v), unsafe.Sizeof(v))
		return
	}

	others := m.size() - len(m.canonical)
	meter.Entry(b, others, unsafe.Sizeof(""), unsafe.Sizeof(nonCanonicalEntry[K, V]{}))
	meter.Entry(b, others, unsafe.Sizeof(k.v), unsafe.Sizeof([]string{}))
}

// manyKeys is the size from which a map is preallocated. Growing it incrementally moves each entry twice on average.
const manyKeys = 1 << 10

// preallocate reserves capacity for n keys if the map is still empty and n is large.
func (m *keyMap[K, V]) preallocate(n int) {
	if n >= manyKeys && len(m.canonical) == 0 {
		m.canonical = make(map[K]V, n)
	}
}

func (m *keyMap[K, V]) put(k withRaw[K], v V) {
	if k.raw == nil {
		if m.canonical == nil {
			m.canonical = make(map[K]V)
		}
		m.canonical[k.v] = v
		return
	}

	if m.nonCanonical == nil {
		m.nonCanonical = &nonCanonicalKeys[K, V]{map[string]nonCanonicalEntry[K, V]{}, map[K][]string{}}
	}

	f := m.nonCanonical
	f.entries[k.raw.bytes] = nonCanonicalEntry[K, V]{k, v}
	if index, found := slices.BinarySearch(f.variants[k.v], k.raw.bytes); !found && !k.raw.undecodable {
		f.variants[k.v] = slices.Insert(f.variants[k.v], index, k.raw.bytes)
	}
}

func (m *keyMap[K, V]) delete(k withRaw[K]) {
	f := m.nonCanonical
	if k.raw == nil {
		delete(m.canonical, k.v)
	}

	if k.raw == nil || f == nil {
		return
	}

	delete(f.entries, k.raw.bytes)
	if index, found := slices.BinarySearch(f.variants[k.v], k.raw.bytes); found {
		f.variants[k.v] = slices.Delete(f.variants[k.v], index, index+1)
		if len(f.variants[k.v]) == 0 {
			delete(f.variants, k.v)
		}
	}

	if len(f.entries) == 0 {
		m.nonCanonical = nil
	}
}

// all yields every entry, including those with undecodable keys, in unspecified order.
func (m keyMap[K, V]) all(yield func(withRaw[K], V) bool) {
	for k, v := range m.canonical {
		if !yield(canonical(k), v) {
			return
		}
	}

	if m.nonCanonical != nil {
		for _, e := range m.nonCanonical.entries {
			if !yield(e.key, e.value) {
				return
			}
		}
	}
}

// variants yields the entries whose keys this build reads as k: the canonical one first, then by their bytes.
func (m keyMap[K, V]) variants(k K) iter.Seq2[withRaw[K], V] {
	return func(yield func(withRaw[K], V) bool) {
		if v, ok := m.canonical[k]; ok && !yield(canonical(k), v) || m.nonCanonical == nil {
			return
		}

		for _, b := range m.nonCanonical.variants[k] {
			if e := m.nonCanonical.entries[b]; !yield(e.key, e.value) {
				return
			}
		}
	}
}

// first returns the first variant of k, or the canonical key if there is none.
func (m keyMap[K, V]) first(k K) (key withRaw[K], v V, ok bool) {
	v, ok = m.canonical[k]
	if ok || m.nonCanonical == nil || len(m.nonCanonical.variants[k]) == 0 {
		return canonical(k), v, ok
	}

	e := m.nonCanonical.entries[m.nonCanonical.variants[k][0]]
	return e.key, e.value, true
}

// isFirstVariant reports whether an entry's key is the first of its variants. A reader that skips all other variants sees each K
// once.
func (m keyMap[K, V]) isFirstVariant(k withRaw[K]) bool {
	if k.raw == nil || k.raw.undecodable {
		return k.raw == nil
	}
	first, _, _ := m.first(k.v)
	return first.raw.equal(k.raw)
}

// keysWithVariants yields each K that has a variant that is not canonical.
func (m keyMap[K, V]) keysWithVariants(yield func(K) bool) {
	if m.nonCanonical != nil {
		maps.Keys(m.nonCanonical.variants)(yield)
	}
}

// len returns the number of distinct K. It costs O(keys that are not canonical).
func (m keyMap[K, V]) len() int {
	n := len(m.canonical)
	for k := range m.keysWithVariants {
		_, alsoCanonical := m.canonical[k]
		n += boolInt(!alsoCanonical)
	}

	return n
}

// clone returns a copy that shares the values.
func (m keyMap[K, V]) clone() keyMap[K, V] {
	c := keyMap[K, V]{canonical: maps.Clone(m.canonical)}
	if m.nonCanonical != nil {
		for _, e := range m.nonCanonical.entries {
			c.put(e.key, e.value)
		}
	}

	return c
}

// sortedEntry is a map's entry with its key's bytes.
type sortedEntry[K comparable, V any] struct {
	key   withRaw[K]
	bytes []byte
	value V
}

// sorted returns all entries, sorted by the bytes of their keys.
func (m keyMap[K, V]) sorted(keys Codec[K]) []sortedEntry[K, V] {
	out := make([]sortedEntry[K, V], 0, m.size())
	for k, v := range m.all {
		mustHaveCodec(keys)
		out = append(out, sortedEntry[K, V]{k, k.append(nil, keys), v})
	}

	order.By(out, func(a, b sortedEntry[K, V]) int { return bytes.Compare(a.bytes, b.bytes) })
	return out
}

// matching yields the entries whose keys this build cannot distinguish from one of the encoded keys, or all entries if no key is
// given.
func (m keyMap[K, V]) matching(keys Codec[K], encoded []string) iter.Seq2[withRaw[K], V] {
	if len(encoded) == 0 {
		return m.all
	}

	return func(yield func(withRaw[K], V) bool) {
		for _, b := range encoded {
			k, err := decodeWithRaw(keys, []byte(b))
			if err != nil {
				continue
			}

			if k.raw.isUndecodable() {
				if v, ok := m.get(k); ok && !yield(k, v) {
					return
				}
				continue
			}

			for k, v := range m.variants(k.v) {
				if !yield(k, v) {
					return
				}
			}
		}
	}
}
