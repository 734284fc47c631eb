package flow

import "iter"

// This file is the logic that CountBy, SumBy, AverageBy and FoldBy share. A group is the elements with one key. For each
// batch, groupFold lets elements enter or leave their groups, and remembers each touched group's old value. At the end it
// puts out the old entry with weight -1 and the new entry with +1. The implementations of group compute the values:
// count.go, sum.go and fold.go.

// group is what a fold holds of one group of elements, and its value.
type group interface {
	enter(e any, steps *int64)
	leave(e any, steps *int64) (found bool)
	empty() bool
	value() any // of a group that is not empty
}

// groupFold folds each group of elements to a value: one entry for every group that is not empty. An
// element counts once, whatever its weight.
type groupFold struct {
	op      string // for messages
	by      func(any) any
	of      func(any) int128 // the amount of an element in a sum; nil in other folds
	fresh   func() group
	entry   twoParts
	indexed bool // groups hold each of their elements. Otherwise they get only the amounts
	records bool // the entries are records, so only the encoding of a batch tells whether a value has changed

	seen   weights // the input, so that an element counts once whatever its weight
	groups map[any]group
	checks checklist // unless it is indexed
}

// touchedGroup is a group that a batch changes, with its value before the batch if it had one.
type touchedGroup struct {
	key   any
	group group
	value any
	was   bool
}

// fewGroups is up to how many groups of a batch are searched one by one.
const fewGroups = 4

// touchedGroups are the groups of one batch.
type touchedGroups struct {
	all   []touchedGroup
	index map[any]group // nil while there are few
}

func (t *touchedGroups) find(key any) group {
	if t.index != nil {
		return t.index[key]
	}

	for i := range t.all {
		if t.all[i].key == key {
			return t.all[i].group
		}
	}

	return nil
}

func (t *touchedGroups) add(g touchedGroup) {
	t.all = append(t.all, g)
	switch {
	case t.index != nil:
		t.index[g.key] = g.group
	case len(t.all) > fewGroups:
		t.index = make(map[any]group)
		for _, g := range t.all {
			t.index[g.key] = g.group
		}
	}
}

func (f *groupFold) apply(in []item, steps *int64) ([]item, error) {
	if err := f.seen.admit(in); err != nil {
		return nil, err
	}

	touched := touchedGroups{all: make([]touchedGroup, 0, min(len(in), fewGroups))}
	for _, it := range in {
		*steps++
		if d := f.seen.cross(it.Elem, it.Weight); d != 0 {
			f.move(it.Elem, d > 0, &touched, steps)
		}
	}

	return f.replaced(in[:0], touched.all, steps), nil
}

// move has an element enter or leave its group.
func (f *groupFold) move(e any, enters bool, touched *touchedGroups, steps *int64) {
	*steps++
	key, amount := f.by(e), any(nil)
	g := f.touch(key, touched)

	if f.of != nil {
		amount = f.of(e)
	}

	if !f.indexed {
		if !f.checks.move(e, enters, key, amount) {
			panic(notPure(f.op))
		}
		e = amount
	}

	if enters {
		g.enter(e, steps)
	} else if g.empty() || !g.leave(e, steps) {
		panic(notPure(f.op))
	}
}

// touch returns the group of a key, which may be new. The operator holds a new group only when the batch ends.
func (f *groupFold) touch(key any, touched *touchedGroups) group {
	if g := touched.find(key); g != nil {
		return g
	}

	t := touchedGroup{key: key}
	t.group, t.was = f.groups[key]
	if t.was {
		t.value = t.group.value()
	} else {
		mustFind(key, f.op)
		t.group = f.fresh()
	}

	touched.add(t)
	return t.group
}

// replaced ends a batch. For each group that has changed, it appends the death of the old entry and the birth of the new one.
func (f *groupFold) replaced(out []item, touched []touchedGroup, steps *int64) []item {
	for _, old := range touched {
		*steps++
		var v any
		is := !old.group.empty()
		if !is {
			delete(f.groups, old.key)
		} else {
			v = old.group.value()
			if !old.was {
				f.groups[old.key] = old.group
			}
		}

		// The entry is unchanged. Records cannot be compared by ==, so both entries are put out, and cancel when the batch
		// is encoded if they are equal.
		if is == old.was && !f.records && v == old.value {
			continue
		}

		if old.was {
			out = append(out, item{f.entry.of(old.key, old.value), -1})
		}
		if is {
			out = append(out, item{f.entry.of(old.key, v), +1})
		}
	}

	return out
}

func (f *groupFold) kept() iter.Seq[item] { return f.seen.all() }

func (f *groupFold) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, g := range f.groups {
			if !yield(item{f.entry.of(k, g.value()), 1}) {
				return
			}
		}
	}
}

func (f *groupFold) len() int { return len(f.groups) }

func (f *groupFold) entries() int {
	n := len(f.seen.of) + len(f.groups)
	if f.indexed {
		n += f.seen.positive
	}
	return n
}
