package flow

// CountBy groups the elements of in by the key that by returns, and counts each group. The output has one entry for
// every group that is not empty. Equal elements count once, unless in is wrapped in [All]. by must be pure. A change
// costs O(1).
//
// A count is a distributive aggregate with an inverse, in the terms of "Data Cube" (Gray et al., Data Mining and
// Knowledge Discovery 1, 1997), so the operator adds and subtracts. When a count changes, the old entry is removed and the new
// one is added, as in "DBSP" (Budiu et al., VLDB 2023).
func CountBy[K comparable, E any](name string, in Node[E], by func(E) K) Node[Entry[K, int64]] {
	s := declare("count-by", name, in.spec)
	s.addProblemIf(by == nil, "its function is nil")
	return node[Entry[K, int64]](s, buildCount(s, boxedFunc(by), entries[K, int64]()))
}

//go:noinline
func buildCount(s *Spec, by func(any) any, entry twoParts) builder {
	return buildTotal(s, func() *groupFold {
		return &groupFold{op: "CountBy", by: by, newGroup: func() group { return new(count) }, entry: entry, groups: make(map[any]group)}
	})
}

// count is a group that stores only its size.
type count int64

func (c *count) enter(any, *int64) { *c++ }

func (c *count) leave(any, *int64) bool {
	*c--
	return true
}

func (c *count) empty() bool { return *c == 0 }
func (c *count) value() any  { return int64(*c) }
