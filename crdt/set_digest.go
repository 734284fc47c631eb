package crdt

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"
)

// This file has Digest and Since of a Set, which RWSet, Graph and ORMap use too. The context alone is not enough for a
// digest: a remove mints no dot, so two replicas may have seen the same dots and hold different ones live. So the digest
// also describes each block of 256 counters of an actor that has live dots. It lists those dots as up to three runs, or else
// has a hash of them. Since answers with the dots that the other context lacks, and with the dead dots of each block that
// differs.

const maxExactRuns = 3 // the maximum number of runs in a block that take no more space than its hash

// liveBlock describes one block, 256 consecutive counters of one actor, in a digest. prefix is a counter without its last 8 bits,
// which are the position in the block.
type liveBlock struct {
	actor  Actor
	prefix uint64
	state  []byte // up to maxExactRuns pairs (first, last) of live positions, else an 8-byte hash
}

// Digest implements Lattice. It has the runs of the context, and at most about 12 bytes for each 256 dots of a
// replica of which some are live. It costs O(live dots / 256).
func (s *Set[E]) Digest() []byte {
	b := appendVersion(nil)
	if s.IsEmpty() {
		return b
	}

	b = appendNested(b, 2, s.ctx.Append)
	blocks := s.live.bitmaps()
	var prev liveBlock
	return appendNested(b, 3, func(b []byte) []byte {
		for _, blk := range blocks {
			// Within an actor, block prefixes are delta-encoded.
			actorStep := uint64(blk.actor - prev.actor)
			prefix := blk.prefix
			if actorStep == 0 {
				prefix -= prev.prefix + 1
			}

			b = appendPacked(b, actorStep)
			b = appendPacked(b, prefix)
			state := blk.digest()
			b = append(b, byte(len(state)))
			b = append(b, state...)
			prev = liveBlock{actor: blk.actor, prefix: blk.prefix}
		}

		return b
	})
}

// liveBitmap is one block's live dots.
type liveBitmap struct {
	actor  Actor
	prefix uint64
	live   bitmap
}

// digest returns the block's state in the form that a digest holds.
func (m *liveBitmap) digest() []byte {
	runs := make([]byte, 0, 2*maxExactRuns)
	for pos := 0; pos < blockSize; {
		if !m.live.has(uint8(pos)) {
			pos++
			continue
		}

		start := pos
		for pos < blockSize && m.live.has(uint8(pos)) {
			pos++
		}

		if len(runs) == 2*maxExactRuns {
			return m.hash()
		}

		runs = append(runs, byte(start), byte(pos-1))
	}

	return runs
}

func (m *liveBitmap) hash() []byte {
	var b [16 + blockSize/8]byte
	binary.LittleEndian.PutUint64(b[0:], uint64(m.actor))
	binary.LittleEndian.PutUint64(b[8:], m.prefix)

	for i, w := range m.live {
		binary.LittleEndian.PutUint64(b[16+8*i:], w)
	}

	return binary.LittleEndian.AppendUint64(nil, xxh3.Hash(b[:]))
}

// bitmaps returns the blocks that have live dots, sorted by actor, then prefix.
func (s *liveStore[E]) bitmaps() []liveBitmap {
	var out []liveBitmap
	for _, p := range s.flat() {
		n := len(out)
		prefix := p.dot.Counter >> blockBits
		if n == 0 || out[n-1].actor != p.dot.Actor || out[n-1].prefix != prefix {
			out = append(out, liveBitmap{actor: p.dot.Actor, prefix: prefix})
			n++
		}

		out[n-1].live.set(uint8(p.dot.Counter))
	}

	if s.isIndexed() {
		for _, r := range s.indexedForm().rows {
			for _, b := range r.blocks {
				out = append(out, liveBitmap{r.actor, b.prefix, b.live})
			}
		}
	}

	return out
}

// bitmap returns the live dots of one block.
func (s *liveStore[E]) bitmap(actor Actor, prefix uint64) (m bitmap) {
	if s.isIndexed() {
		if b := s.indexedForm().block(actor, prefix, new(int64)); b != nil {
			return b.live
		}
		return m
	}

	s.within(blockRun(actor, prefix), func(d Dot, _ E) { m.set(uint8(d.Counter)) })
	return m
}

func blockRun(actor Actor, prefix uint64) Run {
	return Run{actor, max(1, prefix<<blockBits), prefix<<blockBits | (blockSize - 1)}
}

// bitmap returns which dots of one block have been seen.
func (c *Context) bitmap(actor Actor, prefix uint64) (m bitmap) {
	c.within(blockRun(actor, prefix), func(r Run) { m.setRange(uint8(r.From), uint8(r.To)) })
	return m
}

// setDigest is a decoded digest.
type setDigest struct {
	ctx    Context
	blocks []liveBlock // sorted
}

