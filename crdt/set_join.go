package crdt

import (
	"math/bits"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file joins a delta into a Set. Dots that the set has not seen enter its context, and those that are live in the delta are
// added with their elements. Dots that are live in the set, and that the delta has seen but does not hold, are removed. The
// novelty, the delta that a join returns, consists of the unseen and the removed dots. For elements whose original bytes are
// preserved because another build wrote them, see set_rawbytes.go.

// Join implements Lattice. It costs O(k · log n) for a delta of k dots and runs, whatever the set's size n. A delta that leaves a
// gap in the context inserts a run, which also shifts the runs after it.
func (s *Set[E]) Join(delta *Set[E]) *Set[E] { return s.JoinTrace(delta, nil, nil) }

// JoinTrace is like Join, but also reports each change of a dot, after the set has joined the delta. It calls onAdd for each
// element and dot that became live, then onRemove for each that stopped being live, each exactly once and in dot order. It does
// not report a dot that arrives dead. A dot whose element is replaced by a more complete encoding (see compareCompleteness) is
// reported to both functions.
//
// Additions are reported first. So if you count an element's dots, an element that was only added again does not seem to leave.
// The functions may be nil. They may read the set, but not change it.
func (s *Set[E]) JoinTrace(delta *Set[E], onAdd, onRemove func(E, Dot)) (novelty *Set[E]) {
	if delta.IsEmpty() || delta == s {
		return nil
	}

	if s.encode == nil {
		s.encode = delta.encode
	}

	var steps int64
	var removed, added []dotElement[E]
	fresh := &delta.ctx
	if s.ctx.overlaps(fresh) {
		unseen := fresh.minus(&s.ctx)
		fresh = &unseen
		removed, added = s.changedBy(delta, fresh, &steps)
	} else { // the common case: the set has seen none of the delta's dots
		steps = int64(len(fresh.runs)) * searchSteps(&s.ctx)
		added = delta.live.pairs()
	}

	if len(removed) == 0 && fresh.IsEmpty() {
		return nil
	}

	s.ctx.Join(fresh)
	s.live.indexIfLarge()

	for _, p := range removed {
		s.live.remove(p.dot)
	}

	s.live.insertAll(added)
	s.live.addSteps(steps)
	novelty = newNovelty(added, fresh).inheritRaw(delta)
	if len(removed) > 0 {
		var dead Context
		for _, p := range removed {
			dead.push(Run{p.dot.Actor, p.dot.Counter, p.dot.Counter})
		}
		novelty.ctx.Join(&dead)
	}

	if len(s.rawByDot)+len(delta.rawByDot) > 0 {
		removed = s.setRawAll(removed, s, nil)
		added = s.setRawAll(added, delta, delta.rawByDot)
	}

	if onAdd != nil {
		for _, p := range added {
			onAdd(p.e, p.dot)
		}
	}

	if onRemove != nil {
		for _, p := range removed {
			onRemove(p.e, p.dot)
		}
	}

	return novelty
}

// setRawAll copies the raw bytes of the given dots from raw to s, or deletes them from s if raw is nil. It returns those
// dots for which src has an element that this build can decode.
func (s *Set[E]) setRawAll(dots []dotElement[E], src *Set[E], raw map[Dot]*rawBytes) []dotElement[E] {
	visible := slices.DeleteFunc(slices.Clone(dots), func(p dotElement[E]) bool { return src.rawByDot[p.dot].isUndecodable() })
	for _, p := range dots {
		s.setRaw(p.dot, raw[p.dot])
	}
	return visible
}

// changedBy returns the live dots that a delta removes from s, and those that it adds. fresh has the dots of the delta's context
// that s has not seen.
func (s *Set[E]) changedBy(delta *Set[E], fresh *Context, steps *int64) (removed, added []dotElement[E]) {
	var replaced []dotElement[E] // live on both sides, with more complete bytes in the delta: these are removed and added again
	for _, run := range delta.ctx.runs {
		*steps += searchSteps(&s.ctx)
		s.live.walk(run, steps, func(d Dot, e E) {
			*steps++
			if deltaElement, live := delta.live.get(d); !live {
				removed = append(removed, dotElement[E]{d, e})
			} else if delta.isMoreComplete(s, d, deltaElement, e) {
				removed, replaced = append(removed, dotElement[E]{d, e}), append(replaced, dotElement[E]{d, deltaElement})
			}
		})
	}

	// A dot that is live in the delta is either already live in s, dead in s (and stays dead), or fresh.
	added = make([]dotElement[E], 0, min(uint64(delta.live.size()), fresh.count()))
	for _, run := range fresh.runs {
		*steps += searchSteps(&s.ctx)
		delta.live.within(run, func(d Dot, e E) { added = append(added, dotElement[E]{d, e}) })
	}

	if len(replaced) > 0 {
		added = append(added, replaced...)
		order.By(added, func(a, b dotElement[E]) int { return a.dot.Compare(b.dot) })
	}

	return removed, added
}

// newNovelty returns a set with the added dots and a copy of ctx. It takes a single allocation if ctx has one run.
func newNovelty[E comparable](added []dotElement[E], ctx *Context) *Set[E] {
	if len(added) < 2 {
		n := &addDelta[E]{}
		n.set.ctx.runs = append(n.run[:0], ctx.runs...)
		n.set.live.setFlat(added)
		return &n.set
	}

	n := &struct {
		addDelta[E]
		ext storeExtension[E]
	}{ext: storeExtension[E]{flat: added}}

	n.set.ctx.runs = append(n.run[:0], ctx.runs...)
	n.set.live.ext = &n.ext
	return &n.set
}

// searchSteps returns the number of steps that are counted for looking up a run in a context.
func searchSteps(c *Context) int64 { return int64(1 + bits.Len(uint(len(c.runs)))) }

// Steps returns how many accesses to its indexes the changes of the set have cost since it was made, cloned or
// decoded. It counts one for each search for an element, for each replica and block of dots looked at, and for each
// dot visited. For each run of a delta, it counts the logarithm of the context's runs. The same changes give the same
// count, so a test can show that work does not grow with the set.
//
// A set of at most 16 dots has no index, and counts nothing. Growing and shrinking the index does not count either.
// This moves fewer than 1,024 entries at a time, and on average two for each element added or removed.
func (s *Set[E]) Steps() int64 {
	if s == nil || !s.live.isIndexed() {
		return 0
	}
	return s.live.indexedForm().steps
}
