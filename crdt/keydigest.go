package crdt

import (
	"cmp"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has the digest of a GMap. With few keys, it lists the hash of each key with the digest of its value, and each
// value answers its own digest. With many keys it has buckets (buckets.go), and values that may differ are sent whole.

// keyState is one entry of a grow-only map as its digest tells it.
type keyState struct {
	entryHash
	state func(fine bool) []byte // the value's own digest
}

// keyStates calls a function with every entry.
type keyStates func(func(keyState))

func (each keyStates) hashes() entryHashes {
	return func(f func(entryHash)) { each(func(s keyState) { f(s.entryHash) }) }
}

// keyDigest is the digest of a grow-only map, message KeyDigest of crdt.proto: while entries are few each
// one's key by its hash and its state, beyond that buckets.
type keyDigest struct {
	buckets
	listed map[uint64][]byte
}

// digest returns the digest of n entries.
func (each keyStates) digest(n int) []byte {
	if n > listedEntries {
		return each.hashes().append(appendVersion(nil), 3, n, false)
	}
	return each.list(n, false)
}

// A fine digest lists more than listedEntries keys if that takes few bytes. Then large values are not sent whole.
const (
	listedBytesPerElement = 2
	maxListedBytes        = 4 << 20
	minListedKeyBytes     = 15
)

// fineDigest returns the fine digest of n entries, whose values have size elements in all.
func (each keyStates) fineDigest(n, size int) []byte {
	limit := min(listedBytesPerElement*size, maxListedBytes)
	if n <= listedEntries || n*minListedKeyBytes <= limit {
		if b := each.list(n, true); n <= listedEntries || len(b) <= limit {
			return b
		}
	}

	return each.hashes().append(appendVersion(nil), 3, n, true)
}

// list returns a digest that lists all n entries.
func (each keyStates) list(n int, fine bool) []byte {
	b := appendVersion(nil)
	states := make([]keyState, 0, n)
	each(func(s keyState) { states = append(states, s) })
	order.By(states, func(a, b keyState) int {
		return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.value, b.value))
	})

	for _, s := range states {
		b = appendNested(b, 2, func(b []byte) []byte {
			b = appendFixed64(b, 1, s.key)
			return appendBytes(b, 2, s.state(fine))
		})
	}

	return b
}

func decodeKeyDigest(b []byte) (*keyDigest, error) {
	d := &keyDigest{}
	r := reader{message: "KeyDigest", b: b}
	r.version()

	for r.next(2) {
		switch r.num {
		case 2:
			in := reader{message: "KeyDigest.Entry", b: r.bytes()}
			in.required(1, "the key")
			key := in.fixed64()
			in.required(2, "the state")
			state := in.bytes()
			r.inner(&in)

			if r.err != nil {
				break
			}

			if d.listed == nil {
				d.listed = make(map[uint64][]byte)
			}

			d.listed[key] = state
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

// lacking calls f with the entries that the digest's owner may lack, and with the state that it lists for
// the key, nil when it lists none.
func (d *keyDigest) lacking(each keyStates, f func(s keyState, theirs []byte)) {
	if d.sums == nil {
		each(func(s keyState) { f(s, d.listed[s.key]) })
		return
	}

	differs := d.differ(each.hashes())
	each(func(s keyState) {
		if differs(s.entryHash) {
			f(s, nil)
		}
	})
}
