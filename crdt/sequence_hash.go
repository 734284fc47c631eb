package crdt

import (
	"encoding/binary"
	"slices"
	"sync"
)

// This file computes the Hash of a sequence so that, after an edit, only the changed part is read again. A writer's ids are
// divided into blocks of consecutive counters. A block's SHA-256 covers its placements (the parent of each id; see sequence.go),
// deletions and elements (appendBlock). Blocks are spread over 128 buckets by a hash of their first id, and the root is the hash of
// the buckets' hashes.
//
// sequence.apply only marks blocks as stale (markStale). The next call of hash recomputes those blocks, their buckets and the
// root.

// hashTree is a Merkle tree of a sequence: blocks of ids, buckets of blocks, and the root. The root is part of digests, so
// the way it is computed must not change between releases.
//
// Only the hash shows that a writer has used an id twice, with different contents at different replicas. If the hash were a sum
// over ids, that writer could choose two versions with the same sum, and they would collide regardless of what others add. Here
// only the root is truncated to 64 bits, so two colliding states get different hashes again with the next edit.
type hashTree struct {
	blockSize uint64            // the number of ids per block
	mu        sync.Mutex        // guards the following fields against concurrent readers; a change to the sequence excludes readers anyway
	stale     spans[struct{}]   // the blocks that have changed since root was computed
	buckets   spans[hashBucket] // by number, as the counter of a Dot without an actor
	root      uint64
}

type hashBucket struct {
	blocks     spans[[32]byte] // the hashes of the blocks for which appendBlock has records
	sum        [32]byte
	isUpToDate bool // false if blocks has changed since sum was computed
}

const hashBuckets = 128

// touch marks the block of an id as stale.
func (h *hashTree) touch(writer Actor, counter uint64) {
	if first := (Dot{writer, counter - counter%h.blockSize}); h.stale.at(first) == nil {
		h.stale.insert(runOf(first, int(h.blockSize)), struct{}{})
	}
}

// touchEnds marks the two blocks that record where a run begins and where it has ended.
func (h *hashTree) touchEnds(r Run) {
	h.touch(r.Actor, r.From)
	h.touch(r.Actor, r.To+1)
}

func (h *hashTree) touchAll(r Run) {
	for c := r.From - r.From%h.blockSize; c <= r.To; c += h.blockSize {
		h.touch(r.Actor, c)
	}
}

// markStale marks the blocks that change when s joins a novelty, a delta that is entirely new to s.
func (s *sequence[E]) markStale(h *hashTree, novelty *sequence[E]) {
	for p := range novelty.placements.all {
		h.touchEnds(p.Run)
	}

	for chunk := range novelty.live.all {
		h.touchAll(chunk.Run)
	}

	for d := range novelty.dead.all {
		h.touchEnds(d.Run)
		s.live.inside(d.Run, func(r Run, _ *span[[]E]) { h.touchAll(r) })
	}
}

// hash returns the root hash, and rehashes only the blocks that have changed since the last call. Several readers may call it at
// once.
func (s *sequence[E]) hash() uint64 {
	if s.isEmpty() {
		return 0
	}

	if s.hashes.Load() == nil {
		var zeroElement E
		h := &hashTree{blockSize: zeroElement.hashBlockSize()}
		s.markStale(h, s)
		s.hashes.CompareAndSwap(nil, h)
	}

	h := s.hashes.Load()
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.stale.n > 0 {
		h.refresh(s.appendBlock)
	}

	return h.root
}

// refresh hashes the stale blocks again, then their buckets, then the root. Blocks and buckets without records are left out,
// so equal states have equal roots.
func (h *hashTree) refresh(appendBlock func([]byte, Run) []byte) {
	var b []byte
	for block := range h.stale.all {
		number := Dot{Counter: block.head().hash() % hashBuckets}
		if h.buckets.at(number) == nil {
			h.buckets.insert(number.run(), hashBucket{})
		}

		bucket := &h.buckets.at(number).v
		bucket.isUpToDate = false
		if bucket.blocks.firstOverlap(block.Run) != nil {
			bucket.blocks.remove(block.head())
		}

		b = appendBlock(b[:0], block.Run)
		if len(b) > 0 {
			bucket.blocks.insert(block.Run, sum256(block.head().appendFixed(b)))
		} else if bucket.blocks.n == 0 {
			h.buckets.remove(number)
		}
	}

	sums := make([]byte, 0, 32*hashBuckets)
	for in := range h.buckets.all {
		if bucket := &in.v; !bucket.isUpToDate {
			b = slices.Grow(b[:0], 32*bucket.blocks.n)
			for block := range bucket.blocks.all {
				b = append(b, block.v[:]...)
			}

			bucket.sum = sum256(b)
			bucket.isUpToDate = true
		}

		sums = append(sums, in.v.sum[:]...)
	}

	h.stale, h.root = spans[struct{}]{}, shortHash(sums)
}

func (d Dot) appendFixed(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(d.Actor)), d.Counter)
}

// appendBlock appends the records that describe a block. Each begins with a letter and an offset in the block. P is the
// start of a run of placements, with its anchor, and p is the first id after the run. D and d are the same for deleted ids. E is
// an element. A run that only passes through the block has no record, because it may pass through billions of blocks.
func (s *sequence[E]) appendBlock(b []byte, block Run) []byte {
	record := func(letter byte, counter uint64) bool {
		inside := counter-block.From < block.length()
		if inside {
			b = append(b, letter, byte(counter-block.From))
		}
		return inside
	}

	wider := Run{block.Actor, max(block.From, 1) - 1, block.To} // also finds a run that ends just before the block
	s.placements.inside(wider, func(_ Run, p *span[anchor]) {
		if record('P', p.From) {
			b = append(p.v.parent.appendFixed(b), byte(boolInt(p.v.left)))
		}
		record('p', p.To+1)
	})

	s.dead.inside(wider, func(_ Run, d *span[struct{}]) {
		record('D', d.From)
		record('d', d.To+1)
	})

	s.live.inside(block, func(part Run, chunk *span[[]E]) {
		for i, e := range elementsOf(chunk, part) {
			b = e.appendHashed(append(b, 'E', byte(part.From-block.From)+byte(i)))
		}
	})

	return b
}
