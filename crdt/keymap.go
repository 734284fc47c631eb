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

// keyMap is the map inside RegisterMap, GMap, MapStore and phases. It tells keys apart by their bytes, so that all builds
// agree on the entries; see kept.go. Another build may write keys that differ only in fields which this build lacks. Those
// decode to the same K, and are the variants of that K. The zero keyMap is empty.
type keyMap[K comparable, V any] struct {
	plain   map[K]V            // the keys that this build encodes to the bytes that it read
	foreign *foreignKeys[K, V] // nil while there is none
}

// foreignKeys is the entries whose keys are kept as they were written.
type foreignKeys[K comparable, V any] struct {
	entries map[string]foreignEntry[K, V] // by the bytes of the key
	of      map[K][]string                // the bytes of each K's variants, sorted; without hidden keys
}

type foreignEntry[K comparable, V any] struct {
	key   kept[K]
	value V
}

// size returns the number of entries.
func (m keyMap[K, V]) size() int {
	if m.foreign == nil {
		return len(m.plain)
	}
	return len(m.plain) + len(m.foreign.entries)
}

func (m keyMap[K, V]) get(k kept[K]) (v V, ok bool) {
	switch {
	case k.as == nil:
		v, ok = m.plain[k.v]
	case m.foreign != nil:
		var e foreignEntry[K, V]
		e, ok = m.foreign.entries[k.as.bytes]
		v = e.value
	}

	return v, ok
}

// count reports to package meter the memory of the entry that the decoder of b is about to put.
func (m keyMap[K, V]) count(b []byte, k kept[K]) {
	var v V
	if k.as == nil {
		meter.Entry(b, len(m.plain), unsafe.Sizeof(k.v), unsafe.Sizeof(v))
		return
	}

	others := m.size() - len(m.plain)
	meter.Entry(b, others, unsafe.Sizeof(""), unsafe.Sizeof(foreignEntry[K, V]{}))
	meter.Entry(b, others, unsafe.Sizeof(k.v), unsafe.Sizeof([]string{}))
}

// manyKeys is the size from which a map is allocated at once. Growing step by step moves each entry twice on average.
const manyKeys = 1 << 10

// expect makes room for n keys in a map that is still empty, if they are many.
func (m *keyMap[K, V]) expect(n int) {
	if n >= manyKeys && len(m.plain) == 0 {
		m.plain = make(map[K]V, n)
	}
}

func (m *keyMap[K, V]) put(k kept[K], v V) {
	if k.as == nil {
		if m.plain == nil {
			m.plain = make(map[K]V)
		}
		m.plain[k.v] = v
		return
	}

	if m.foreign == nil {
		m.foreign = &foreignKeys[K, V]{map[string]foreignEntry[K, V]{}, map[K][]string{}}
	}

	f := m.foreign
	f.entries[k.as.bytes] = foreignEntry[K, V]{k, v}
	if at, found := slices.BinarySearch(f.of[k.v], k.as.bytes); !found && !k.as.hidden {
		f.of[k.v] = slices.Insert(f.of[k.v], at, k.as.bytes)
	}
}

func (m *keyMap[K, V]) delete(k kept[K]) {
	f := m.foreign
	if k.as == nil {
		delete(m.plain, k.v)
	}

	if k.as == nil || f == nil {
		return
	}

	delete(f.entries, k.as.bytes)
	if at, found := slices.BinarySearch(f.of[k.v], k.as.bytes); found {
		f.of[k.v] = slices.Delete(f.of[k.v], at, at+1)
		if len(f.of[k.v]) == 0 {
			delete(f.of, k.v)
		}
	}

	if len(f.entries) == 0 {
		m.foreign = nil
	}
}

// all yields every entry, hidden ones too, in no order.
func (m keyMap[K, V]) all(yield func(kept[K], V) bool) {
	for k, v := range m.plain {
		if !yield(plain(k), v) {
			return
		}
	}

	if m.foreign != nil {
		for _, e := range m.foreign.entries {
			if !yield(e.key, e.value) {
				return
			}
		}
	}
}

// variants yields the entries whose keys this build reads as k: the plain one first, then by their bytes.
func (m keyMap[K, V]) variants(k K) iter.Seq2[kept[K], V] {
	return func(yield func(kept[K], V) bool) {
		if v, ok := m.plain[k]; ok && !yield(plain(k), v) || m.foreign == nil {
			return
		}

		for _, b := range m.foreign.of[k] {
			if e := m.foreign.entries[b]; !yield(e.key, e.value) {
				return
			}
		}
	}
}

// first returns the first variant of k, or the plain key if there is none.
func (m keyMap[K, V]) first(k K) (key kept[K], v V, ok bool) {
	v, ok = m.plain[k]
	if ok || m.foreign == nil || len(m.foreign.of[k]) == 0 {
		return plain(k), v, ok
	}

	e := m.foreign.entries[m.foreign.of[k][0]]
	return e.key, e.value, true
}

// leads says whether an entry's key is the first of its variants. A reader who skips all others meets each K once.
func (m keyMap[K, V]) leads(k kept[K]) bool {
	if k.as == nil || k.as.hidden {
		return k.as == nil
	}
	first, _, _ := m.first(k.v)
	return first.as.equal(k.as)
}

// varied yields each K that has a variant that is not plain.
func (m keyMap[K, V]) varied(yield func(K) bool) {
	if m.foreign != nil {
		maps.Keys(m.foreign.of)(yield)
	}
}

// len returns the number of distinct K. It costs O(keys that are not plain).
func (m keyMap[K, V]) len() int {
	n := len(m.plain)
	for k := range m.varied {
		_, both := m.plain[k]
		n += boolInt(!both)
	}

	return n
}

// clone returns a copy that shares the values.
func (m keyMap[K, V]) clone() keyMap[K, V] {
	c := keyMap[K, V]{plain: maps.Clone(m.plain)}
	if m.foreign != nil {
		for _, e := range m.foreign.entries {
			c.put(e.key, e.value)
		}
	}

	return c
}

// sortedEntry is a map's entry with its key's bytes.
type sortedEntry[K comparable, V any] struct {
	key   kept[K]
	bytes []byte
	value V
}

// sorted returns all entries by the bytes of their keys.
func (m keyMap[K, V]) sorted(keys Codec[K]) []sortedEntry[K, V] {
	out := make([]sortedEntry[K, V], 0, m.size())
	for k, v := range m.all {
		mustHave(keys)
		out = append(out, sortedEntry[K, V]{k, k.append(nil, keys), v})
	}

	order.By(out, func(a, b sortedEntry[K, V]) int { return bytes.Compare(a.bytes, b.bytes) })
	return out
}

// alike yields the entries that this build cannot tell from some encoded keys, or all entries if none is given.
func (m keyMap[K, V]) alike(keys Codec[K], like []string) iter.Seq2[kept[K], V] {
	if len(like) == 0 {
		return m.all
	}

	return func(yield func(kept[K], V) bool) {
		for _, b := range like {
			k, err := keep(keys, []byte(b))
			if err != nil {
				continue
			}

			if k.as.hides() {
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
