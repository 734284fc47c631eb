package flow

import (
	"bytes"
	"iter"
	"slices"
)

// CountTogether counts, for each unordered pair of different items, the groups that hold both. An element e of in
// says that group(e) holds item(e). The output has one entry for every pair that some group holds, with the lesser
// item by cmp first. If cmp returns 0, the order that gives the entry the lesser encoding is used. A group holds an
// item once, however many elements and weights say so. group, item and cmp must be pure.
//
// An item that enters or leaves a group of g items costs O(g), which is the number of counts that it changes. The operator is the
// join of in with itself on the group, followed by a count by pair. It stores the counts, but not the pairs of each group.
// Item-to-item recommendations begin with such counts ("Amazon.com Recommendations", Linden, Smith, York, IEEE Internet Computing
// 7, 2003). Join and count are those of "DBSP" (Budiu et al., VLDB 2023), with the distinct before them.
func CountTogether[G, I comparable, E any](name string, in Node[E], group func(E) G, item func(E) I, cmp func(a, b I) int) Node[Entry[Pair[I, I], int64]] {
	s := declare("count-together", name, in.spec)
	s.addProblemIf(group == nil || item == nil || cmp == nil, "one of its functions is nil")
	entry := func(a, b any, n int64) any { return Entry[Pair[I, I], int64]{Pair[I, I]{as[I](a), as[I](b)}, n} }
	return node[Entry[Pair[I, I], int64]](s, buildCooccurrence(boxedFunc(group), boxedFunc(item), boxedOrder(cmp), entry))
}

//go:noinline
func buildCooccurrence(group, item func(any) any, cmp func(a, b any) int, entry func(a, b any, n int64) any) builder {
	return buildCore(func(in, out codec) core {
		return &cooccurrence{
			group: group, item: item, cmp: cmp, entry: entry, codec: out, seen: weights{codec: in}, checks: purityCheck{digester: digester{codec: in}},
			numbers: make(map[any]uint32), groups: make(map[any][]member), counts: make(map[uint64]int64),
		}
	})
}

// cooccurrence is the core (the logic, see operator.go) of CountTogether. Pairs take most of its memory, so it gives each item a
// number, and keeps the counts in a map of plain integers. Here an item is what the application's function returns, not the type
// item.
type cooccurrence struct {
	group func(any) any
	item  func(any) any
	cmp   func(a, b any) int
	entry func(a, b any, n int64) any
	codec codec

	seen       weights // the input, so that an element counts once whatever its weight
	checks     purityCheck
	numbers    map[any]uint32
	items      []numberedItem // by number
	free       []uint32       // unused numbers
	groups     map[any][]member
	numMembers int              // sum of the sizes of all groups
	counts     map[uint64]int64 // indexed by pairOf; the output is enumerated from it
}

type numberedItem struct {
	item   any
	groups int // the number of groups that hold the item
}

// member is an item in a group. The members of a group are sorted by number.
type member struct {
	number   uint32
	supports int // the number of distinct elements that put the item in the group
}

// pairOf returns the map key of an unordered pair of numbers.
func pairOf(a, b uint32) uint64 { return uint64(min(a, b))<<32 | uint64(max(a, b)) }

func (t *cooccurrence) apply(in []item, steps *int64) ([]item, error) {
	if err := t.seen.checkRange(in); err != nil {
		return nil, err
	}

	before := make(map[uint64]int64) // the old counts of the pairs that this batch touches
	var unused []uint32              // items that left their last group, though the batch may add them again
	for _, it := range in {
		*steps++
		switch t.seen.addDistinct(it.Elem, it.Weight) {
		case +1:
			t.enter(it.Elem, before, steps)
		case -1:
			unused = t.leave(it.Elem, before, unused, steps)
		}
	}

	out := t.finishBatch(before, steps)

	// Numbers are released only now, because the entries of the removed pairs were looked up by number.
	for _, n := range unused {
		t.release(n)
	}

	return out, nil
}

func (t *cooccurrence) enter(e any, before map[uint64]int64, steps *int64) {
	*steps += 2
	g, i := t.group(e), t.item(e)
	mustEqualItself(g, "CountTogether")
	mustEqualItself(i, "CountTogether")
	t.checks.move(e, true, g, i)
	n := t.number(i)
	members := t.groups[g]
	index, found := findMember(members, n)
	if found {
		members[index].supports++
		return
	}

	t.addToCounts(members, n, +1, before, steps)
	t.groups[g] = slices.Insert(members, index, member{n, 1})
	t.numMembers++
	t.items[n].groups++
}

