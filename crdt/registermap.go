package crdt

import (
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

// mapEntry is the state of one key of a RegisterMap: its last write, which is a value or a removal.
type mapEntry[V any] struct {
	stamp stamp
	live  bool // false: a tombstone
	value withRaw[V]
	// history has the field updates of a map from NewMergingMap. It is nil in any other map.
	history *recordHistory
}

// isVisible reports whether readers see the entry's value.
func (e *mapEntry[V]) isVisible() bool { return e.live && !e.value.raw.isUndecodable() }

// RegisterMap is a map of last-writer-wins registers. See Register for the order of writes and for timestamps.
//
// Removing a key writes a tombstone, which stays and takes memory for its key. A later Set wins over the tombstone.
// An earlier Set that arrives late does not bring the key back. If the stamps (timestamp and replica id) are equal, a value wins over a
// tombstone.
//
// The values of a map from [NewMergingMap] also merge by field.
//
// A map that compares or hashes needs the codecs that NewRegisterMap was given. A zero RegisterMap takes the codecs of the first
// state that is joined into it, and nil reads as empty. Keys and values are not copied and must not be changed. Writing a key
// that is not equal to itself, such as NaN, causes a panic. A RegisterMap is not safe for concurrent use while it is being
// changed.
//
// Its keys are the LWW-element-set of "A comprehensive study of Convergent and Commutative Replicated Data Types"
// (Shapiro, Preguiça, Baquero, Zawirski, 2011), section 3.3.3.
type RegisterMap[K comparable, V any] struct {
	keys       Codec[K]
	values     Codec[V]
	entries    keyMap[K, mapEntry[V]]
	numVisible int       // the number of visible entries in entries.canonical
	merging    merger[V] // nil unless the map is from NewMergingMap
}

// NewRegisterMap returns an empty map.
func NewRegisterMap[K comparable, V any](keys Codec[K], values Codec[V]) *RegisterMap[K, V] {
	return &RegisterMap[K, V]{keys: keys, values: values}
}

// Get returns the value of k and whether there is one.
func (m *RegisterMap[K, V]) Get(k K) (v V, ok bool) {
	e := m.winner(k)
	return e.value.v, e.isVisible()
}

// winner returns the entry that determines the visible value of k.
func (m *RegisterMap[K, V]) winner(k K) mapEntry[V] {
	all := m.entryMap()
	e := all.canonical[k]
	if all.nonCanonical != nil { // other builds may have written variants of k (see keyMap): the latest of those that are not removed wins
		for _, other := range all.variants(k) {
			if other.live && (!e.live || compareEntries(m.values, &other, &e) > 0) {
				e = other
			}
		}
	}

	return e
}

// Timestamp returns the timestamp of the last write to k, and whether there was one. Removes and updates are writes too.
func (m *RegisterMap[K, V]) Timestamp(k K) (ts int64, ok bool) {
	for _, e := range m.entryMap().variants(k) {
		if latest := e.history.latest(e.stamp.timestamp); !ok || latest > ts {
			ts = latest
			ok = true
		}
	}

	return ts, ok
}

// MaxTimestamp returns the latest timestamp of all entries, or 0 if there are none. Use it to check a state from
// elsewhere against the clock. O(n).
func (m *RegisterMap[K, V]) MaxTimestamp() int64 {
	var latest int64
	first := true
	for _, e := range m.entryMap().all {
		if timestamp := e.history.latest(e.stamp.timestamp); first || timestamp > latest {
			latest = timestamp
			first = false
		}
	}

	return latest
}

// Len returns the number of keys that have a value.
func (m *RegisterMap[K, V]) Len() int {
	if m == nil {
		return 0
	}

	n := m.numVisible
	for k := range m.entries.keysWithVariants {
		_, visible := m.Get(k)
		e := m.entries.canonical[k]
		n += boolInt(visible) - boolInt(e.isVisible())
	}

	return n
}

// Size returns the number of entries, tombstones included.
func (m *RegisterMap[K, V]) Size() int { return m.entryMap().size() }

// IsEmpty implements Lattice. It reports whether no key was ever written.
func (m *RegisterMap[K, V]) IsEmpty() bool { return m.Size() == 0 }

// All yields the keys that have a value, with the value, sorted by the bytes of the keys. Without codecs, the map yields them in
// unspecified order. Do not change the map during the iteration. O(n log n).
func (m *RegisterMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		yieldKey := func(k withRaw[K]) bool {
			v, ok := m.Get(k.v)
			return !ok || !m.entries.isFirstVariant(k) || yield(k.v, v)
		}

		if m.emptyLike().keys.Append == nil {
			for k := range m.entryMap().all {
				if !yieldKey(k) {
					return
				}
			}

			return
		}

		for _, e := range m.entries.sorted(m.keys) {
			if !yieldKey(e.key) {
				return
			}
		}
	}
}

