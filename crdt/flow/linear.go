package flow

import "iter"

// Map returns the collection of f(e) for all elements e of in. f need not be injective: an element of the output has
// the sum of the weights of all elements that f maps to it, and stays while one of them does. f should be pure. The
// operator remembers its result for as long as e stays. A change costs O(1).
//
// Map is projection with the counts of derivations of "Maintaining Views Incrementally" (Gupta, Mumick,
// Subrahmanian, SIGMOD 1993), and a linear operator of "DBSP" (Budiu et al., VLDB 2023, section 4).
func Map[A, B any](name string, in Node[A], f func(A) B) Node[B] {
	s := declare("map", name, in.spec)
	s.addProblemIf(f == nil, "its function is nil")
	return node[B](s, buildMap(s, boxedFunc(f)))
}

// FlatMap returns the collection of everything that f(e) yields for the elements e of in. An element of the output
// has the sum of the weights of all elements that yield it, counted each time that they do, and stays while one of
// them does. f should be pure, and its sequence must be finite. The operator remembers the results for as long as e
// stays. A change costs O(what f yields). FlatMap is a linear operator of "DBSP", as Map is.
func FlatMap[A, B any](name string, in Node[A], f func(A) iter.Seq[B]) Node[B] {
	s := declare("flat-map", name, in.spec)
	s.addProblemIf(f == nil, "its function is nil")

	return node[B](s, buildFlat(s, func(a any, each func(any)) {
		for b := range f(as[A](a)) {
			each(b)
		}
	}))
}

// Filter returns the collection of the elements of in for which keep returns true. keep should be pure. The operator remembers
// the result for as long as the element stays. A change costs O(1).
//
// Filter is selection, a linear operator of "DBSP" (Budiu et al., VLDB 2023, section 4).
func Filter[E any](name string, in Node[E], keep func(E) bool) Node[E] {
	s := declare("filter", name, in.spec)
	s.addProblemIf(keep == nil, "its function is nil")
	s.keep = func(e any) bool { return keep(as[E](e)) }
	return node[E](s, buildFilter(s, s.keep))
}

// Union returns the collection of the elements that are in any of ins. An element has the sum of its weights there,
// so it stays while one input holds it. A change costs O(1). Union is the sum of Z-sets in "DBSP" (Budiu et al.,
// VLDB 2023, section 4), without the distinct that follows it there.
func Union[E any](name string, ins ...Node[E]) Node[E] {
	specs := make([]*Spec, len(ins))
	for i, in := range ins {
		specs[i] = in.spec
	}

	s := declare("union", name, specs...)
	s.addProblemIf(len(ins) == 0, "it has no input; a union needs at least one")
	s.yields = unchanged

	return node[E](s, buildUnion)
}

//go:noinline
func buildMap(s *Spec, f func(any) any) builder {
	return buildFlat(s, func(e any, each func(any)) { each(f(e)) })
}

//go:noinline
func buildFilter(s *Spec, keep func(any) bool) builder {
	s.yields = func(e any, each func(any)) {
		if keep(e) {
			each(e)
		}
	}

	return buildMapping(s.yields, true)
}

//go:noinline
func buildFlat(s *Spec, f transform) builder {
	s.yields = f
	return buildMapping(f, false)
}

func buildMapping(f transform, isFilter bool) builder {
	return buildCore(func(in, out codec) core {
		m := &mapping{linear: linear{weights{codec: out}}, memo: memo{digester: digester{codec: in}, onlyEmpty: isFilter}}
		m.f = func(e any, each func(any)) { f(e, func(result any) { each(keyOf(out, result)) }) }
		return m
	})
}

func unchanged(e any, each func(any)) { each(e) }

func buildUnion(inputs []codec, output codec) engine {
	return buildCore(func(_, out codec) core { return &linear{weights{codec: out}} })(inputs, output)
}

// linear is the core (the logic, see operator.go) of Union and sources. It passes weights on element by element. It stores only its
// output (the view), which it needs for snapshots.
type linear struct{ view weights }

func (l *linear) apply(in []item, steps *int64) ([]item, error) {
	*steps += 2 * int64(len(in))
	return in, l.load(in)
}

// load adds items to the view. The only error is a *WeightError, after which the view is unchanged.
func (l *linear) load(items []item) error {
	if err := l.view.checkRange(items); err != nil {
		return err
	}

	for _, it := range items {
		l.view.add(it.Elem, it.Weight)
	}

	return nil
}

func (l *linear) all() iter.Seq[item] { return l.view.all() }
func (l *linear) len() int            { return l.view.positive }
func (l *linear) entries() int        { return len(l.view.byKey) }

// mapping is the core of Map, FlatMap and Filter. When an element leaves, the results that it produced on entering leave too.
type mapping struct {
	linear
	f    transform // yields the keyOf of each result, so that the memo and the view share its memory
	memo memo
}

func (m *mapping) apply(in []item, steps *int64) ([]item, error) {
	keys := make([]item, 0, len(in))
	for _, it := range in {
		keys = m.appendResults(keys, it)
	}

	out := keys
	if keyedByEncoding(m.view.codec) {
		out = make([]item, len(keys))
		for i, key := range keys {
			out[i] = item{mustRead([]byte(key.Elem.(string)), m.view.codec), key.Weight}
		}
	}

	*steps += int64(len(in) + len(out))
	if err := m.view.checkRange(out); err != nil {
		for _, it := range in { // Undo the changes to the memo.
			m.appendResults(nil, item{it.Elem, -it.Weight})
		}
		return nil, err
	}

	for _, key := range keys {
		m.view.addKey(key.Elem, key.Weight)
	}

	return out, nil
}

// appendResults appends the keyOf of each result of it.Elem to keys, with it.Weight. A Filter first looks for the element in its
// output, because its memo holds only the elements that it has rejected.
func (m *mapping) appendResults(keys []item, it item) []item {
	if m.memo.onlyEmpty {
		if key := keyOf(m.view.codec, it.Elem); m.view.byKey[key] != 0 {
			return append(keys, item{key, it.Weight})
		}
	}

	return m.memo.add(keys, it, m.f)
}

// load is called only to restore a state.
func (m *mapping) load(view []item) error {
	m.memo.disabled = true
	return m.linear.load(view)
}