func (t *cooccurrence) leave(e any, before map[uint64]int64, unused []uint32, steps *int64) []uint32 {
	*steps += 2
	g, i := t.group(e), t.item(e)
	n, known := t.numbers[i]
	members := t.groups[g]
	index, found := findMember(members, n)
	if !known || !found || !t.checks.move(e, false, g, i) {
		panic(notPureMessage("CountTogether"))
	}

	if members[index].supports > 1 {
		members[index].supports--
		return unused
	}

	members = slices.Delete(members, index, index+1)
	t.addToCounts(members, n, -1, before, steps)
	if len(members) == 0 {
		delete(t.groups, g)
	} else {
		t.groups[g] = members
	}

	t.numMembers--
	t.items[n].groups--
	if t.items[n].groups == 0 {
		unused = append(unused, n)
	}

	return unused
}

// addToCounts adds delta to the count of each pair of n with one of others.
func (t *cooccurrence) addToCounts(others []member, n uint32, delta int64, before map[uint64]int64, steps *int64) {
	*steps += int64(len(others))
	for _, m := range others {
		pair := pairOf(n, m.number)
		oldCount := t.counts[pair]
		if _, ok := before[pair]; !ok {
			before[pair] = oldCount
		}

		if oldCount+delta == 0 {
			delete(t.counts, pair)
		} else {
			t.counts[pair] = oldCount + delta
		}
	}
}

// finishBatch returns, for each count that a batch has changed, the removal of the old entry and the addition of the new one.
func (t *cooccurrence) finishBatch(before map[uint64]int64, steps *int64) (out []item) {
	for pair, oldCount := range before {
		*steps++
		newCount := t.counts[pair]
		if newCount != oldCount && oldCount != 0 {
			out = append(out, item{t.entryOf(pair, oldCount), -1})
		}
		if newCount != oldCount && newCount != 0 {
			out = append(out, item{t.entryOf(pair, newCount), +1})
		}
	}

	return out
}

func findMember(members []member, n uint32) (int, bool) {
	return slices.BinarySearchFunc(members, n, func(m member, n uint32) int {
		return int(int64(m.number) - int64(n))
	})
}

// number returns the number of item i, and assigns one if it has none.
func (t *cooccurrence) number(i any) uint32 {
	if n, ok := t.numbers[i]; ok {
		return n
	}

	n := uint32(len(t.items))
	if last := len(t.free) - 1; last >= 0 {
		n = t.free[last]
		t.free = t.free[:last]
		t.items[n].item = i
	} else {
		t.items = append(t.items, numberedItem{item: i})
	}

	t.numbers[i] = n
	return n
}

// release frees the number n, unless its item was added again within the batch or n is already free.
func (t *cooccurrence) release(n uint32) {
	if int(n) >= len(t.items) {
		return
	}

	i := t.items[n].item
	if m, ok := t.numbers[i]; !ok || m != n || t.items[n].groups > 0 {
		return
	}

	delete(t.numbers, i)
	t.items[n] = numberedItem{}
	if len(t.numbers) == 0 {
		t.items = nil
		t.free = nil
		return
	}

	t.free = append(t.free, n)
}

// entryOf returns the output entry of a pair with count n, with the two items in order.
func (t *cooccurrence) entryOf(pair uint64, n int64) any {
	a, b := t.items[pair>>32].item, t.items[uint32(pair)].item
	c := t.cmp(a, b)
	if c == 0 {
		c = bytes.Compare(t.codec.Append(nil, t.entry(a, b, 0)), t.codec.Append(nil, t.entry(b, a, 0)))
	}
	if c > 0 {
		a, b = b, a
	}

	return t.entry(a, b, n)
}

func (t *cooccurrence) savedInput() iter.Seq[item] { return t.seen.all() }

func (t *cooccurrence) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for p, n := range t.counts {
			if !yield(item{t.entryOf(p, n), 1}) {
				return
			}
		}
	}
}

func (t *cooccurrence) len() int { return len(t.counts) }

func (t *cooccurrence) entries() int {
	return len(t.seen.byKey) + len(t.numbers) + t.numMembers + len(t.counts)
}
