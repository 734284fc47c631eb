package flow

import (
	"fmt"
	"math"
)

// OpOrderBy is the Op of the nodes that OrderBy and StoreBy declare.
const OpOrderBy = "order-by"

// OrderBy groups the elements of in by the key that by returns, and keeps each group sorted by cmp, least first. Its output has
// all elements under their keys. Hosts read a group page by page: see Operator.Page, and package dataflow. If cmp returns 0,
// the greater encoding comes first. by and cmp must be pure, and cmp must be a weak order. A change costs O(log g) in a group of
// g. OrderBy is TopBy without a limit, and has the same source.
func OrderBy[K, E comparable](name string, in Node[E], by func(E) K, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare(OpOrderBy, name, in.spec)
	s.refuse(by == nil || cmp == nil, "one of its functions is nil")
	s.build = buildTop("OrderBy", by, math.MaxInt, cmp)
	return Node[Entry[K, E]]{s}
}

// Page calls each with the encoded entries of one group of an OrderBy, in order, until it returns false. from is an encoded
// entry whose key names the group. With after, the entries up to from are left out, whether from is in the group or not. Page
// returns the size of the group. It costs O(log g), and O(1) for each entry.
func (o *Operator) Page(from []byte, after bool, each func(entry []byte) bool) (total int, err error) {
	p, ok := o.e.(interface {
		page([]byte, bool, func([]byte) bool) (int, error)
	})
	if !ok || o.node.Op != OpOrderBy {
		return 0, fmt.Errorf("flow: node %q is a %s and has no pages; put an OrderBy behind it", o.node.Name, o.node.Op)
	}
	defer func() {
		if v := recover(); v != nil { // of cmp, at an entry that anybody may have made up; nothing has changed
			err = &Panicked{Node: o.node.Name, Place: o.node.Place, Value: v}
		}
	}()
	return p.page(from, after, each)
}

func (s *stage[A, B]) page(from []byte, after bool, each func([]byte) bool) (int, error) {
	if s.broken {
		return 0, ErrBroken
	}
	first, err := s.out.Decode(from)
	if err != nil {
		return 0, fmt.Errorf("flow: the start of a page: %w", err)
	}
	groups := s.core.(interface {
		page(B, bool, func(B) bool) int
	})
	return groups.page(first, after, func(e B) bool { return each(s.out.Append(nil, e)) }), nil
}

func (t *topBy[K, E]) page(from Entry[K, E], after bool, each func(Entry[K, E]) bool) int {
	g := t.groups[from.Key]
	if g == nil {
		return 0
	}
	skips := func(e E) bool { return after && t.order(e, from.Value) <= 0 }
	g.top.root.from(skips, func(e E) bool { return each(Entry[K, E]{from.Key, e}) })
	return g.top.n
}
