package flow

import "iter"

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
	fresh   func() group
	entry   halves
	indexed bool // groups hold each of their elements

	seen   weights // distinct
	groups map[any]group
}

// valueBefore is a group's value before a batch, if it had one.
type valueBefore struct {
	value any
	was   bool
}

func (f *groupFold) apply(in []item, steps *int64) ([]item, error) {
	if err := f.seen.admit(in); err != nil {
		return nil, err
	}
	before := make(map[any]valueBefore) // of the groups that this batch touches
	for _, it := range in {
		*steps++
		d := f.seen.cross(it.Elem, it.Weight)
		if d == 0 {
			continue
		}
		*steps++
		k := f.by(it.Elem)
		g, ok := f.groups[k]
		if _, touched := before[k]; !touched {
			var v valueBefore
			if ok {
				v = valueBefore{g.value(), true}
			}
			before[k] = v
		}
		if d > 0 {
			if !ok {
				mustFind(k, f.op)
				g = f.fresh()
				f.groups[k] = g
			}
			g.enter(it.Elem, steps)
			continue
		}
		if !ok || !g.leave(it.Elem, steps) {
			panic(notPure(f.op))
		}
		if g.empty() {
			delete(f.groups, k)
		}
	}
	return f.replaced(before, steps), nil
}

// replaced gives the old entry of each group that changed to death and the new one to birth.
func (f *groupFold) replaced(before map[any]valueBefore, steps *int64) []item {
	out := make([]item, 0, 2*len(before))
	for k, old := range before {
		*steps++
		g, is := f.groups[k]
		var v any
		if is {
			v = g.value()
		}
		if is == old.was && v == old.value {
			continue
		}
		if old.was {
			out = append(out, item{f.entry.of(k, old.value), -1})
		}
		if is {
			out = append(out, item{f.entry.of(k, v), +1})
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
