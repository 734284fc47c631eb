package crdt

import (
	"fmt"
	"iter"

	"github.com/zeebo/xxh3"
)

// GMap is a grow-only map of lattices. Keys are never removed, and the values of a key are joined. A key whose value
// is empty is not in the map. Values that mint dots need a Minter for each key, or one for all keys (then
// see [CloseGaps]). Unlike the values of an [ORMap], they share no context.
//
// Create a GMap with NewGMap. A zero GMap takes the codec of keys and the function newValue (see NewGMap) from what is joined into
// it. Without a codec it panics when it iterates, hashes or computes digests. nil reads as empty. A GMap is not safe for
// concurrent use while it is being changed.
//
// GMap is the product by keys of "Conflict-free Replicated Data Types" (Shapiro, Preguiça, Baquero, Zawirski, 2011)
// and of "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018). Its deltas contain the keys that
// changed.
type GMap[K comparable, L Lattice[L]] struct {
	keys     Codec[K]
	newValue func() L
	entries  keyMap[K, L] // no value is empty
}

// NewGMap returns an empty map. Hash, Digest, Since and the order of iteration use the codec keys. newValue returns the initial
// value of a key, for example func() *Counter { return NewCounter() }.
func NewGMap[K comparable, L Lattice[L]](keys Codec[K], newValue func() L) *GMap[K, L] {
	return &GMap[K, L]{keys: keys, newValue: newValue}
}

func (m *GMap[K, L]) entryMap() (none keyMap[K, L]) {
	if m == nil {
		return none
	}
	return m.entries
}

// emptyLike returns an empty map with m's codec and newValue function.
func (m *GMap[K, L]) emptyLike() *GMap[K, L] {
	if m == nil {
		return &GMap[K, L]{}
	}
	return NewGMap(m.keys, m.newValue)
}

func (m *GMap[K, L]) put(k withRaw[K], v L) { m.entries.put(k, v) }

// Get returns the value of k, and whether there is one. Do not change the value.
func (m *GMap[K, L]) Get(k K) (v L, ok bool) {
	_, v, ok = m.entryMap().first(k)
	return v, ok
}

// Len returns the number of keys.
func (m *GMap[K, L]) Len() int { return m.entryMap().len() }

// IsEmpty implements Lattice.
func (m *GMap[K, L]) IsEmpty() bool { return m.entryMap().size() == 0 }

// Size returns the sum of the values' sizes. Each value counts as at least 1. O(n).
func (m *GMap[K, L]) Size() int {
	n := 0
	for _, v := range m.entryMap().all {
		n += max(1, v.Size())
	}
	return n
}

// All yields the entries, sorted by the bytes of their keys. Do not change the values. O(n log n).
func (m *GMap[K, L]) All() iter.Seq2[K, L] {
	return func(yield func(K, L) bool) {
		if m.IsEmpty() {
			return
		}

		for _, e := range m.entries.sorted(m.keys) {
			if m.entries.isFirstVariant(e.key) && !yield(e.key.v, e.value) {
				return
			}
		}
	}
}

// Update changes the value of k and returns the delta. mutate gets the value itself, or an empty value if there is none. It
// changes the value through the value's mutators, and must return the delta of its changes. If that delta changes nothing, Update
// returns nil. A key that does not equal itself, such as NaN, causes a panic.
func (m *GMap[K, L]) Update(k K, mutate func(L) L) *GMap[K, L] {
	mustEqualItself(k)
	key := canonical(k) // never a variant (see keyMap) that another build wrote, because it is arbitrary which variants have arrived
	v, ok := m.entries.get(key)
	if !ok {
		if m.newValue == nil {
			panic("crdt: a GMap that is changed needs its values' least state: make it by NewGMap")
		}
		v = m.newValue()
	}

	inner := mutate(v)
	if inner.IsEmpty() {
		return nil
	}

	m.put(key, v)
	delta := m.emptyLike()
	delta.put(key, inner)

	return delta
}

// Join implements Lattice. It costs as much as joining the values.
func (m *GMap[K, L]) Join(delta *GMap[K, L]) *GMap[K, L] {
	if delta == nil || m == delta {
		return nil
	}

	if m.keys.Append == nil {
		m.keys = delta.keys
	}
	if m.newValue == nil {
		m.newValue = delta.newValue
	}

	var novelty *GMap[K, L]
	for k, deltaValue := range delta.entries.all {
		value, ok := m.entries.get(k)
		if !ok && m.newValue != nil {
			value = m.newValue() // it has the value's codecs, which the delta may lack
		}

		valueNovelty := joinPart(&value, deltaValue)
		if valueNovelty.IsEmpty() {
			continue
		}

		if !ok {
			m.put(k, value)
		}
		if novelty == nil {
			novelty = m.emptyLike()
		}

		novelty.put(k, valueNovelty)
	}

	return novelty
}

// LessOrEqual implements Lattice.
func (m *GMap[K, L]) LessOrEqual(o *GMap[K, L]) bool {
	for k, v := range m.entryMap().all {
		if otherValue, ok := o.entryMap().get(k); !ok || !v.LessOrEqual(otherValue) {
			return false
		}
	}

	return true
}

