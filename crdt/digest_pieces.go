package crdt

import (
	"iter"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// Pieces computes the answer of Since once, and then splits it. It cannot know the size of an encoding in advance. So each type's
// divide method splits by a number of dots, rows or entries, and encodeChunks adapts that number to the resulting sizes.

// Pieces returns the part of l that a replica with the given digest lacks, as Since does, but split into chunks. It is for
// transports and logs that limit the size of a message. Each chunk is the encoding of a delta, and has at most limit bytes,
// unless it is a single dot, row or entry that is larger. An empty digest stands for the empty state.
//
// If the chunks together have at most limit bytes, there is only one, so that no reader sees a partial change.
//
// Any number of the chunks can be joined, in any order. A replica that has joined some of them, and asks again with a
// new digest, gets the rest. Additions come before removals. So if the chunks are joined in order, a reader of the
// replica never misses an element of a set, or a key of an [ORMap], that is there both before and after.
//
// Pieces reads l, but the returned iterator does not. The iterator can be used once, even after l has changed. An answer
// that exceeds the limit is encoded only once. A lattice from another package is divided by its Parts, which are all created when the
// first chunk is requested.
func Pieces[L Lattice[L]](l L, digest []byte, codec Codec[L], limit int) (iter.Seq[[]byte], error) {
	if len(digest) == 0 {
		digest = EmptyState(codec).Digest()
	}

	var added, removed L
	var err error
	if a, ok := any(l).(sinceSplitter[L]); ok {
		added, removed, err = a.splitSince(digest)
	} else {
		added, err = l.Since(digest)
		if err == nil && !added.IsEmpty() {
			added = added.Clone() // it may be l itself
		}
	}

	if err != nil {
		return nil, err
	}

	return func(yield func([]byte) bool) {
		buffer := &chunkBuffer{remaining: limit, yield: yield}
		if !encodeChunks(added, codec, limit, firstChunkSize, buffer.add) || !encodeChunks(removed, codec, limit, firstChunkSize, buffer.add) {
			return
		}

		if len(buffer.chunks) > 1 {
			if added.IsEmpty() {
				added = removed
			} else if !removed.IsEmpty() {
				added.Join(removed)
			}

			if whole := codec.Append(nil, added); len(whole) <= limit {
				buffer.chunks = [][]byte{whole}
			}
		}

		buffer.flush()
	}, nil
}

// chunkBuffer buffers the first chunks until their total size exceeds the limit. If it never does, the answer need not be
// divided.
type chunkBuffer struct {
	chunks    [][]byte
	remaining int
	yield     func([]byte) bool
}

func (h *chunkBuffer) add(chunk []byte) bool {
	h.chunks = append(h.chunks, chunk)
	h.remaining = max(h.remaining-len(chunk), -1)
	return h.remaining >= 0 || h.flush()
}

func (h *chunkBuffer) flush() bool {
	for _, chunk := range h.chunks {
		if !h.yield(chunk) {
			return false
		}
	}

	h.chunks = nil
	return true
}

// firstChunkSize is the number of dots, rows or entries in the first chunk. It is small enough that the chunk cannot take much
// memory, whatever they contain.
const firstChunkSize = 8

// sinceSplitter is implemented by lattices that can split the answer of Since into additions and removals.
type sinceSplitter[L any] interface {
	splitSince(digest []byte) (added, removed L, err error)
}

// divisible is implemented by lattices that can be divided without their Parts.
type divisible[L any] interface {
	// divide yields states whose join is the receiver. It calls n for each state to learn how many dots, rows or entries to put
	// in it, with a minimum of one. The receiver must not change meanwhile.
	divide(n func() int) iter.Seq[L]
}

// encodeChunks yields encodings of at most limit bytes whose join is l. The first chunk has n dots, rows or entries. It adapts n
// to the sizes that it sees, and divides a chunk again if it is too large. It returns false if yield returned false.
func encodeChunks[L Lattice[L]](l L, codec Codec[L], limit, n int, yield func([]byte) bool) bool {
	if l.IsEmpty() {
		return true
	}

	for chunk := range divideAny(l, func() int { return n }) {
		b := codec.Append(nil, chunk)
		if len(b) > limit && n > 1 {
			n = max(1, n/4)
			if !encodeChunks(chunk, codec, limit, n, yield) {
				return false
			}
			continue
		}

		if large, ok := any(chunk).(splittable[L]); ok && len(b) > limit {
			for part := range large.split() {
				if !yield(codec.Append(nil, part)) {
					return false
				}
			}
		} else if !yield(b) {
			return false
		}

		// Aim for half the limit, which leaves a margin for entries that are larger than the previous ones.
		n = max(1, min(4*n, n*(limit/2)/len(b)))
	}

	return true
}

// divideAny divides l with its divide method, or else by joining n of its Parts at a time. Parts that only remove come last.
func divideAny[L Lattice[L]](l L, n func() int) iter.Seq[L] {
	if d, ok := any(l).(divisible[L]); ok {
		return d.divide(n)
	}

	return func(yield func(L) bool) {
		parts := l.Parts()
		order.StableBy(parts, func(a, b L) int { return boolInt(a.Size() == 0) - boolInt(b.Size() == 0) })

		for len(parts) > 0 {
			group := parts[:min(len(parts), max(1, n()))]
			chunk := group[0].Clone()
			for _, p := range group[1:] {
				chunk.Join(p)
			}

			if !yield(chunk) {
				return
			}

			parts = parts[len(group):]
		}
	}
}

// divide implements divisible. A chunk has a range of the context with all live dots in it, because a dot in the context of a
// chunk that lacks its element would count as removed. So a run is cut just before a live dot. Each live dot, and each run
// without live dots, uses up one unit of remaining.
func (s *Set[E]) divide(n func() int) iter.Seq[*Set[E]] {
	return func(yield func(*Set[E]) bool) {
		if s.IsEmpty() {
			return
		}

		live := s.live.pairs()
		chunk, remaining, start, end := &Set[E]{}, n(), 0, 0 // live[start:end] belongs to the chunk
		flush := func() bool {
			chunk.live.setFlat(live[start:end:end])
			ok := yield(chunk.inheritRaw(s))
			chunk, remaining, start = &Set[E]{}, n(), end
			return ok
		}

		for _, r := range s.ctx.runs {
			if remaining <= 0 && !flush() {
				return
			}

			runStart := end
			for end < len(live) && live[end].dot.Actor == r.Actor && live[end].dot.Counter <= r.To {
				if d := live[end].dot; remaining <= 0 {
					if d.Counter > r.From {
						chunk.ctx.push(Run{r.Actor, r.From, d.Counter - 1})
						r.From = d.Counter
					}

					if !flush() {
						return
					}
				}

				end++
				remaining--
			}

			if end == runStart { // the run has only dead dots
				remaining--
			}

			chunk.ctx.push(r)
		}

		if !chunk.IsEmpty() {
			flush()
		}
	}
}

// divide implements divisible.
func (s *RWSet[E]) divide(n func() int) iter.Seq[*RWSet[E]] {
	return convertSeq(s.inner().divide(n), func(p *Set[rwEntry[E]]) *RWSet[E] { return (*RWSet[E])(p) })
}

func (s *RWSet[E]) splitSince(digest []byte) (added, removed *RWSet[E], err error) {
	a, r, err := s.inner().splitSince(digest)
	return (*RWSet[E])(a), (*RWSet[E])(r), err
}

// divide implements divisible.
func (g *Graph[V]) divide(n func() int) iter.Seq[*Graph[V]] {
	return convertSeq(g.items().divide(n), graphOf)
}

func (g *Graph[V]) splitSince(digest []byte) (added, removed *Graph[V], err error) {
	a, r, err := g.items().splitSince(digest)
	return graphOf(a), graphOf(r), err
}

// divide implements divisible.
func (m *ORMap[K, S]) divide(n func() int) iter.Seq[*ORMap[K, S]] {
	return convertSeq(m.keys().divide(n), m.withValues)
}

func (m *ORMap[K, S]) splitSince(digest []byte) (added, removed *ORMap[K, S], err error) {
	a, r, err := m.keys().splitSince(digest)
	if err != nil {
		return nil, nil, err
	}

	if a != nil {
		added = m.withValues(a)
	}
	if r != nil {
		removed = m.withValues(r)
	}

	return added, removed, nil
}

// divide implements divisible: values that are larger than a chunk are divided themselves.
func (m *GMap[K, L]) divide(n func() int) iter.Seq[*GMap[K, L]] {
	return func(yield func(*GMap[K, L]) bool) {
		chunk := m.emptyLike()
		remaining := n()
		for _, k := range keysByBucket(m.entryMap(), chunk.keys) {
			v, _ := m.entries.get(k)
			for part := range divideAny(v, func() int { return max(1, remaining) }) {
				remaining -= max(1, part.Size())
				if existing, ok := chunk.entries.get(k); ok {
					existing.Join(part)
				} else {
					chunk.put(k, part)
				}

				if remaining > 0 {
					continue
				}
				if !yield(chunk) {
					return
				}

				chunk = m.emptyLike()
				remaining = n()
			}
		}

		if !chunk.IsEmpty() {
			yield(chunk)
		}
	}
}

// divide implements divisible. It yields the chunks of the first part, and then those of the second.
func (p *Pair[A, B]) divide(n func() int) iter.Seq[*Pair[A, B]] {
	return func(yield func(*Pair[A, B]) bool) {
		for a := range divideAny(p.First(), n) {
			if !yield(&Pair[A, B]{a: a}) {
				return
			}
		}

		for b := range divideAny(p.Second(), n) {
			if !yield(&Pair[A, B]{b: b}) {
				return
			}
		}
	}
}

func convertSeq[A, B any](seq iter.Seq[A], f func(A) B) iter.Seq[B] {
	return func(yield func(B) bool) {
		for a := range seq {
			if !yield(f(a)) {
				return
			}
		}
	}
}