func (m *RegisterMap[K, V]) entryMap() (none keyMap[K, mapEntry[V]]) {
	if m == nil {
		return none
	}
	return m.entries
}

// emptyLike returns an empty map with m's codecs.
func (m *RegisterMap[K, V]) emptyLike() *RegisterMap[K, V] {
	if m == nil {
		return &RegisterMap[K, V]{}
	}
	return &RegisterMap[K, V]{keys: m.keys, values: m.values, merging: m.merging}
}

// singleton returns a map with m's codecs and one entry.
func (m *RegisterMap[K, V]) singleton(k withRaw[K], e mapEntry[V]) *RegisterMap[K, V] {
	one := m.emptyLike()
	one.put(k, e)
	return one
}

// newEntry returns the entry for a Set. prepared is the Set's timestamp before any adjustment by the ledger.
func (m *RegisterMap[K, V]) newEntry(s stamp, prepared int64, v V) mapEntry[V] {
	e := mapEntry[V]{stamp: s, live: true, value: canonical(v)}
	if m.merging != nil {
		e.history = &recordHistory{hash: hashOfSet(prepared, m.values.Append(nil, v))}
	}
	return e
}

func (m *RegisterMap[K, V]) put(k withRaw[K], e mapEntry[V]) {
	if k.raw == nil {
		old := m.entries.canonical[k.v]
		m.numVisible += boolInt(e.isVisible()) - boolInt(old.isVisible())
	}
	m.entries.put(k, e)
}

// compareEntries orders two writes of one key. It encodes values only when all else is equal.
func compareEntries[V any](codec Codec[V], a, b *mapEntry[V]) int {
	if a.stamp != b.stamp {
		return a.stamp.compare(b.stamp)
	}
	if !a.live || !b.live {
		return boolInt(a.live) - boolInt(b.live)
	}

	return compareValues(codec, a.value, b.value)
}

// Set writes k and returns the delta. If the map holds a later write of k, that write stays, and the delta is nil.
func (m *RegisterMap[K, V]) Set(ts int64, actor Actor, k K, v V) *RegisterMap[K, V] {
	return m.write(nil, canonical(k), m.newEntry(stamp{ts, actor}, ts, v))
}

// Remove writes a tombstone for k, even if k is not in the map, and returns the delta. If the map holds a later write
// of k, that write stays, and the delta is nil.
func (m *RegisterMap[K, V]) Remove(ts int64, actor Actor, k K) *RegisterMap[K, V] {
	tombstone := mapEntry[V]{stamp: stamp{ts, actor}}
	delta := m.write(nil, canonical(k), tombstone)
	for variant, e := range m.entries.variants(k) {
		if e.live {
			delta = m.write(delta, variant, tombstone)
		}
	}

	return delta
}

// write joins e into the entry of k, adds the new part to delta, which may be nil, and returns delta.
func (m *RegisterMap[K, V]) write(delta *RegisterMap[K, V], k withRaw[K], e mapEntry[V]) *RegisterMap[K, V] {
	mustEqualItself(k.v)
	joined := e
	if old, ok := m.entries.get(k); ok {
		joined, e, ok = joinEntries(m.merging, m.values, &old, &e)
		if !ok {
			return delta
		}
	}

	m.put(k, joined)
	if delta == nil {
		delta = m.emptyLike()
	}

	delta.put(k, e)
	return delta
}

// Join implements Lattice. The returned delta has the entries that won. O(entries of delta).
func (m *RegisterMap[K, V]) Join(delta *RegisterMap[K, V]) *RegisterMap[K, V] {
	if delta == nil || m == delta {
		return nil
	}

	m.keys, m.values = codecOr(m.keys, delta.keys), codecOr(m.values, delta.values)
	if m.merging == nil {
		m.merging = delta.merging
	}

	var novelty *RegisterMap[K, V]
	if n := len(delta.entries.canonical); n >= manyKeys && m.IsEmpty() { // All entries will win.
		novelty = m.emptyLike()
		m.entries.preallocate(n)
		novelty.entries.preallocate(n)
	}

	for k, e := range delta.entries.all {
		novelty = m.write(novelty, k, e)
	}

	return novelty
}

// LessOrEqual implements Lattice.
func (m *RegisterMap[K, V]) LessOrEqual(o *RegisterMap[K, V]) bool {
	if m.Size() > o.Size() {
		return false
	}

	for k, e := range m.entryMap().all {
		other, ok := o.entries.get(k)
		if !ok {
			return false
		}
		if _, _, changes := joinEntries(o.merging, codecOr(m.values, o.values), &other, &e); changes {
			return false
		}
	}

	return true
}

// Equal implements Lattice.
func (m *RegisterMap[K, V]) Equal(o *RegisterMap[K, V]) bool {
	return m.Size() == o.Size() && m.LessOrEqual(o) && o.LessOrEqual(m)
}

