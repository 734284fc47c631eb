package crdt

import (
	"cmp"
	"encoding/binary"
	"math/bits"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has the digest code that the types without dots share: RegisterMap, GMap, and the types of set_twophase_state.go. With up to
// maxListedEntries entries, a digest lists its entries, and the returned delta is minimal. Beyond that, entries are grouped into
// buckets by the hash of their key, about 16 per bucket, and the digest has the sum of each bucket's hashes. Since then answers
// with all entries of each bucket whose sum differs. A fine digest has fewer buckets, and an invertible Bloom lookup table
// (digest_bloom.go) that identifies exactly which entries differ, if there are few of them.

const (
	maxListedEntries  = 256
	bucketEntries     = 16
	fineBucketEntries = 64
	maxBucketsLog2    = 20
)

// entryHash represents one entry in a digest: the hashes of its key and of its value.
type entryHash struct{ key, value uint64 }

// hash combines the key's and the value's hash. The hash of a state is the sum of the hashes of its entries.
func (h entryHash) hash() uint64 {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], h.key)
	binary.LittleEndian.PutUint64(b[8:], h.value)
	return xxh3.Hash(b[:])
}

// entryHashes is an iterator that calls a function with every entry.
type entryHashes func(func(entryHash))

func (each entryHashes) sum() (sum uint64) {
	each(func(h entryHash) { sum += h.hash() })
	return sum
}

// buckets holds the bucket sums of a digest. sums is nil if the digest lists its entries instead.
type buckets struct {
	log2  uint64
	sums  []uint64
	table bloom // only in a fine digest
}

// add adds all entries to the sums and to the table, with a sign of 1 or minusOne.
func (d *buckets) add(entries entryHashes, sign uint64) {
	entries(func(h entryHash) {
		hash := h.hash()
		d.sums[d.indexOf(h.key)] += sign * hash
		if d.table != nil {
			d.table.add(hash, sign)
		}
	})
}

func (d *buckets) indexOf(key uint64) uint64 { return key >> (64 - d.log2) } // a shift by 64 gives 0

// append appends the buckets for n entries, where n exceeds maxListedEntries, as fields num and num+1. A fine digest also has its
// table as field num+2.
func (each entryHashes) append(b []byte, num protowire.Number, n int, fine bool) []byte {
	d := buckets{}
	count := n / bucketEntries
	if fine {
		d.table = newBloom(n)
		count = n / fineBucketEntries
	}

	d.log2 = min(uint64(bits.Len(uint(count))), maxBucketsLog2)
	d.sums = make([]uint64, 1<<d.log2)
	d.add(each, 1)

	return d.table.append(appendWords(appendUint(b, num, d.log2), num+1, d.sums), num+2)
}

func appendWords(b []byte, num protowire.Number, words []uint64) []byte {
	return appendNested(b, num, func(b []byte) []byte {
		for _, w := range words {
			b = binary.LittleEndian.AppendUint64(b, w)
		}
		return b
	})
}

// words reads a field of 64-bit words, at least one.
func (r *reader) words() []uint64 {
	raw := r.bytes()
	if r.err == nil && (len(raw) == 0 || len(raw)%8 != 0) {
		r.fail("field %d has %d bytes, want some of 8 each", r.num, len(raw))
	}

	if r.err != nil {
		return nil
	}

	out := make([]uint64, 0, len(raw)/8)
	for ; len(raw) > 0; raw = raw[8:] {
		out = append(out, binary.LittleEndian.Uint64(raw))
	}

	return out
}

// readLog2 reads the base-2 logarithm of the number of buckets.
func (d *buckets) readLog2(r *reader) {
	d.log2 = r.uint()
	if r.err == nil && d.log2 > maxBucketsLog2 {
		r.fail("2^%d buckets", d.log2)
	}
}

func (d *buckets) readSums(r *reader) {
	d.sums = r.words()
	if r.err == nil && (d.log2 == 0 || len(d.sums) != 1<<d.log2) {
		r.fail("%d words for 2^%d buckets", len(d.sums), d.log2)
	}
}

// finish checks what was read; listed reports whether the digest lists entries.
func (d *buckets) finish(r *reader, listed bool) error {
	if r.err == nil && (d.log2 != 0 || d.table != nil) && d.sums == nil {
		r.fail("the buckets are missing")
	}
	if r.err == nil && d.log2 != 0 && listed {
		r.fail("buckets beside listed entries")
	}

	return r.finish()
}

// diff returns a predicate that selects those of localEntries which the digest's sender may lack. The digest must have sums. diff
// subtracts localEntries from d, so call it only once.
func (d *buckets) diff(localEntries entryHashes) func(entryHash) bool {
	d.add(localEntries, minusOne)
	if d.table != nil {
		if onlyLocal, ok := d.table.peel(); ok {
			return func(h entryHash) bool { return onlyLocal[h.hash()] }
		}
	}

	return func(h entryHash) bool { return d.sums[d.indexOf(h.key)] != 0 }
}

// keysByBucket returns the keys of a map in bucket order. Pieces, which divides a large answer into smaller deltas, uses this
// order, so that a replica that has joined the first chunks has complete buckets, which are not sent to it again.
func keysByBucket[K comparable, V any](m keyMap[K, V], codec Codec[K]) []withRaw[K] {
	keys := make([]withRaw[K], 0, m.size())
	hashes := make([]entryHash, 0, m.size())
	var buf []byte
	for k := range m.all {
		if codec.Append != nil {
			buf = k.append(buf[:0], codec)
		}
		hashes = append(hashes, entryHash{key: xxh3.Hash(buf), value: uint64(len(keys))})
		keys = append(keys, k)
	}

	order.By(hashes, entryHash.compare)
	sorted := make([]withRaw[K], len(keys))
	for i, h := range hashes {
		sorted[i] = keys[h.value]
	}

	return sorted
}

func (h entryHash) compare(other entryHash) int { return cmp.Compare(h.key, other.key) }
