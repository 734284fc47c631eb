package crdt

import (
	"cmp"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has Hash, Digest and Since of a RegisterMap. Up to maxListedEntries, the digest lists each entry's stamp (timestamp and
// replica id) and the hashes of its key and value. So Since can leave out the writes that would lose. With more entries, the digest
// has buckets (digest_buckets.go).

// entryID identifies the key and the write of an entry. The hash of its value also covers the stamp.
type entryID struct {
	entryHash
	stamp stamp
	// hasUpdates reports whether the entry has field updates (see NewMergingMap), which may refer to a later write of the whole
	// value than the entry's. Digests omit this field.
	hasUpdates bool
}

func (m *RegisterMap[K, V]) id(k withRaw[K], e *mapEntry[V], buf []byte) (entryID, []byte) {
	buf = k.append(buf[:0], m.keys)
	id := entryID{entryHash{key: xxh3.Hash(buf)}, e.stamp, e.history.hasUpdates()}
	buf = e.append(buf[:0], m.merging, m.values)
	id.value = xxh3.Hash(buf)
	return id, buf
}

// ids calls f with every entry. It encodes all keys and values.
func (m *RegisterMap[K, V]) ids(f func(withRaw[K], entryID)) {
	if m.IsEmpty() {
		return
	}

	mustHaveCodec(m.keys)
	mustHaveCodec(m.values)
	var buf []byte
	for k, e := range m.entries.all {
		var id entryID
		id, buf = m.id(k, &e, buf)
		f(k, id)
	}
}

func (m *RegisterMap[K, V]) hashes() entryHashes {
	return func(f func(entryHash)) { m.ids(func(_ withRaw[K], id entryID) { f(id.entryHash) }) }
}

// Hash implements Lattice. It encodes all entries: O(n).
func (m *RegisterMap[K, V]) Hash() uint64 { return m.hashes().sum() }

// Digest implements Lattice. It encodes all entries: O(n). With up to 256 entries, it has about 30 bytes for each, and with more
// it has about half a byte for each.
func (m *RegisterMap[K, V]) Digest() []byte { return m.digest(false) }

// digest implements Digest, or FineDigest if fine is set.
func (m *RegisterMap[K, V]) digest(fine bool) []byte {
	b := appendVersion(nil)
	if m.Size() > maxListedEntries {
		return m.hashes().append(b, 3, m.Size(), fine)
	}

	ids := make([]entryID, 0, m.Size())
	m.ids(func(_ withRaw[K], id entryID) { ids = append(ids, id) })
	order.By(ids, func(a, b entryID) int { return cmp.Compare(a.key, b.key) })

	for _, id := range ids {
		b = appendNested(b, 2, func(b []byte) []byte {
			b = appendFixed64(b, 1, id.key)
			b = id.stamp.append(b)
			return appendFixed64(b, 4, id.value)
		})
	}

	return b
}

func appendFixed64(b []byte, num protowire.Number, v uint64) []byte {
	b = protowire.AppendTag(b, num, protowire.Fixed64Type)
	return protowire.AppendFixed64(b, v)
}

// Since implements Lattice. If the digest lists entries, the returned delta is minimal, with two exceptions. If two different
// values have the same stamp, the local value is sent, even if the other one is larger. An entry with updates is also sent if it
// differs. If the digest has buckets, the answer is all entries of the buckets that differ. See also [FineDigest].
func (m *RegisterMap[K, V]) Since(digest []byte) (*RegisterMap[K, V], error) {
	d, err := decodeMapDigest(digest)
	if err != nil || m.IsEmpty() {
		return nil, err
	}

	remoteHas := d.covers
	if d.sums != nil {
		differs := d.diff(m.hashes())
		remoteHas = func(id entryID) bool { return !differs(id.entryHash) }
	}

	var delta *RegisterMap[K, V]
	m.ids(func(k withRaw[K], id entryID) {
		if remoteHas(id) {
			return
		}

		if delta == nil {
			delta = m.emptyLike()
		}

		e, _ := m.entries.get(k)
		delta.put(k, e)
	})

	return delta, nil
}

// mapDigest is a decoded digest. It has either the listed entries, by the hash of their keys, or buckets.
type mapDigest struct {
	buckets
	listed map[uint64]entryID
}

// covers reports whether the digest's sender has the write id, or a later write of the same key.
func (d *mapDigest) covers(id entryID) bool {
	remote, ok := d.listed[id.key]
	if !ok {
		return false
	}

	c := id.stamp.compare(remote.stamp)
	return c < 0 && !id.hasUpdates || c == 0 && id.value == remote.value
}

func decodeMapDigest(b []byte) (*mapDigest, error) {
	d := &mapDigest{}
	r := reader{message: "RegisterMapDigest", b: b}
	r.version()

	for r.next(2) {
		switch r.num {
		case 2:
			in := reader{message: "RegisterMapDigest.Entry", b: r.bytes()}
			id := in.entryID()
			if d.listed == nil {
				d.listed = make(map[uint64]entryID)
			}

			d.listed[id.key] = id
			r.inner(&in)
		case 3:
			d.readLog2(&r)
		case 4:
			d.readSums(&r)
		case 5:
			d.table = r.bloom()
		}
	}

	return d, d.finish(&r, d.listed != nil)
}

func (r *reader) entryID() (id entryID) {
	for r.next() {
		switch r.num {
		case 1:
			id.key = r.fixed64()
		case 2:
			id.stamp.timestamp = unzigzag(r.uint())
		case 3:
			id.stamp.actor = Actor(r.uint())
		case 4:
			id.value = r.fixed64()
		}
	}

	return id
}