// Equal implements Lattice.
func (m *GMap[K, L]) Equal(o *GMap[K, L]) bool {
	if m.entryMap().size() != o.entryMap().size() {
		return false
	}

	for k, v := range m.entryMap().all {
		if otherValue, ok := o.entryMap().get(k); !ok || !v.Equal(otherValue) {
			return false
		}
	}

	return true
}

// Clone implements Lattice.
func (m *GMap[K, L]) Clone() *GMap[K, L] {
	c := m.emptyLike()
	for k, v := range m.entryMap().all {
		c.put(k, v.Clone())
	}
	return c
}

// Parts implements Lattice. It returns each part of each value, under the value's key.
func (m *GMap[K, L]) Parts() []*GMap[K, L] {
	var parts []*GMap[K, L]
	for k, v := range m.entryMap().all {
		for _, part := range v.Parts() {
			p := m.emptyLike()
			p.put(k, part)
			parts = append(parts, p)
		}
	}

	return parts
}

// eachKeyState calls f with every entry.
func (m *GMap[K, L]) eachKeyState(f func(withRaw[K], keyState)) {
	var buf []byte
	for k, v := range m.entryMap().all {
		mustHaveCodec(m.keys)
		buf = k.append(buf[:0], m.keys)
		f(k, keyState{entryHash{xxh3.Hash(buf), v.Hash()}, func(fine bool) []byte { return partDigest(v, fine) }})
	}
}

func (m *GMap[K, L]) keyStates() keyStates {
	return func(f func(keyState)) { m.eachKeyState(func(_ withRaw[K], s keyState) { f(s) }) }
}

// Hash implements Lattice. It hashes all values.
func (m *GMap[K, L]) Hash() uint64 { return m.keyStates().hashes().sum() }

// Digest implements Lattice. With up to 256 keys, it has the digest of each value, and with more keys it has about half a byte
// per key.
func (m *GMap[K, L]) Digest() []byte { return m.keyStates().digest(m.entryMap().size()) }

// Since implements Lattice. If the digest lists keys, the returned delta is minimal if those of the values are. If it has buckets,
// the answer is all entries of the buckets that differ.
func (m *GMap[K, L]) Since(digest []byte) (*GMap[K, L], error) {
	d, err := decodeKeyDigest(digest)
	if err != nil {
		return nil, err
	}

	byKey := make(map[uint64][]withRaw[K])
	m.eachKeyState(func(k withRaw[K], s keyState) { byKey[s.key] = append(byKey[s.key], k) })
	delta := m.emptyLike()
	d.eachMissing(m.keyStates(), func(s keyState, valueDigest []byte) {
		for _, k := range byKey[s.key] {
			v, _ := m.entries.get(k)
			if valueDigest == nil || len(byKey[s.key]) > 1 { // the digest has no digest of this value, or two keys have the same hash
				delta.put(k, v.Clone())
				continue
			}

			missing, sinceErr := v.Since(valueDigest)
			if sinceErr != nil {
				err = fmt.Errorf("crdt: the digest's value of key %v: %w", k.v, sinceErr)
			} else if !missing.IsEmpty() {
				delta.put(k, missing)
			}
		}
	})

	if err != nil || delta.IsEmpty() {
		return nil, err
	}

	return delta, nil
}

// String prints up to 16 entries and the number of entries. Without a codec, it prints them in unspecified order.
func (m *GMap[K, L]) String() string {
	entries := m.All()
	if m.emptyLike().keys.Append == nil {
		entries = func(yield func(K, L) bool) {
			m.entryMap().all(func(k withRaw[K], v L) bool { return yield(k.v, v) })
		}
	}

	return fmt.Sprintf("GMap(%d)%s", m.Len(), formatItems(formatPairs(entries)))
}

// MarshalJSON writes an array of objects with key and value, in the order of All.
func (m *GMap[K, L]) MarshalJSON() ([]byte, error) { return marshalPairs(m.All()) }

// Append appends the canonical encoding, message GMap of crdt.proto.
func (m *GMap[K, L]) Append(b []byte, keys Codec[K], values Codec[L]) []byte {
	return appendSorted(appendVersion(b), 2, m.entryMap(), keys, values)
}

// EncodedSize returns the number of bytes of the encoding. It runs the encoder.
func (m *GMap[K, L]) EncodedSize(keys Codec[K], values Codec[L]) int {
	return len(m.Append(nil, keys, values))
}

// DecodeGMap decodes a map from all of b. newValue is the function that NewGMap takes. Invalid input returns a *DecodeError. This
// includes an entry whose value is empty.
func DecodeGMap[K comparable, L Lattice[L]](b []byte, keys Codec[K], values Codec[L], newValue func() L) (*GMap[K, L], error) {
	m := NewGMap(keys, newValue)
	r := reader{message: "GMap", b: b}
	r.version()

	var last []byte
	for r.repeated(2) {
		in := reader{message: "GMap.Entry", b: r.bytes()}
		k, v, raw := readEntry(&in, last, keys, values)
		if in.err == nil && v.IsEmpty() {
			in.fail("an entry without a value")
		}

		r.inner(&in)
		if r.err != nil {
			break
		}

		if _, ok := m.entries.get(k); ok {
			r.fail("a key comes twice")
		}

		m.entries.meterEntry(b, k)
		m.put(k, v)
		last = raw
	}

	return finished(&r, m)
}
