package crdt

import (
	"encoding/binary"
	"slices"
	"sync"
)

// hashTree is a Merkle tree of a sequence: blocks of ids, buckets of blocks, and the root. It is part of digests, and must not
// change between releases.
//
// Only the hash shows that a writer has used an id twice. With a sum over ids, that writer could choose two versions that cancel
// out, whatever others add. Here only the root is cut to 64 bits, so a collision ends with the next edit.
type hashTree struct {
	block   uint64          // how many ids one has
	mu      sync.Mutex      // among readers
	stale   spans[struct{}] // blocks
	buckets spans[hashBucket]
	root    uint64
}

type hashBucket struct {
	blocks spans[[32]byte] // those in which a run begins or has ended, or that have elements
	sum    [32]byte
	fresh  bool
}

const hashBuckets = 128

func (h *hashTree) touch(writer Actor, counter uint64) {
	if first := (Dot{writer, counter - counter%h.block}); h.stale.at(first) == nil {
		h.stale.insert(runOf(first, int(h.block)), struct{}{})
	}
}

func (h *hashTree) touchEnds(r Run) {
	h.touch(r.Actor, r.From)
	h.touch(r.Actor, r.To+1)
}

func (h *hashTree) touchAll(r Run) {
	for c := r.From - r.From%h.block; c <= r.To; c += h.block {
		h.touch(r.Actor, c)
	}
}

// outdate notes the blocks that change when s takes a novelty.
func (s *sequence[E]) outdate(h *hashTree, novelty *sequence[E]) {
	for p := range novelty.places.all {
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

// hash reads the blocks that have changed since the last call. Several readers may ask at once.
func (s *sequence[E]) hash() uint64 {
	if s.isEmpty() {
		return 0
	}
	if s.hashes.Load() == nil {
		var kind E
		h := &hashTree{block: kind.hashBlock()}
		s.outdate(h, s)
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

func (h *hashTree) refresh(appendBlock func([]byte, Run) []byte) {
	var b []byte
	for block := range h.stale.all {
		number := Dot{Counter: block.head().hash() % hashBuckets}
		if h.buckets.at(number) == nil {
			h.buckets.insert(number.run(), hashBucket{})
		}
		bucket := &h.buckets.at(number).v
		if bucket.fresh = false; bucket.blocks.meeting(block.Run) != nil {
			bucket.blocks.remove(block.head())
		}
		if b = appendBlock(b[:0], block.Run); len(b) > 0 {
			bucket.blocks.insert(block.Run, sum256(block.head().appendFixed(b)))
		} else if bucket.blocks.n == 0 {
			h.buckets.remove(number)
		}
	}
	sums := make([]byte, 0, 32*hashBuckets)
	for in := range h.buckets.all {
		if bucket := &in.v; !bucket.fresh {
			b = slices.Grow(b[:0], 32*bucket.blocks.n)
			for block := range bucket.blocks.all {
				b = append(b, block.v[:]...)
			}
			bucket.sum, bucket.fresh = sum256(b), true
		}
		sums = append(sums, in.v.sum[:]...)
	}
	h.stale, h.root = spans[struct{}]{}, shortHash(sums)
}

func (d Dot) appendFixed(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(d.Actor)), d.Counter)
}

// appendBlock describes a block by records, which begin with a letter and the place in the block. A run that only passes through
// has none, because it may pass through billions of blocks.
func (s *sequence[E]) appendBlock(b []byte, block Run) []byte {
	record := func(letter byte, counter uint64) bool {
		inside := counter-block.From < block.length()
		if inside {
			b = append(b, letter, byte(counter-block.From))
		}
		return inside
	}
	wider := Run{block.Actor, max(block.From, 1) - 1, block.To}
	s.places.inside(wider, func(_ Run, p *span[anchor]) {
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
