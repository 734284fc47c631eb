package crdt

import (
	"iter"
	"slices"
)

// This file brings replicas of a sequence up to date after lost deltas. A digest has three sets of ids: those with a placement in the
// tree (see sequence.go), those whose content is known (live or deleted), and the deleted ones. since answers with the differences
// of these sets. divide and parts cut a state into smaller deltas, for Pieces and Parts.

// digest returns the digest, message SequenceDigest of crdt.proto.
func (s *sequence[E]) digest() []byte {
	dead, known := s.dead.ids(), s.live.ids()
	known.Join(dead)
	b := appendIDs(appendIDs(appendIDs(appendVersion(nil), 2, s.placements.ids()), 3, known), 4, dead)
	return appendFixed64(b, 5, s.hash())
}

// since implements Since. The returned delta is minimal, unless a writer has used an id twice. The hash reveals this once both
// sides have the same ids, and the answer is then the whole state.
func (s *sequence[E]) since(digest []byte) (*sequence[E], error) {
	var placed, known, dead Context
	var hash uint64
	r := reader{message: "SequenceDigest", b: digest}
	for r.version(); r.next(); {
		switch r.num {
		case 2:
			placed = r.context()
		case 3:
			known = r.context()
		case 4:
			dead = r.context()
		case 5:
			hash = r.fixed64()
		}
	}

	if r.num != 5 {
		r.fail("the hash is missing")
	}

	if err := r.finish(); err != nil {
		return nil, err
	}

	out := &sequence[E]{}
	for _, missing := range s.placements.ids().minus(&placed).runs {
		s.placements.inside(missing, func(part Run, in *span[anchor]) { out.addPlacement(part, anchorAt(in, part.head())) })
	}

	for _, missing := range s.dead.ids().minus(&dead).runs {
		out.markDead(missing)
	}

	for _, missing := range s.live.ids().minus(&known).runs {
		out.copyElements(s, missing)
	}

	if out.isEmpty() && hash != s.hash() {
		if localDigest := s.digest(); slices.Equal(localDigest[:len(localDigest)-8], digest[:len(digest)-8]) { // the digests are equal except for their hashes
			out.apply(s)
		}
	}

	return out.orNil(), nil
}

// divide implements divisible: first placements, then elements, then deletions. A run without elements counts like one element.
func (s *sequence[E]) divide(n func() int) iter.Seq[*sequence[E]] {
	return func(yield func(*sequence[E]) bool) {
		partial := &sequence[E]{}
		remaining := max(1, n())
		consume := func(count int) bool {
			remaining -= count
			if remaining > 0 {
				return true
			}

			ok := yield(partial)
			partial, remaining = &sequence[E]{}, max(1, n())
			return ok
		}

		for p := range s.placements.all {
			partial.addPlacement(p.Run, p.v)
			if !consume(1) {
				return
			}
		}

		for chunk := range s.live.all {
			for start, count := 0, 0; start < len(chunk.v); start += count {
				count = min(remaining, len(chunk.v)-start)
				partial.storeElements(Dot{chunk.Actor, chunk.From + uint64(start)}, chunk.v[start:start+count])
				if !consume(count) {
					return
				}
			}
		}

		for d := range s.dead.all {
			partial.markDead(d.Run)
			if !consume(1) {
				return
			}
		}

		if !partial.isEmpty() {
			yield(partial)
		}
	}
}

// A few bytes can describe 2^53 ids, and Pieces calls Parts for the fields of a struct. So parts returns at most maxParts
// join-irreducible parts (see Lattice.Parts). A map can have many sequences, so there are also at most partsPerRun for each run
// or element.
const maxParts, partsPerRun = 4096, 64

// parts returns the irreducible parts: one for each placement, element and deletion. If there would be too many, it returns deltas
// with deltaSize elements or runs each.
func (s *sequence[E]) parts(deltaSize int) iter.Seq[*sequence[E]] {
	limit := min(maxParts, partsPerRun*uint64(s.placements.n+s.dead.n+s.numLive))
	if addSaturated(addSaturated(s.placements.ids().count(), s.dead.ids().count()), uint64(s.numLive)) > limit {
		return s.divide(func() int { return deltaSize })
	}

	var all []*sequence[E]
	addParts := func(r Run, put func(part *sequence[E], d Dot)) {
		for d := r.head(); d.Counter <= r.To; d.Counter++ {
			all = append(all, &sequence[E]{})
			put(all[len(all)-1], d)
		}
	}

	for p := range s.placements.all {
		addParts(p.Run, func(part *sequence[E], d Dot) { part.addPlacement(d.run(), anchorAt(p, d)) })
	}

	for chunk := range s.live.all {
		addParts(chunk.Run, func(part *sequence[E], d Dot) { part.copyElements(s, d.run()) })
	}

	for dead := range s.dead.all {
		addParts(dead.Run, func(part *sequence[E], d Dot) { part.markDead(d.run()) })
	}

	return slices.Values(all)
}
