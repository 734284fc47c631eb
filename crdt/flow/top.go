package flow

import (
	"bytes"
	"fmt"
	"iter"
)

// TopBy groups the elements of in by the key that by returns, and keeps the n greatest elements of each group by
// cmp. If cmp returns 0, the element with the lesser encoding comes first. An element counts once, whatever its
// weight. by and cmp must be pure, and cmp must be a weak order. A change costs O(log g) in a group of g, and moves
// at most one other element in or out.
//
// Such an aggregate has no inverse ("Data Cube", Gray et al., 1997, on deletes and holistic functions), so the
// operator holds the whole group. It uses two AVL trees ("An algorithm for the organization of information",
// Adelson-Velsky and Landis, 1962): one for the n greatest, and one for the rest, whose greatest is next.
func TopBy[K comparable, E any](name string, in Node[E], by func(E) K, n int, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare("top-by", name, in.spec)
	s.param = fmt.Sprintf("n=%d", n)
	s.refuse(by == nil || cmp == nil, "one of its functions is nil")
	s.refuse(n < 1, fmt.Sprintf("it keeps the %d greatest of each group; it must keep at least 1", n))
	return node[Entry[K, E]](s, buildTop("TopBy", boxedFunc(by), n, boxedOrder(cmp), entries[K, E]()))
}

// MaxBy groups the elements of in by the key that by returns, and keeps the greatest element of each group by cmp.
// If several are greatest, it keeps the one with the least encoding. An element counts once, whatever its weight. by
// and cmp must be pure, and cmp must be a weak order. A change costs O(log g) in a group of g. MaxBy is TopBy with n
// = 1, and has the same source.
func MaxBy[K comparable, E any](name string, in Node[E], by func(E) K, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare("max-by", name, in.spec)
	s.refuse(by == nil || cmp == nil, "one of its functions is nil")
	return node[Entry[K, E]](s, buildTop("MaxBy", boxedFunc(by), 1, boxedOrder(cmp), entries[K, E]()))
}

// MinBy groups the elements of in by the key that by returns, and keeps the least element of each group by cmp. If
// several are least, it keeps the one with the least encoding. Otherwise it is as MaxBy.
func MinBy[K comparable, E any](name string, in Node[E], by func(E) K, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare("min-by", name, in.spec)
	s.refuse(by == nil || cmp == nil, "one of its functions is nil")
	return node[Entry[K, E]](s, buildTop("MinBy", boxedFunc(by), 1, reversed(boxedOrder(cmp)), entries[K, E]()))
}

//go:noinline
func reversed(cmp func(a, b any) int) func(a, b any) int {
	return func(a, b any) int { return cmp(b, a) }
}

//go:noinline
func buildTop(op string, by func(any) any, n int, cmp func(a, b any) int, entry twoParts) builder {
	return buildCore(func(in, _ codec) core {
		return &topBy{op: op, by: by, n: n, cmp: cmp, entry: entry, codec: in, seen: weights{codec: in}, groups: make(map[any]*ranked)}
	})
}

// topBy is the core of TopBy, MaxBy and MinBy, and with an unlimited n of OrderBy and StoreBy. Its output is the top of each
// group.
type topBy struct {
	op     string // for messages
	by     func(any) any
	n      int
	cmp    func(a, b any) int
	entry  twoParts
	codec  codec
	seen   weights // distinct
	groups map[any]*ranked
	tops   int // sum of the sizes of all tops

	a, b []byte // encodings of elements that cmp does not tell apart
}

// ranked is one group. top has its n greatest elements, and rest has the others.
type ranked struct{ top, rest tree }

// order is total: cmp, then the lesser encoding is the greater element.
func (t *topBy) order(a, b any) int {
	if !holdsRecords(t.codec) && a == b { // whatever cmp says
		return 0
	}
	if c := t.cmp(a, b); c != 0 {
		return c
	}

	t.a = t.codec.Append(t.a[:0], a)
	t.b = t.codec.Append(t.b[:0], b)
	return bytes.Compare(t.b, t.a)
}

func (t *topBy) apply(in []item, steps *int64) ([]item, error) {
	if err := t.seen.admit(in); err != nil {
		return nil, err
	}

	var out []item
	for _, it := range in {
		*steps++
		switch t.seen.cross(it.Elem, it.Weight) {
		case +1:
			out = t.enter(out, it.Elem, steps)
		case -1:
			out = t.leave(out, it.Elem, steps)
		}
	}

	return out, nil
}

func (t *topBy) enter(out []item, e any, steps *int64) []item {
	*steps++
	k := t.by(e)
	g := t.groups[k]
	if g == nil {
		mustFind(k, t.op)
		g = new(ranked)
		t.groups[k] = g
	}

	if g.top.n == t.n {
		last := g.top.min(steps)
		if t.order(e, last) < 0 {
			g.rest.insert(e, t.order, steps)
			return out
		}

		t.remove(&g.top, last, steps)
		g.rest.insert(last, t.order, steps)
		t.tops--
		out = append(out, item{t.entry.of(k, last), -1})
	}

	g.top.insert(e, t.order, steps)
	t.tops++
	return append(out, item{t.entry.of(k, e), +1})
}

func (t *topBy) leave(out []item, e any, steps *int64) []item {
	*steps++
	k := t.by(e)
	g := t.groups[k]
	if g == nil {
		panic(notPure(t.op))
	}

	if t.order(e, g.top.min(steps)) < 0 {
		t.remove(&g.rest, e, steps)
		return out
	}

	t.remove(&g.top, e, steps)
	t.tops--
	out = append(out, item{t.entry.of(k, e), -1})
	if g.rest.n > 0 {
		next := g.rest.max(steps)
		t.remove(&g.rest, next, steps)
		g.top.insert(next, t.order, steps)
		t.tops++
		out = append(out, item{t.entry.of(k, next), +1})
	}

	if g.top.n == 0 {
		delete(t.groups, k)
	}

	return out
}

// remove takes out an element that is there if the functions keep their promises; carrying on without it
// would let the view drift away in silence.
func (t *topBy) remove(from *tree, e any, steps *int64) {
	if !from.remove(e, t.order, steps) {
		panic("flow: a function given to " + t.op + " is not pure, or its cmp is no order: an element that is there was not found")
	}
}

func (t *topBy) kept() iter.Seq[item] { return t.seen.all() }

func (t *topBy) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, g := range t.groups {
			if !g.top.each(func(e any) bool { return yield(item{t.entry.of(k, e), 1}) }) {
				return
			}
		}
	}
}

func (t *topBy) len() int { return t.tops }

func (t *topBy) entries() int {
	// Every distinct element is in exactly one tree.
	return len(t.seen.of) + t.seen.positive + len(t.groups)
}
