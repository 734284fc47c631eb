package flow

import (
	"bytes"
	"fmt"
	"math"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
)

// OpOrderBy is the Op of the nodes that OrderBy and StoreBy declare.
const OpOrderBy = "order-by"

// OrderBy groups the elements of in by the key that by returns, and keeps each group sorted by cmp, least first. Its output has
// all elements under their keys. Hosts read a group page by page: see Operator.Page, and package dataflow. If cmp returns 0, the
// greater encoding comes first. by and cmp must be pure, and cmp must be a weak order. A change costs O(log g) in a group of g
// elements. OrderBy is TopBy without a limit, and comes from the same papers.
//
// In a cluster, an OrderBy starts when its silo does, without waiting for a reader. If it moves to another silo, it is built
// again.
func OrderBy[K comparable, E any](name string, in Node[E], by func(E) K, cmp func(a, b E) int) Node[Entry[K, E]] {
	s := declare(OpOrderBy, name, in.spec)
	s.addProblemIf(by == nil || cmp == nil, "one of its functions is nil")
	order := boxedOrder(cmp)
	entry := entries[K, E]()
	s.order = byValues(entry, order)

	return node[Entry[K, E]](s, buildTop("OrderBy", boxedFunc(by), math.MaxInt, order, entry))
}

//go:noinline
func byValues(entry twoParts, cmp func(a, b any) int) func(a, b any) int {
	return func(a, b any) int {
		_, a = entry.split(a)
		_, b = entry.split(b)
		return cmp(a, b)
	}
}

// Order returns the order of the pages of an OrderBy or a StoreBy, and nil for any other node. It is meant for hosts.
//
// compare takes the encoded values of two entries, and returns 0 only for equal bytes. It fails if a value cannot be decoded,
// or with a *Panicked. It decodes both values, except that it remembers the last y. It is not safe for concurrent use.
func (b Bound) Order() (compare func(x, y string) (int, error)) {
	s := b.spec
	if s == nil || s.order == nil {
		return nil
	}

	key, _, _ := splitTwo(b.boxed.Append(nil, nil)) // the key of the zero entry
	text := crdt.StringCodec[string]()
	entryOf := func(value string) []byte { return appendTwo(nil, string(key), value, text, text) }
	var last string
	var decoded any // the decoded entry for last
	return func(x, y string) (order int, err error) {
		if decoded == nil || y != last {
			e, err := b.boxed.Decode(entryOf(y))
			if err != nil {
				return 0, err
			}

			last = y
			decoded = e
		}

		e, err := b.boxed.Decode(entryOf(x))
		if err != nil {
			return 0, err
		}

		defer func() {
			if v := recover(); v != nil {
				err = &Panicked{Node: s.Name, Place: s.Place, Value: v}
			}
		}()

		order = s.order(e, decoded)
		switch {
		case x == y:
			return 0, nil
		case order != 0:
			return order, nil
		case s.stored != nil:
			return bytes.Compare(entryOf(x), entryOf(y)), nil
		}

		return strings.Compare(y, x), nil
	}
}

// Page calls each with the encoded entries of one group of an OrderBy, in order, until each returns false. from is an encoded
// entry whose key identifies the group. If after is true, the entries up to and including from are skipped, whether or not from
// is in the group. Page returns the size of the group. It costs O(log g), plus O(1) per entry.
func (o *Operator) Page(from []byte, after bool, each func(entry []byte) bool) (total int, err error) {
	if o.node.Op != OpOrderBy {
		return 0, fmt.Errorf("flow: node %q is a %s and has no pages; apply an OrderBy to it", o.node.Name, o.node.Op)
	}

	defer func() {
		if v := recover(); v != nil { // cmp panicked on an entry that may be untrusted input; nothing has changed
			err = &Panicked{Node: o.node.Name, Place: o.node.Place, Value: v}
		}
	}()

	return o.engine.(*coreEngine).page(from, after, each)
}

func (s *coreEngine) page(from []byte, after bool, each func([]byte) bool) (int, error) {
	if s.broken {
		return 0, ErrBroken
	}

	first, err := s.out.Decode(from)
	if err != nil {
		return 0, fmt.Errorf("flow: the start of a page: %w", err)
	}

	return s.core.(*topBy).page(first, after, func(e any) bool { return each(s.out.Append(nil, e)) }), nil
}

func (t *topBy) page(from any, after bool, each func(entry any) bool) int {
	k, last := t.entry.split(from)
	g := t.groups[k]
	if g == nil {
		return 0
	}

	skip := func(e any) bool { return after && t.order(e, last) <= 0 }
	g.top.root.eachAfter(skip, func(e any) bool { return each(t.entry.combine(k, e)) })
	return g.top.n
}