func decodeSetDigest(b []byte) (setDigest, error) {
	var d setDigest
	r := reader{message: "SetDigest", b: b}
	r.version()

	for r.next() {
		switch r.num {
		case 2:
			d.ctx = r.context()
		case 3:
			in := reader{message: "SetDigest.blocks", b: r.bytes()}
			d.blocks = in.blocks()
			r.inner(&in)
		}
	}

	return d, r.finish()
}

func (r *reader) blocks() []liveBlock {
	var out []liveBlock
	var prev liveBlock
	for r.err == nil && r.off < len(r.b) {
		step, prefix := r.varint(), r.varint()
		blk := liveBlock{actor: Actor(r.sum(uint64(prev.actor), step)), prefix: prefix}
		if step == 0 {
			blk.prefix = r.sum(r.sum(prev.prefix, 1), prefix)
		}
		if r.err == nil && (blk.actor == 0 || blk.prefix > 1<<(64-blockBits)-1) {
			r.fail("no such block: %d of replica %d", blk.prefix, blk.actor)
		}

		size := r.varint()
		if r.err == nil && (size == 0 || size > 8 || size%2 != 0 || size > uint64(len(r.b)-r.off)) {
			r.fail("a block's state of %d bytes", size)
		}

		if r.err != nil {
			return nil
		}

		blk.state = r.b[r.off : r.off+int(size)]
		r.off += int(size)
		out = ensureCapacity(r, out, func() int { return (len(r.b) - r.off) / 5 }) // a block takes at least five bytes
		out = append(out, blk)
		prev = blk
	}

	return out
}

// Since implements Lattice. The digest describes each block of dots by its runs or by a hash. For a block with runs, the answer
// is minimal. For a block whose hash differs, the answer contains all dots that are dead locally, even if the other replica knows
// that, or is ahead. These are at most 256 dots, and no elements. Elements are sent only if the other replica has not seen their
// dots. Since costs O(blocks of both, and what is sent).
//
// If two replicas answer each other's digests, they are equal once both have joined the answers.
func (s *Set[E]) Since(digest []byte) (*Set[E], error) {
	delta, dead, err := s.splitSince(digest)
	switch {
	case delta == nil:
		return dead, err
	case dead != nil:
		delta.ctx.Join(&dead.ctx)
	}

	return delta, err
}

// splitSince returns the dots that the other replica has not seen, and separately the dots that are dead locally but may be live at
// that replica. Each result is nil if it is empty.
func (s *Set[E]) splitSince(digest []byte) (unseen, dead *Set[E], err error) {
	other, err := decodeSetDigest(digest)
	if err != nil || s.IsEmpty() {
		return nil, nil, err
	}

	unseen = &Set[E]{ctx: s.ctx.minus(&other.ctx)}
	dead = &Set[E]{}

	for _, run := range unseen.ctx.runs {
		s.live.within(run, func(d Dot, e E) { unseen.live.insert(d, e) })
	}

	for _, blk := range other.blocks {
		// Dots that are live at the remote replica and dead locally can only be in blocks in which that replica has live dots.
		seenByBoth := s.ctx.bitmap(blk.actor, blk.prefix)
		remoteSeen := other.ctx.bitmap(blk.actor, blk.prefix)
		seenByBoth.and(&remoteSeen)

		if seenByBoth == (bitmap{}) {
			continue
		}

		localLive := s.live.bitmap(blk.actor, blk.prefix)
		toRemove := blk.missedRemovals(seenByBoth, localLive)
		toRemove.each(func(pos uint8) bool {
			c := blk.prefix<<blockBits | uint64(pos)
			dead.ctx.AddRun(Run{blk.actor, c, c})
			return true
		})
	}

	return orNil(unseen.inheritRaw(s)), orNil(dead), nil
}

// missedRemovals returns the dots of a block that are dead locally, and may be live at the digest's sender. seenByBoth has the dots
// that both replicas have seen, and localLive has the dots that are live locally. If the digest lists runs, the returned delta is
// minimal. If it has a hash, the answer is either empty or all dead dots.
func (blk *liveBlock) missedRemovals(seenByBoth, localLive bitmap) bitmap {
	localLive.and(&seenByBoth)
	dead := seenByBoth
	dead.andNot(&localLive)

	if len(blk.state) < 8 { // runs, not a hash
		var remoteLive bitmap
		for i := 0; i < len(blk.state); i += 2 {
			if blk.state[i] <= blk.state[i+1] {
				remoteLive.setRange(blk.state[i], blk.state[i+1])
			}
		}

		dead.and(&remoteLive)
		return dead
	}

	localBlock := liveBitmap{blk.actor, blk.prefix, localLive}
	if slices.Equal(localBlock.hash(), blk.state) {
		return bitmap{}
	}

	return dead
}

func (m *bitmap) and(o *bitmap) {
	for i := range m {
		m[i] &= o[i]
	}
}

func (m *bitmap) andNot(o *bitmap) {
	for i := range m {
		m[i] &^= o[i]
	}
}

func (m *bitmap) count() (n int) {
	for _, w := range m {
		n += bits.OnesCount64(w)
	}
	return n
}
