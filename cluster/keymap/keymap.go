// Package keymap, which is internal, is a hash map for millions of values that contain their own keys. It is an engine, and not
// for applications: see docs/stability.md.
//
// A Go map with string keys reads a thousand strings whenever a part of it grows. In a large heap each read is a cache miss, and
// the caller holds its lock for half a millisecond. A Map stores the hashes of the keys, and grows without reading any key.
package keymap

import (
	"hash/maphash"
	"iter"
	"maps"
)

// Keyed is a value whose key never changes.
type Keyed[K comparable] interface{ Key() K }

// Map holds at most one value for each key. The zero value is empty. It requires the same locking as a Go map.
type Map[K comparable, V Keyed[K]] struct {
	byHash      map[uint64]V
	collided    map[K]V // values whose hash was taken by another key when they were put
	peakLen     int     // the most values that byHash has held at once
	ignoredBits uint64  // hash bits to ignore; tests set them to cause collisions
}

// seed keeps users from choosing keys that collide.
var seed = maphash.MakeSeed()

func (m *Map[K, V]) hash(key K) uint64 { return maphash.Comparable(seed, key) &^ m.ignoredBits }

// Get returns the value of a key, or the zero value.
func (m *Map[K, V]) Get(key K) V {
	if v, ok := m.byHash[m.hash(key)]; ok && v.Key() == key {
		return v
	}
	return m.collided[key]
}

// Put adds a value, or replaces the one with its key.
func (m *Map[K, V]) Put(v V) {
	if m.byHash == nil {
		m.byHash = map[uint64]V{}
		m.collided = map[K]V{}
	}

	key := v.Key()
	hash := m.hash(key)
	if other, taken := m.byHash[hash]; taken && other.Key() != key {
		m.collided[key] = v
		return
	}

	m.byHash[hash] = v
	m.peakLen = max(m.peakLen, len(m.byHash))
	delete(m.collided, key)
}

// Delete removes the value of a key, if there is one.
func (m *Map[K, V]) Delete(key K) {
	hash := m.hash(key)
	if v, ok := m.byHash[hash]; ok && v.Key() == key {
		delete(m.byHash, hash)
	}

	delete(m.collided, key)
	if n := len(m.byHash); m.peakLen > 1024 && n < m.peakLen/8 { // a Go map never shrinks
		smaller := make(map[uint64]V, n)
		maps.Copy(smaller, m.byHash)
		m.byHash = smaller
		m.peakLen = n
	}
}

// Len returns the number of values.
func (m *Map[K, V]) Len() int { return len(m.byHash) + len(m.collided) }

// Values yields all values, in no order.
func (m *Map[K, V]) Values() iter.Seq[V] {
	return func(yield func(V) bool) {
		for _, v := range m.byHash {
			if !yield(v) {
				return
			}
		}

		for _, v := range m.collided {
			if !yield(v) {
				return
			}
		}
	}
}