// Clone implements Lattice; values are shared.
func (m *RegisterMap[K, V]) Clone() *RegisterMap[K, V] {
	c := m.emptyLike()
	if m.Size() > 0 {
		c.numVisible, c.entries = m.numVisible, m.entries.clone()
	}
	return c
}

// Parts implements Lattice. Each entry is a separate part. In a merging map, so is each update whose Set the map lacks.
func (m *RegisterMap[K, V]) Parts() []*RegisterMap[K, V] {
	var parts []*RegisterMap[K, V]
	if m == nil {
		return nil
	}

	for _, k := range keysByBucket(m.entries, m.keys) {
		e, _ := m.entries.get(k)
		if m.merging == nil || !e.history.hasUpdates() {
			parts = append(parts, m.singleton(k, e))
			continue
		}

		for _, part := range m.merging.parts(m.values, e) {
			parts = append(parts, m.singleton(k, part))
		}
	}

	return parts
}

// Encoded returns a subset of the map, with keys and values as the bytes that their writers produced. The subset has the keys
// that this build cannot distinguish from the given encodings, or all keys if no encoding is given. It includes their tombstones.
func (m *RegisterMap[K, V]) Encoded(keys Codec[K], values Codec[V], matches ...string) *RegisterMap[string, string] {
	out := NewRegisterMap(StringCodec[string](), StringCodec[string]())
	if m != nil && m.merging != nil {
		out.merging = m.merging.encoded()
	}

	for k, e := range m.entryMap().matching(keys, matches) {
		encoded := mapEntry[string]{stamp: e.stamp, live: e.live, history: e.history}
		if e.live {
			encoded.value.v = string(e.value.append(nil, values))
		}
		out.put(canonical(string(k.append(nil, keys))), encoded)
	}

	return out
}

// String prints up to 16 entries and how many there are.
func (m *RegisterMap[K, V]) String() string {
	return fmt.Sprintf("RegisterMap(%d, %d removed)%s", m.Len(), m.Size()-m.Len(), formatItems(formatPairs(m.All())))
}

func (e *mapEntry[V]) append(b []byte, merging merger[V], values Codec[V]) []byte {
	if merging != nil && e.history != nil {
		return merging.append(b, values, *e)
	}

	b = e.stamp.append(b)
	if e.live {
		b = e.value.appendField(b, 4, values)
	}

	return b
}

// Append appends the canonical encoding, message RegisterMap or MergingMap of crdt.proto. It sorts the entries by
// the bytes of their keys: O(n log n).
func (m *RegisterMap[K, V]) Append(b []byte, keys Codec[K], values Codec[V]) []byte {
	if m != nil && m.merging != nil {
		b = appendUint(b, 1, mergingVersion)
	} else {
		b = appendVersion(b)
	}

	for _, e := range m.entryMap().sorted(keys) {
		b = appendNested(b, 2, func(b []byte) []byte {
			return e.value.append(appendBytes(b, 1, e.bytes), m.merging, values)
		})
	}

	return b
}

// EncodedSize returns how many bytes Append appends. It runs the encoder: O(n log n).
func (m *RegisterMap[K, V]) EncodedSize(keys Codec[K], values Codec[V]) int {
	return len(m.Append(nil, keys, values))
}

// estimateEntries estimates the number of entries in a large encoded map by counting its fields. The bytes are not validated yet,
// so the result is capped in proportion to their length.
func estimateEntries(b []byte) (n int) {
	const entryBytes = 32
	limit := len(b) / entryBytes
	for ; limit >= manyKeys && n < limit; n++ {
		_, _, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		b = b[size:]
	}

	return n
}

// DecodeRegisterMap decodes a map from all of b. Invalid input returns a *DecodeError.
func DecodeRegisterMap[K comparable, V any](b []byte, keys Codec[K], values Codec[V]) (*RegisterMap[K, V], error) {
	m := NewRegisterMap(keys, values)
	m.entries.preallocate(estimateEntries(b))
	r := reader{message: "RegisterMap", b: b}
	r.version()

	var last []byte
	for r.repeated(2) {
		in := reader{message: "RegisterMap.Entry", b: r.bytes()}
		k, raw := readKey(&in, last, keys)
		last = raw

		var e mapEntry[V]
		for in.next() {
			switch in.num {
			case 2:
				e.stamp.timestamp = unzigzag(in.uint())
			case 3:
				e.stamp.actor = Actor(in.uint())
			case 4:
				e.live = true
				e.value = readWithRaw(&in, values)
			}
		}

		r.inner(&in)
		if r.err != nil {
			break
		}

		if _, ok := m.entries.get(k); ok {
			r.fail("a key comes twice")
		}

		m.entries.meterEntry(b, k)
		m.put(k, e)
	}

	return finished(&r, m)
}
