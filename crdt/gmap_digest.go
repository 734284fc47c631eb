package crdt

import (
	"cmp"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has the digest of a GMap. With few keys, it lists the hash of each key with the digest of its value, and each value
// computes the answer to its own digest. With many keys it has buckets (digest_buckets.go), and values that may differ are sent in full.

// keyState represents one entry of a GMap in its digest.
type keyState struct {
	entryHash
	digest func(fine bool) []byte // the value's own Digest, or its FineDigest if fine is set
}

// keyStates is an iterator that calls a function with every entry.
type keyStates func(func(keyState))

func (each keyStates) hashes() entryHashes {
	return func(f func(entryHash)) { each(func(s keyState) { f(s.entryHash) }) }
}

// keyDigest is the digest of a GMap, message KeyDigest of crdt.proto. With few entries, it lists the digest of each value by the
// hash of its key. With more entries, it has buckets.
type keyDigest struct {
	buckets
	listed map[uint64][]byte
}

// digest returns the digest of n entries.
func (each keyStates) digest(n int) []byte {
	if n > maxListedEntries {
		return each.hashes().append(appendVersion(nil), 3, n, false)
	}
	return each.list(n, false)
}

// A fine digest lists more than maxListedEntries keys if that takes few bytes. Then large values are not sent in full.
const (
	listedBytesPerElement = 2
	maxListedBytes        = 4 << 20
	minListedKeyBytes     = 15
)

// fineDigest returns the fine digest of n entries, whose values have size elements in total.
func (each keyStates) fineDigest(n, size int) []byte {
	limit := min(listedBytesPerElement*size, maxListedBytes)
	if n <= maxListedEntries || n*minListedKeyBytes <= limit {
		if b := each.list(n, true); n <= maxListedEntries || len(b) <= limit {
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
			return appendBytes(b, 2, s.digest(fine))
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

// eachMissing calls f with each entry that the digest's sender may lack. f also gets the digest that the sender lists for
// that key's value, or nil if it lists none.
func (d *keyDigest) eachMissing(states keyStates, f func(s keyState, theirs []byte)) {
	if d.sums == nil {
		states(func(s keyState) { f(s, d.listed[s.key]) })
		return
	}

	differs := d.diff(states.hashes())
	states(func(s keyState) {
		if differs(s.entryHash) {
			f(s, nil)
		}
	})
}
