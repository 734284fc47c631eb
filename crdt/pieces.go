package crdt

import (
	"iter"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// Pieces computes the answer of Since once, and then cuts it up. It cannot know the size of an encoding beforehand. So each
// type's divide cuts by a number of dots, rows or entries, and encodePieces adapts that number to the sizes that come out.

// Pieces returns what a replica with that digest lacks of l, as Since does, but in pieces. It is for transports and
// logs that limit the size of a message. Each piece is the encoding of a delta, and has at most limit bytes, unless
// it is a single dot, row or entry that is larger. An empty digest is that of the least state.
//
// If the pieces together have at most limit bytes, there is only one, so that no reader sees a part of a change.
//
// Any number of the pieces can be joined, in any order. A replica that has joined some of them, and asks again with a
// new digest, gets the rest. Additions come before removals. So if the pieces are joined in order, a reader of the
// replica never misses an element of a set, or a key of an [ORMap], that is there both before and after.
//
// Pieces reads l, but the sequence does not. It can be used once, also after l has changed. It encodes an answer
// that exceeds the limit once. A lattice of another package is divided by its Parts, which are all made at the first piece.
func Pieces[L Lattice[L]](l L, digest []byte, codec Codec[L], limit int) (iter.Seq[[]byte], error) {
	if len(digest) == 0 {
		digest = EmptyState(codec).Digest()
	}

	var added, removed L
	var err error
	if a, ok := any(l).(sinceApart[L]); ok {
		added, removed, err = a.sinceApart(digest)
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
		first := &heldPieces{room: limit, yield: yield}
		if !encodePieces(added, codec, limit, firstPiece, first.add) || !encodePieces(removed, codec, limit, firstPiece, first.add) {
			return
		}

		if len(first.held) > 1 {
			if added.IsEmpty() {
				added = removed
			} else if !removed.IsEmpty() {
				added.Join(removed)
			}

			if whole := codec.Append(nil, added); len(whole) <= limit {
				first.held = [][]byte{whole}
			}
		}

		first.flush()
	}, nil
}

// heldPieces holds the first pieces back until they exceed the room. If they never do, the answer need not be divided.
type heldPieces struct {
	held  [][]byte
	room  int
	yield func([]byte) bool
}

func (h *heldPieces) add(piece []byte) bool {
	h.held = append(h.held, piece)
	h.room = max(h.room-len(piece), -1)
	return h.room >= 0 || h.flush()
}

func (h *heldPieces) flush() bool {
	for _, piece := range h.held {
		if !h.yield(piece) {
			return false
		}
	}

	h.held = nil
	return true
}

// firstPiece is how many dots, rows or entries the first piece has: too few to take much memory whatever they are.
const firstPiece = 8

// sinceApart is implemented by lattices that can split the answer of Since into additions and removals.
type sinceApart[L any] interface {
	sinceApart(digest []byte) (added, removed L, err error)
}

// divisible is implemented by lattices that can be divided without their Parts.
type divisible[L any] interface {
	// divide yields states whose join is the receiver. It calls n for each, to learn how many dots, rows or entries to put
	// in, at least one. The receiver must not change meanwhile.
	divide(n func() int) iter.Seq[L]
}

// encodePieces yields encodings of at most limit bytes whose join is l. The first piece has n dots, rows or entries. It
// adapts n to the sizes that it sees, and divides a piece again if it is too large. It returns false if yield has.
func encodePieces[L Lattice[L]](l L, codec Codec[L], limit, n int, yield func([]byte) bool) bool {
	if l.IsEmpty() {
		return true
	}

	for piece := range divided(l, func() int { return n }) {
		b := codec.Append(nil, piece)
		if len(b) > limit && n > 1 {
			n = max(1, n/4)
			if !encodePieces(piece, codec, limit, n, yield) {
				return false
			}
			continue
		}

		if large, ok := any(piece).(oversized[L]); ok && len(b) > limit {
			for part := range large.split() {
				if !yield(codec.Append(nil, part)) {
					return false
				}
			}
		} else if !yield(b) {
			return false
		}

		// Half the limit leaves room for those that are larger than the ones before them.
		n = max(1, min(4*n, n*(limit/2)/len(b)))
	}

	return true
}

// divided divides l by its divide method, or else by joining n of its Parts at a time. Parts that only remove come last.
func divided[L Lattice[L]](l L, n func() int) iter.Seq[L] {
	if d, ok := any(l).(divisible[L]); ok {
		return d.divide(n)
	}

	return func(yield func(L) bool) {
		parts := l.Parts()
		order.StableBy(parts, func(a, b L) int { return boolInt(a.Size() == 0) - boolInt(b.Size() == 0) })

		for len(parts) > 0 {
			several := parts[:min(len(parts), max(1, n()))]
			piece := several[0].Clone()
			for _, p := range several[1:] {
				piece.Join(p)
			}

			if !yield(piece) {
				return
			}

			parts = parts[len(several):]
		}
	}
}

// divide implements divisible. A piece has a range of the context with all live dots in it, because a dot in the context of
// a piece that lacks its element would count as removed. So a run is cut just before a live dot. room counts live dots, and
// runs that have none.
func (s *Set[E]) divide(n func() int) iter.Seq[*Set[E]] {
	return func(yield func(*Set[E]) bool) {
		if s.IsEmpty() {
			return
		}

		live := s.live.pairs()
		piece, room, from, at := &Set[E]{}, n(), 0, 0 // live[from:at] belongs to the piece
		done := func() bool {
			piece.live.setFlat(live[from:at:at])
			ok := yield(piece.inherit(s))
			piece, room, from = &Set[E]{}, n(), at
			return ok
		}

		for _, r := range s.ctx.runs {
			if room <= 0 && !done() {
				return
			}

			before := at
			for at < len(live) && live[at].dot.Actor == r.Actor && live[at].dot.Counter <= r.To {
				if d := live[at].dot; room <= 0 {
					if d.Counter > r.From {
						piece.ctx.push(Run{r.Actor, r.From, d.Counter - 1})
						r.From = d.Counter
					}

					if !done() {
						return
					}
				}

				at++
				room--
			}

			if at == before { // dead dots alone
				room--
			}

			piece.ctx.push(r)
		}

		if !piece.IsEmpty() {
			done()
		}
	}
}

// divide implements divisible.
func (s *RWSet[E]) divide(n func() int) iter.Seq[*RWSet[E]] {
	return converted(s.marks().divide(n), func(p *Set[rwMark[E]]) *RWSet[E] { return (*RWSet[E])(p) })
}

func (s *RWSet[E]) sinceApart(digest []byte) (added, removed *RWSet[E], err error) {
	a, r, err := s.marks().sinceApart(digest)
	return (*RWSet[E])(a), (*RWSet[E])(r), err
}

// divide implements divisible.
func (g *Graph[V]) divide(n func() int) iter.Seq[*Graph[V]] {
	return converted(g.items().divide(n), graphOf)
}

func (g *Graph[V]) sinceApart(digest []byte) (added, removed *Graph[V], err error) {
	a, r, err := g.items().sinceApart(digest)
	return graphOf(a), graphOf(r), err
}

// divide implements divisible.
func (m *ORMap[K, S]) divide(n func() int) iter.Seq[*ORMap[K, S]] {
	return converted(m.keys().divide(n), m.of)
}

func (m *ORMap[K, S]) sinceApart(digest []byte) (added, removed *ORMap[K, S], err error) {
	a, r, err := m.keys().sinceApart(digest)
	if err != nil {
		return nil, nil, err
	}

	if a != nil {
		added = m.of(a)
	}
	if r != nil {
		removed = m.of(r)
	}

	return added, removed, nil
}

// divide implements divisible: values that are larger than a piece are divided themselves.
func (m *GMap[K, L]) divide(n func() int) iter.Seq[*GMap[K, L]] {
	return func(yield func(*GMap[K, L]) bool) {
		piece := m.like()
		room := n()
		for _, k := range byBucket(m.list(), piece.keys) {
			v, _ := m.entries.get(k)
			for part := range divided(v, func() int { return max(1, room) }) {
				room -= max(1, part.Size())
				if there, ok := piece.entries.get(k); ok {
					there.Join(part)
				} else {
					piece.put(k, part)
				}

				if room > 0 {
					continue
				}
				if !yield(piece) {
					return
				}

				piece = m.like()
				room = n()
			}
		}

		if !piece.IsEmpty() {
			yield(piece)
		}
	}
}

// divide implements divisible: first the one part, then the other.
func (p *Pair[A, B]) divide(n func() int) iter.Seq[*Pair[A, B]] {
	return func(yield func(*Pair[A, B]) bool) {
		for a := range divided(p.First(), n) {
			if !yield(&Pair[A, B]{a: a}) {
				return
			}
		}

		for b := range divided(p.Second(), n) {
			if !yield(&Pair[A, B]{b: b}) {
				return
			}
		}
	}
}

func converted[A, B any](seq iter.Seq[A], f func(A) B) iter.Seq[B] {
	return func(yield func(B) bool) {
		for a := range seq {
			if !yield(f(a)) {
				return
			}
		}
	}
}
