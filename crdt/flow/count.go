package flow

import "iter"

// CountBy groups the elements of in by the key that by returns, and counts each group. The output has one entry for
// every group that is not empty. An element counts once, whatever its weight. by must be pure. A change costs O(1).
//
// A count is a distributive aggregate with an inverse, in the terms of "Data Cube" (Gray et al., Data Mining and
// Knowledge Discovery 1, 1997), so the operator adds and subtracts. When a count changes, the old entry dies and the
// new one is born, as in "DBSP" (Budiu et al., VLDB 2023).
func CountBy[K, E comparable](name string, in Node[E], by func(E) K) Node[Entry[K, int64]] {
	s := declare("count-by", name, in.spec)
	s.refuse(by == nil, "its function is nil")
	entry := func(k any, n int64) any { return Entry[K, int64]{as[K](k), n} }
	return node[Entry[K, int64]](s, buildCount(boxedFunc(by), entry))
}

//go:noinline
func buildCount(by func(any) any, entry func(k any, n int64) any) builder {
	return buildStage(func(_, _ codec) core { return &countBy{by: by, entry: entry, counts: make(map[any]int64)} })
}

type countBy struct {
	by     func(any) any
	entry  func(k any, n int64) any
	seen   weights       // distinct: who counts already
	counts map[any]int64 // positive only; the output is enumerated from it
}

func (c *countBy) apply(in []item, steps *int64) ([]item, error) {
	if err := c.seen.admit(in); err != nil {
		return nil, err
	}
	before := make(map[any]int64) // of the groups that this batch touches
	for _, it := range in {
		*steps++
		d := c.seen.cross(it.Elem, it.Weight)
		if d == 0 {
			continue
		}
		*steps++
		k := c.by(it.Elem)
		mustFind(k, "CountBy")
		bump(c.counts, before, k, int64(d))
	}
	return replaced(c.counts, before, steps, c.entry), nil
}

// bump changes a count, which is absent while zero, and remembers what it was before the batch.
func bump[K comparable](counts, before map[K]int64, k K, by int64) {
	was := counts[k]
	if _, ok := before[k]; !ok {
		before[k] = was
	}
	if was+by == 0 {
		delete(counts, k)
	} else {
		counts[k] = was + by
	}
}

// replaced gives the old entry of each count that a batch changed to death and the new one to birth.
func replaced[K comparable](counts, before map[K]int64, steps *int64, entry func(K, int64) any) []item {
	out := make([]item, 0, 2*len(before))
	for k, was := range before {
		*steps++
		is := counts[k]
		if is == was {
			continue
		}
		if was != 0 {
			out = append(out, item{entry(k, was), -1})
		}
		if is != 0 {
			out = append(out, item{entry(k, is), +1})
		}
	}
	return out
}

func (c *countBy) kept() iter.Seq[item] { return c.seen.all() }

func (c *countBy) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, n := range c.counts {
			if !yield(item{c.entry(k, n), 1}) {
				return
			}
		}
	}
}

func (c *countBy) len() int     { return len(c.counts) }
func (c *countBy) entries() int { return len(c.seen.of) + len(c.counts) }
