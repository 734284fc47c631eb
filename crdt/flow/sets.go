package flow

import "iter"

// Distinct returns the collection of the elements of in, each with weight 1, whatever its weight in the input. Folds and joins do not
// need it, because they count an element once. Use it if you read weights, or to stop changes of weight from propagating. A
// change costs O(1). Distinct is the incremental distinct of "DBSP" (Budiu et al., VLDB 2023, section 4), which passes on only
// the changes that make a weight positive, or no longer positive.
func Distinct[E any](name string, in Node[E]) Node[E] {
	s := declare("distinct", name, in.spec)
	return node[E](s, buildDistinct)
}

func buildDistinct(inputs []codec, output codec) engine {
	return buildCore(func(in, _ codec) core { return &distinct{weights{codec: in}} })(inputs, output)
}

type distinct struct{ seen weights }

func (d *distinct) apply(in []item, steps *int64) ([]item, error) {
	if err := d.seen.checkRange(in); err != nil {
		return nil, err
	}

	var out []item
	for _, it := range in {
		*steps++
		if c := d.seen.addDistinct(it.Elem, it.Weight); c != 0 {
			out = append(out, item{it.Elem, int64(c)})
		}
	}

	return out, nil
}

func (d *distinct) savedInput() iter.Seq[item] { return d.seen.all() }

func (d *distinct) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for it := range d.seen.all() {
			if it.Weight > 0 && !yield(item{it.Elem, 1}) {
				return
			}
		}
	}
}

func (d *distinct) len() int     { return d.seen.positive }
func (d *distinct) entries() int { return len(d.seen.byKey) }

// Intersection returns the collection of the elements that are in both a and b, each with weight 1. An element that one side
// removes leaves the output, whatever its weight on the other, and returns when that side adds it again. A change costs
// O(1). In "DBSP" (Budiu et al., VLDB 2023, section 4) this is a join on the whole element. Here, as in DifferenceNonMonotone,
// the operator holds both inputs with their weights and passes on only the changes that make an element enter or leave, which
// needs no pairs.
func Intersection[E any](name string, a, b Node[E]) Node[E] {
	s := declare("intersection", name, a.spec, b.spec)
	return node[E](s, buildIntersection)
}

// DifferenceNonMonotone returns the collection of the elements that are in a and not in b, each with weight 1. A
// change costs O(1). It is the difference of Z-sets followed by a distinct of "DBSP" (Budiu et al., VLDB 2023,
// section 4), on inputs that are distinct themselves.
//
// The difference is not monotone: adding an element to b removes it from the output, and removing it from b brings it back. While
// changes of b are in flight, the view still holds elements that b already has. So an element in the view may never have been in
// the difference of a and b at any one moment: do nothing irreversible because you see it here. A [Gate] or a [Network] applies
// both inputs at a common frontier, which prevents this where the delay comes from two paths of one source.
//
// The view always matches the changes of a and b that have arrived, in whatever order they came. Once both inputs have stopped
// changing, it is their difference.
func DifferenceNonMonotone[E any](name string, a, b Node[E]) Node[E] {
	s := declare("difference-non-monotone", name, a.spec, b.spec)
	return node[E](s, buildDifference)
}

func buildIntersection(inputs []codec, output codec) engine {
	return buildPerPort(func([]codec) perPortCore { return newSetOperation(true, output) })(inputs, output)
}

func buildDifference(inputs []codec, output codec) engine {
	return buildPerPort(func([]codec) perPortCore { return newSetOperation(false, output) })(inputs, output)
}

// setOperation is the perPortCore of Intersection and DifferenceNonMonotone. If inSecond is true, its output is the elements of
// the first input that are also in the second. Otherwise its output is the elements of the first input that are not in the
// second.
type setOperation struct {
	inSecond bool
	sides    [2]weights
	both     int // elements that are present on both sides
}

func newSetOperation(inSecond bool, c codec) *setOperation {
	return &setOperation{inSecond: inSecond, sides: [2]weights{{codec: c}, {codec: c}}}
}

func (m *setOperation) apply(port int, in []item, steps *int64) (out []item, err error) {
	own, other := &m.sides[port], &m.sides[1-port]
	if err := own.checkRange(in); err != nil {
		return nil, err
	}

	for _, it := range in {
		*steps++
		change := own.addDistinct(it.Elem, it.Weight)
		if change == 0 {
			continue
		}

		*steps++
		inOther := other.weight(it.Elem) > 0
		if inOther {
			m.both += change
		}

		switch {
		// The output changes as this input does: for the first input if the element belongs in the output, and for the
		// second input of an intersection if the first has the element.
		case port == 0 && inOther == m.inSecond, port == 1 && inOther && m.inSecond:
			out = append(out, item{it.Elem, int64(change)})
		case port == 1 && inOther: // an element that enters the second input leaves the difference
			out = append(out, item{it.Elem, int64(-change)})
		}
	}

	return out, nil
}

func (m *setOperation) discardOutput(bool) {} // its output is no larger than its inputs

func (m *setOperation) has(e any) bool {
	return m.sides[0].weight(e) > 0 && (m.sides[1].weight(e) > 0) == m.inSecond
}

func (m *setOperation) savedInput(port int) iter.Seq[item] { return m.sides[port].all() }

func (m *setOperation) all() iter.Seq[item] {
	return func(yield func(item) bool) {
		for it := range m.sides[0].all() {
			if m.has(it.Elem) && !yield(item{it.Elem, 1}) {
				return
			}
		}
	}
}

func (m *setOperation) len() int {
	if m.inSecond {
		return m.both
	}
	return m.sides[0].positive - m.both
}

func (m *setOperation) entries() int { return len(m.sides[0].byKey) + len(m.sides[1].byKey) }
