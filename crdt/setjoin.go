package crdt

import (
	"math/bits"
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file joins a delta into a Set. Dots that the set has not seen enter its context, and those that are live in the delta
// bring their elements: these are the births. Dots that are live in the set, and that the delta has seen but does not hold,
// are killed. The novelty consists of the unseen and the killed dots. For kept and fuller bytes, see setkept.go.

// Join implements Lattice. It costs O(k · log n) for a delta of k dots and runs, whatever the set's size n. A delta
// ahead of a gap also moves the runs behind it.
func (s *Set[E]) Join(delta *Set[E]) *Set[E] { return s.JoinTrace(delta, nil, nil) }

// JoinTrace is a Join that reports each change of a dot, after the set has taken the delta. It calls born for each
// element and dot that became live, then died for each that stopped being live, each exactly once and in dot order.
// It does not report a dot that arrives dead. A dot whose element is replaced by fuller bytes is reported to both.
//
// Births come first. So if you count an element's dots, an element that was only added again does not seem to leave.
// The functions may be nil. They may read the set, but not change it.
func (s *Set[E]) JoinTrace(delta *Set[E], born, died func(E, Dot)) (novelty *Set[E]) {
	if delta.IsEmpty() || delta == s {
		return nil
	}

	if s.encode == nil {
		s.encode = delta.encode
	}

	var steps int64
	var killed, births []pair[E]
	fresh := &delta.ctx
	if s.ctx.meets(fresh) {
		some := fresh.minus(&s.ctx)
		fresh = &some
		killed, births = s.changedBy(delta, fresh, &steps)
	} else { // as with most deltas: nothing of it lives or has died here
		steps = int64(len(fresh.runs)) * searchSteps(&s.ctx)
		births = delta.live.pairs()
	}

	if len(killed) == 0 && fresh.IsEmpty() {
		return nil
	}

	s.ctx.Join(fresh)
	s.live.indexIfLarge()

	for _, p := range killed {
		s.live.remove(p.dot)
	}

	s.live.insertAll(births)
	s.live.worked(steps)
	novelty = newNovelty(births, fresh).inherit(delta)
	if len(killed) > 0 {
		var dead Context
		for _, p := range killed {
			dead.push(Run{p.dot.Actor, p.dot.Counter, p.dot.Counter})
		}
		novelty.ctx.Join(&dead)
	}

	if len(s.written)+len(delta.written) > 0 {
		killed = s.noteAll(killed, s, nil)
		births = s.noteAll(births, delta, delta.written)
	}

	if born != nil {
		for _, p := range births {
			born(p.e, p.dot)
		}
	}

	if died != nil {
		for _, p := range killed {
			died(p.e, p.dot)
		}
	}

	return novelty
}

// noteAll records in s the kept bytes that as has for some dots, or forgets them if as is nil. It returns those of the dots
// whose elements are not hidden in from.
func (s *Set[E]) noteAll(dots []pair[E], from *Set[E], as map[Dot]*written) []pair[E] {
	shown := slices.DeleteFunc(slices.Clone(dots), func(p pair[E]) bool { return from.written[p.dot].hides() })
	for _, p := range dots {
		s.note(p.dot, as[p.dot])
	}
	return shown
}

// changedBy returns the live dots that a delta removes from s, and those that it adds. fresh is the dots of the delta's
// context that s has not seen.
func (s *Set[E]) changedBy(delta *Set[E], fresh *Context, steps *int64) (killed, births []pair[E]) {
	var mended []pair[E] // live on both sides, with fuller bytes in the delta: they are removed and added again
	for _, run := range delta.ctx.runs {
		*steps += searchSteps(&s.ctx)
		s.live.walk(run, steps, func(d Dot, e E) {
			*steps++
			if theirs, live := delta.live.get(d); !live {
				killed = append(killed, pair[E]{d, e})
			} else if delta.fuller(s, d, theirs, e) {
				killed, mended = append(killed, pair[E]{d, e}), append(mended, pair[E]{d, theirs})
			}
		})
	}

	// What is live in the delta was live here, is dead here and stays dead, or is fresh.
	births = make([]pair[E], 0, min(uint64(delta.live.size()), fresh.count()))
	for _, run := range fresh.runs {
		*steps += searchSteps(&s.ctx)
		delta.live.within(run, func(d Dot, e E) { births = append(births, pair[E]{d, e}) })
	}

	if len(mended) > 0 {
		births = append(births, mended...)
		order.By(births, func(a, b pair[E]) int { return a.dot.Compare(b.dot) })
	}

	return killed, births
}

// newNovelty returns a set of the births with a context like ctx, in one allocation where it has one run.
func newNovelty[E comparable](births []pair[E], ctx *Context) *Set[E] {
	if len(births) < 2 {
		n := &addDelta[E]{}
		n.set.ctx.runs = append(n.run[:0], ctx.runs...)
		n.set.live.setFlat(births)
		return &n.set
	}

	n := &struct {
		addDelta[E]
		more more[E]
	}{more: more[E]{flat: births}}

	n.set.ctx.runs = append(n.run[:0], ctx.runs...)
	n.set.live.more = &n.more
	return &n.set
}

// searchSteps is what looking up a run of a context counts as.
func searchSteps(c *Context) int64 { return int64(1 + bits.Len(uint(len(c.runs)))) }

// Steps returns how many accesses to its indexes the changes of the set have cost since it was made, cloned or
// decoded. It counts one for each search for an element, for each replica and block of dots looked at, and for each
// dot passed. For each run of a delta, it counts the logarithm of the context's runs. The same changes give the same
// count, so a test can show that work does not grow with the set.
//
// A set of at most 16 dots has no index, and counts nothing. Growing and shrinking the index does not count either.
// This moves fewer than 1,024 entries at a time, and on average two for each element added or removed.
func (s *Set[E]) Steps() int64 {
	if s == nil || !s.live.indexed() {
		return 0
	}
	return s.live.big().steps
}
