package flow

import (
	"bytes"
	"fmt"
	"iter"
)

// TopBy groups the elements of in by the key that by returns, and keeps the n greatest elements of each group by cmp. If cmp
// returns 0, the element with the lesser encoding comes first. An element counts once, whatever its weight. by and cmp must be
// pure, and cmp must be a weak order. A change costs O(log g) in a group of g elements, and moves at most one other element in or
// out.
//
// Such an aggregate has no inverse ("Data Cube", Gray et al., 1997, on deletes and holistic functions), so the operator holds the
// whole group. It uses two AVL trees ("An algorithm for the organization of information", Adelson-Velsky and Landis, 1962): one
// for the n greatest, and one for the rest, whose greatest element is the next to move up.
func TopBy[K comparable, E any](name string, in Node[E], by func(E) K, n int, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare("top-by", name, in.spec)
	s.param = fmt.Sprintf("n=%d", n)
	s.addProblemIf(by == nil || cmp == nil, "one of its functions is nil")
	s.addProblemIf(n < 1, fmt.Sprintf("it keeps the %d greatest of each group; it must keep at least 1", n))
	return node[Entry[K, E]](s, buildTop("TopBy", boxedFunc(by), n, boxedOrder(cmp), entries[K, E]()))
}

// MaxBy groups the elements of in by the key that by returns, and keeps the greatest element of each group by cmp. If several are
// greatest, it keeps the one with the least encoding. An element counts once, whatever its weight. by and cmp must be pure, and
// cmp must be a weak order. A change costs O(log g) in a group of g. MaxBy is TopBy with n = 1, and comes from the same papers.
func MaxBy[K comparable, E any](name string, in Node[E], by func(E) K, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare("max-by", name, in.spec)
	s.addProblemIf(by == nil || cmp == nil, "one of its functions is nil")
	return node[Entry[K, E]](s, buildTop("MaxBy", boxedFunc(by), 1, boxedOrder(cmp), entries[K, E]()))
}

// MinBy groups the elements of in by the key that by returns, and keeps the least element of each group by cmp. If several are
// least, it keeps the one with the least encoding. Otherwise it is like MaxBy.
func MinBy[K comparable, E any](name string, in Node[E], by func(E) K, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare("min-by", name, in.spec)
	s.addProblemIf(by == nil || cmp == nil, "one of its functions is nil")
	return node[Entry[K, E]](s, buildTop("MinBy", boxedFunc(by), 1, reversed(boxedOrder(cmp)), entries[K, E]()))
}

//go:noinline
func reversed(cmp func(a, b any) int) func(a, b any) int {
	return func(a, b any) int { return cmp(b, a) }
}

//go:noinline
func buildTop(op string, by func(any) any, n int, cmp func(a, b any) int, entry twoParts) builder {
	return buildCore(func(in, _ codec) core {
		return &topBy{op: op, by: by, n: n, cmp: cmp, entry: entry, codec: in, seen: weights{codec: in}, groups: make(map[any]*rankedGroup)}
	})
}

// topBy is the core (the logic, see operator.go) of TopBy, MaxBy and MinBy. With an unlimited n, it is also the core of OrderBy and
// StoreBy. Its output is the top n elements of each group.
type topBy struct {
	op      string // the operator's name, for messages
	by      func(any) any
	n       int
	cmp     func(a, b any) int
	entry   twoParts
	codec   codec
	seen    weights // the input, so that an element counts once whatever its weight
	groups  map[any]*rankedGroup
	topSize int // the total size of the top trees of all groups

	a, b []byte // buffers for the encodings of elements that cmp considers equal
}

// rankedGroup is one group. top has its n greatest elements, and rest has the others.
type rankedGroup struct{ top, rest tree }

// order is a total order. It compares by cmp, and breaks ties by treating the element with the lesser encoding as greater.
func (t *topBy) order(a, b any) int {
	if !keyedByEncoding(t.codec) && a == b { // equal, whatever cmp returns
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
	if err := t.seen.checkRange(in); err != nil {
		return nil, err
	}

	var out []item
	for _, it := range in {
		*steps++
		switch t.seen.addDistinct(it.Elem, it.Weight) {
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
		mustEqualItself(k, t.op)
		g = new(rankedGroup)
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
		t.topSize--
		out = append(out, item{t.entry.combine(k, last), -1})
	}

	g.top.insert(e, t.order, steps)
	t.topSize++
	return append(out, item{t.entry.combine(k, e), +1})
}

func (t *topBy) leave(out []item, e any, steps *int64) []item {
	*steps++
	k := t.by(e)
	g := t.groups[k]
	if g == nil {
		panic(notPureMessage(t.op))
	}

	if t.order(e, g.top.min(steps)) < 0 {
		t.remove(&g.rest, e, steps)
		return out
	}

	t.remove(&g.top, e, steps)
	t.topSize--
	out = append(out, item{t.entry.combine(k, e), -1})
	if g.rest.n > 0 {
		next := g.rest.max(steps)
		t.remove(&g.rest, next, steps)
		g.top.insert(next, t.order, steps)
		t.topSize++
		out = append(out, item{t.entry.combine(k, next), +1})
	}

	if g.top.n == 0 {
		delete(t.groups, k)
	}

	return out
}

// remove removes an element that must be in the tree if the application's functions are pure and consistent. It panics otherwise,
// because continuing would silently corrupt the view.
func (t *topBy) remove(from *tree, e any, steps *int64) {
	if !from.remove(e, t.order, steps) {
		panic("flow: a function given to " + t.op + " is not pure, or its cmp is not an order: an element that is there was not found")
	}
}

func (t *topBy) savedInput() iter.Seq[item] { return t.seen.all() }

func (t *topBy) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, g := range t.groups {
			if !g.top.each(func(e any) bool { return yield(item{t.entry.combine(k, e), 1}) }) {
				return
			}
		}
	}
}

func (t *topBy) len() int { return t.topSize }

func (t *topBy) entries() int {
	// Every distinct element is in exactly one tree.
	return len(t.seen.byKey) + t.seen.positive + len(t.groups)
}
