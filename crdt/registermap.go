package crdt

import (
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

type mapEntry[V any] struct {
	stamp stamp
	live  bool // false: a tombstone
	value kept[V]
	// history is nil in a plain map; see mergingmap.go.
	history *recordHistory
}

// shows says whether a reader gets the entry's value.
func (e *mapEntry[V]) shows() bool { return e.live && !e.value.as.hides() }

// RegisterMap is a map of last-writer-wins registers. See Register for the order of writes and for timestamps.
//
// Removing a key writes a tombstone, which stays and takes memory for its key. A later Set wins over the tombstone.
// An earlier Set that arrives late does not bring the key back. If the stamps are equal, a value wins over a
// tombstone.
//
// The values of a map from [NewMergingMap] also merge by field.
//
// A map that compares or hashes needs the codecs that NewRegisterMap was given. A zero RegisterMap takes the codecs
// of what is joined into it, and nil can be read as empty. Keys and values are not copied and must not be changed.
// Writing a key that is not equal to itself, such as NaN, causes a panic. A RegisterMap is not safe for concurrent
// use while it is changed.
//
// Its keys are the LWW-element-set of "A comprehensive study of Convergent and Commutative Replicated Data Types"
// (Shapiro, Preguiça, Baquero, Zawirski, 2011), section 3.3.3.
type RegisterMap[K comparable, V any] struct {
	keys    Codec[K]
	values  Codec[V]
	entries keyMap[K, mapEntry[V]]
	live    int       // entries of plain keys that show
	merging merger[V] // nil in a plain map; see NewMergingMap
}

// NewRegisterMap returns an empty map.
func NewRegisterMap[K comparable, V any](keys Codec[K], values Codec[V]) *RegisterMap[K, V] {
	return &RegisterMap[K, V]{keys: keys, values: values}
}

// Get returns the value of k and whether there is one.
func (m *RegisterMap[K, V]) Get(k K) (v V, ok bool) {
	e := m.winner(k)
	return e.value.v, e.shows()
}

// winner returns the entry that decides what k shows.
func (m *RegisterMap[K, V]) winner(k K) mapEntry[V] {
	all := m.list()
	e := all.plain[k]
	if all.foreign != nil { // k may have variants: the latest write among those that are not removed wins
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
	for _, e := range m.list().variants(k) {
		if at := e.history.latest(e.stamp.at); !ok || at > ts {
			ts = at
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
	for _, e := range m.list().all {
		if at := e.history.latest(e.stamp.at); first || at > latest {
			latest = at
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

	n := m.live
	for k := range m.entries.varied {
		_, shown := m.Get(k)
		e := m.entries.plain[k]
		n += boolInt(shown) - boolInt(e.shows())
	}

	return n
}

// Size returns the number of entries, tombstones included.
func (m *RegisterMap[K, V]) Size() int { return m.list().size() }

// IsEmpty implements Lattice. It says whether no key was ever written.
func (m *RegisterMap[K, V]) IsEmpty() bool { return m.Size() == 0 }

// All yields the keys that have a value, with the value, sorted by the bytes of the keys. Without codecs, the map
// yields them in no order. Do not change the map meanwhile. O(n log n).
func (m *RegisterMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		show := func(k kept[K]) bool {
			v, ok := m.Get(k.v)
			return !ok || !m.entries.leads(k) || yield(k.v, v)
		}

		if m.like().keys.Append == nil {
			for k := range m.list().all {
				if !show(k) {
					return
				}
			}

			return
		}

		for _, e := range m.entries.sorted(m.keys) {
			if !show(e.key) {
				return
			}
		}
	}
}

func (m *RegisterMap[K, V]) list() (none keyMap[K, mapEntry[V]]) {
	if m == nil {
		return none
	}
	return m.entries
}

// like returns an empty map with m's codecs.
func (m *RegisterMap[K, V]) like() *RegisterMap[K, V] {
	if m == nil {
		return &RegisterMap[K, V]{}
	}
	return &RegisterMap[K, V]{keys: m.keys, values: m.values, merging: m.merging}
}

// only returns a map with m's codecs and one entry.
func (m *RegisterMap[K, V]) only(k kept[K], e mapEntry[V]) *RegisterMap[K, V] {
	one := m.like()
	one.put(k, e)
	return one
}

// newEntry returns the entry of a Set. prepared is its timestamp before the ledger has changed that.
func (m *RegisterMap[K, V]) newEntry(s stamp, prepared int64, v V) mapEntry[V] {
	e := mapEntry[V]{stamp: s, live: true, value: plain(v)}
	if m.merging != nil {
		e.history = &recordHistory{hash: hashOfSet(prepared, m.values.Append(nil, v))}
	}
	return e
}

func (m *RegisterMap[K, V]) put(k kept[K], e mapEntry[V]) {
	if k.as == nil {
		old := m.entries.plain[k.v]
		m.live += boolInt(e.shows()) - boolInt(old.shows())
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
	return m.write(nil, plain(k), m.newEntry(stamp{ts, actor}, ts, v))
}

// Remove writes a tombstone for k, even if k is not in the map, and returns the delta. If the map holds a later write
// of k, that write stays, and the delta is nil.
func (m *RegisterMap[K, V]) Remove(ts int64, actor Actor, k K) *RegisterMap[K, V] {
	tombstone := mapEntry[V]{stamp: stamp{ts, actor}}
	delta := m.write(nil, plain(k), tombstone)
	for variant, e := range m.entries.variants(k) {
		if e.live {
			delta = m.write(delta, variant, tombstone)
		}
	}

	return delta
}

// write joins an entry into that of its key, and adds what is new to a delta, which may be nil.
func (m *RegisterMap[K, V]) write(delta *RegisterMap[K, V], k kept[K], e mapEntry[V]) *RegisterMap[K, V] {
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
		delta = m.like()
	}

	delta.put(k, e)
	return delta
}

// Join implements Lattice. The novelty has the entries that won. O(entries of delta).
func (m *RegisterMap[K, V]) Join(delta *RegisterMap[K, V]) *RegisterMap[K, V] {
	if delta == nil || m == delta {
		return nil
	}

	m.keys, m.values = either(m.keys, delta.keys), either(m.values, delta.values)
	if m.merging == nil {
		m.merging = delta.merging
	}

	var novelty *RegisterMap[K, V]
	if n := len(delta.entries.plain); n >= manyKeys && m.IsEmpty() { // All entries will win.
		novelty = m.like()
		m.entries.expect(n)
		novelty.entries.expect(n)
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

	for k, e := range m.list().all {
		other, ok := o.entries.get(k)
		if !ok {
			return false
		}
		if _, _, changes := joinEntries(o.merging, either(m.values, o.values), &other, &e); changes {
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
	c := m.like()
	if m.Size() > 0 {
		c.live, c.entries = m.live, m.entries.clone()
	}
	return c
}

// Parts implements Lattice: each entry by itself. In a merging map, so is each update whose Set the map lacks.
func (m *RegisterMap[K, V]) Parts() []*RegisterMap[K, V] {
	var parts []*RegisterMap[K, V]
	if m == nil {
		return nil
	}

	for _, k := range byBucket(m.entries, m.keys) {
		e, _ := m.entries.get(k)
		if m.merging == nil || !e.history.updated() {
			parts = append(parts, m.only(k, e))
			continue
		}

		for _, part := range m.merging.parts(m.values, e) {
			parts = append(parts, m.only(k, part))
		}
	}

	return parts
}

// Encoded returns a part of the map, with keys and values as the bytes that their writers made. The part has the keys that
// this build cannot tell from the given encodings, or all keys if none is given. It includes their tombstones.
func (m *RegisterMap[K, V]) Encoded(keys Codec[K], values Codec[V], like ...string) *RegisterMap[string, string] {
	out := NewRegisterMap(StringCodec[string](), StringCodec[string]())
	if m != nil && m.merging != nil {
		out.merging = m.merging.encoded()
	}

	for k, e := range m.list().alike(keys, like) {
		encoded := mapEntry[string]{stamp: e.stamp, live: e.live, history: e.history}
		if e.live {
			encoded.value.v = string(e.value.append(nil, values))
		}
		out.put(plain(string(k.append(nil, keys))), encoded)
	}

	return out
}

// String prints up to 16 entries and how many there are.
func (m *RegisterMap[K, V]) String() string {
	return fmt.Sprintf("RegisterMap(%d, %d removed)%s", m.Len(), m.Size()-m.Len(), printed(printedPairs(m.All())))
}

func (e *mapEntry[V]) append(b []byte, merging merger[V], values Codec[V]) []byte {
	if merging != nil && e.history != nil {
		return merging.append(b, values, *e)
	}

	b = e.stamp.append(b)
	if e.live {
		b = e.value.field(b, 4, values)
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

	for _, e := range m.list().sorted(keys) {
		b = appendNested(b, 2, func(b []byte) []byte {
			return e.value.append(appendBytes(b, 1, e.bytes), m.merging, values)
		})
	}

	return b
}

// EncodedSize returns how many bytes Append appends. It encodes: O(n log n).
func (m *RegisterMap[K, V]) EncodedSize(keys Codec[K], values Codec[V]) int {
	return len(m.Append(nil, keys, values))
}

// likelyEntries counts the fields of a large encoded map. The bytes are not checked yet, so the result stays in proportion to them.
func likelyEntries(b []byte) (n int) {
	const entryBytes = 32
	most := len(b) / entryBytes
	for ; most >= manyKeys && n < most; n++ {
		_, _, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		b = b[size:]
	}

	return n
}

// DecodeRegisterMap reads a map that fills b. Other bytes give a *DecodeError.
func DecodeRegisterMap[K comparable, V any](b []byte, keys Codec[K], values Codec[V]) (*RegisterMap[K, V], error) {
	m := NewRegisterMap(keys, values)
	m.entries.expect(likelyEntries(b))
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
				e.stamp.at = unzigzag(in.uint())
			case 3:
				e.stamp.actor = Actor(in.uint())
			case 4:
				e.live = true
				e.value = readKept(&in, values)
			}
		}

		r.inner(&in)
		if r.err != nil {
			break
		}

		if _, ok := m.entries.get(k); ok {
			r.fail("a key comes twice")
		}

		m.entries.count(b, k)
		m.put(k, e)
	}

	return finished(&r, m)
}
