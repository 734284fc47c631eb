package flow

import "iter"

// This file is the logic that CountBy, SumBy, AverageBy and FoldBy share. A group is the elements with one key. For each batch,
// groupFold lets elements enter or leave their groups, and remembers each touched group's old value. At the end it emits the old
// entry with weight -1 and the new entry with +1. The implementations of group compute the values: count.go, sum.go and fold.go.

// group is the state that a fold keeps for one group of elements, from which it computes the group's value. The parameter steps
// counts accesses to indexes, for Work.Steps.
type group interface {
	enter(e any, steps *int64)
	leave(e any, steps *int64) (found bool)
	empty() bool
	value() any // valid only if the group is not empty
}

// groupFold folds each group of elements to a value: one entry for every group that is not empty. An
// element counts once, whatever its weight.
type groupFold struct {
	op          string // the operator's name, for messages
	by          func(any) any
	valueOf     func(any) int128 // returns the amount that an element adds to a sum; nil in other folds
	newGroup    func() group
	entry       twoParts
	indexed     bool // groups hold each of their elements. Otherwise they get only the amounts
	encodedKeys bool // == cannot compare the entries (keys.go), so only their encodings show whether a value has changed

	seen   weights // the input, so that an element counts once whatever its weight
	groups map[any]group
	checks purityCheck // used only if indexed is false
}

// touchedGroup is a group that a batch changes, with its value before the batch if it had one.
type touchedGroup struct {
	key     any
	group   group
	value   any
	existed bool
}

// maxLinearGroups is the largest number of touched groups that are searched linearly. Beyond it, touchedGroups builds an index.
const maxLinearGroups = 4

// touchedGroups are the groups that one batch changes.
type touchedGroups struct {
	all   []touchedGroup
	index map[any]group // nil while there are at most maxLinearGroups groups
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
	case len(t.all) > maxLinearGroups:
		t.index = make(map[any]group)
		for _, g := range t.all {
			t.index[g.key] = g.group
		}
	}
}

func (f *groupFold) apply(in []item, steps *int64) ([]item, error) {
	if err := f.seen.checkRange(in); err != nil {
		return nil, err
	}

	touched := touchedGroups{all: make([]touchedGroup, 0, min(len(in), maxLinearGroups))}
	for _, it := range in {
		*steps++
		if d := f.seen.addDistinct(it.Elem, it.Weight); d != 0 {
			f.move(it.Elem, d > 0, &touched, steps)
		}
	}

	return f.finishBatch(in[:0], touched.all, steps), nil
}

// move adds an element to its group or removes it from the group.
func (f *groupFold) move(e any, enters bool, touched *touchedGroups, steps *int64) {
	*steps++
	key, amount := f.by(e), any(nil)
	g := f.touch(key, touched)

	if f.valueOf != nil {
		amount = f.valueOf(e)
	}

	if !f.indexed {
		if !f.checks.move(e, enters, key, amount) {
			panic(notPureMessage(f.op))
		}
		e = amount
	}

	if enters {
		g.enter(e, steps)
	} else if g.empty() || !g.leave(e, steps) {
		panic(notPureMessage(f.op))
	}
}

// touch returns the group of a key, creating it if necessary. A new group is added to f.groups only when the batch ends.
func (f *groupFold) touch(key any, touched *touchedGroups) group {
	if g := touched.find(key); g != nil {
		return g
	}

	t := touchedGroup{key: key}
	t.group, t.existed = f.groups[key]
	if t.existed {
		t.value = t.group.value()
	} else {
		mustEqualItself(key, f.op)
		t.group = f.newGroup()
	}

	touched.add(t)
	return t.group
}

// finishBatch ends a batch. For each group that has changed, it appends the removal of the old entry and the addition of the new
// one.
func (f *groupFold) finishBatch(out []item, touched []touchedGroup, steps *int64) []item {
	for _, old := range touched {
		*steps++
		var v any
		exists := !old.group.empty()
		if !exists {
			delete(f.groups, old.key)
		} else {
			v = old.group.value()
			if !old.existed {
				f.groups[old.key] = old.group
			}
		}

		// Skip an entry that is unchanged. If the entries cannot be compared with == (encodedKeys), both are emitted. If
		// they are equal, they cancel when the batch is encoded.
		if exists == old.existed && !f.encodedKeys && v == old.value {
			continue
		}

		if old.existed {
			out = append(out, item{f.entry.combine(old.key, old.value), -1})
		}
		if exists {
			out = append(out, item{f.entry.combine(old.key, v), +1})
		}
	}

	return out
}

func (f *groupFold) savedInput() iter.Seq[item] { return f.seen.all() }

func (f *groupFold) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for k, g := range f.groups {
			if !yield(item{f.entry.combine(k, g.value()), 1}) {
				return
			}
		}
	}
}

func (f *groupFold) len() int { return len(f.groups) }

func (f *groupFold) entries() int {
	n := len(f.seen.byKey) + len(f.groups)
	if f.indexed {
		n += f.seen.positive
	}
	return n
}
