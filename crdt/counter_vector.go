package crdt

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
)

// countKey identifies one number in a countVector: the actor that owns it, and a selector (sub) among that actor's numbers. Each
// counter type gives sub its own meaning.
type countKey struct {
	actor Actor
	sub   uint64
}

func (k countKey) compare(o countKey) int {
	if c := cmp.Compare(k.actor, o.actor); c != 0 {
		return c
	}
	return cmp.Compare(k.sub, o.sub)
}

// countEntry is one entry of a countVector: a key and its value.
type countEntry struct {
	countKey
	n uint64
}

// countVector is the state of a GCounter, a BoundedCounter or a ResetCounter: numbers that only grow, and that a join raises to
// the larger of each. It is sorted by key, and has no zero values.
type countVector []countEntry

func (t countVector) find(k countKey) (int, bool) {
	if n := len(t); n == 0 || t[n-1].compare(k) < 0 {
		return n, false
	}
	return slices.BinarySearchFunc(t, k, func(a countEntry, k countKey) int { return a.compare(k) })
}

func (t countVector) get(k countKey) uint64 {
	if i, ok := t.find(k); ok {
		return t[i].n
	}
	return 0
}

// raise makes the number at least n and returns by how much it grew.
func (t *countVector) raise(k countKey, n uint64) (increase uint64) {
	i, ok := t.find(k)
	switch {
	case n == 0:
		return 0
	case !ok:
		*t = slices.Insert(*t, i, countEntry{k, n})
		return n
	case n <= (*t)[i].n:
		return 0
	}

	increase = n - (*t)[i].n
	(*t)[i].n = n
	return increase
}

// join raises each number to that of delta, and returns the entries that grew. It calls onIncrease, which may be nil, with the
// increase of each.
func (t *countVector) join(delta countVector, onIncrease func(k countKey, increase uint64)) (novelty countVector) {
	for _, a := range delta {
		increase := t.raise(a.countKey, a.n)
		if increase == 0 {
			continue
		}

		novelty = append(novelty, a)
		if onIncrease != nil {
			onIncrease(a.countKey, increase)
		}
	}

	return novelty
}

func (t countVector) lessOrEqual(o countVector) bool {
	for _, a := range t {
		if a.n > o.get(a.countKey) {
			return false
		}
	}

	return true
}

func (t countVector) hash() uint64 {
	var h uint64
	for _, a := range t {
		h += Dot{Actor(Dot{a.actor, a.sub}.hash()), a.n}.hash()
	}
	return h
}

// ofActor returns the entries of one actor.
func (t countVector) ofActor(a Actor) countVector {
	start, _ := t.find(countKey{actor: a})
	end := start
	for end < len(t) && t[end].actor == a {
		end++
	}

	return t[start:end]
}

// eachActor calls f with each actor's entries, in order of actors, until f returns false.
func (t countVector) eachActor(f func(Actor, countVector) bool) {
	for len(t) > 0 {
		n := 1
		for n < len(t) && t[n].actor == t[0].actor {
			n++
		}

		if !f(t[0].actor, t[:n:n]) {
			return
		}

		t = t[n:]
	}
}

// numActors counts the actors.
func (t countVector) numActors() (n int) {
	for i := range t {
		if i == 0 || t[i].actor != t[i-1].actor {
			n++
		}
	}

	return n
}

// uint128 is a sum of 64-bit numbers that does not wrap around.
type uint128 struct{ hi, lo uint64 }

func (w *uint128) add(n uint64) {
	var carry uint64
	w.lo, carry = bits.Add64(w.lo, n, 0)
	w.hi += carry
}

// minus returns w - o, clamped to the range of uint64.
func (w uint128) minus(o uint128) uint64 {
	lo, borrow := bits.Sub64(w.lo, o.lo, 0)
	hi, borrow := bits.Sub64(w.hi, o.hi, borrow)
	switch {
	case borrow != 0:
		return 0
	case hi != 0:
		return math.MaxUint64
	}

	return lo
}
