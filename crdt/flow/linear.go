package flow

import "iter"

// Map returns the collection of f(e) for all elements e of in. f need not be injective: an element of the output has
// the sum of the weights of all elements that f maps to it, and stays while one of them does. f must be pure. A
// change costs O(1).
//
// Map is projection with the counts of derivations of "Maintaining Views Incrementally" (Gupta, Mumick,
// Subrahmanian, SIGMOD 1993), and a linear operator of "DBSP" (Budiu et al., VLDB 2023, section 4).
func Map[A, B any](name string, in Node[A], f func(A) B) Node[B] {
	s := declare("map", name, in.spec)
	s.refuse(f == nil, "its function is nil")
	return node[B](s, buildMap(s, boxedFunc(f)))
}

// FlatMap returns the collection of everything that f(e) yields for the elements e of in. An element of the output
// has the sum of the weights of all elements that yield it, counted each time that they do, and stays while one of
// them does. f must be pure, and the sequence that it returns must be finite and the same each time. A change costs
// O(what f yields). FlatMap is a linear operator of "DBSP", as Map is.
func FlatMap[A, B any](name string, in Node[A], f func(A) iter.Seq[B]) Node[B] {
	s := declare("flat-map", name, in.spec)
	s.refuse(f == nil, "its function is nil")
	return node[B](s, buildFlat(s, func(a any, each func(any)) {
		for b := range f(as[A](a)) {
			each(b)
		}
	}))
}

// Filter returns the collection of the elements of in for which keep returns true. keep must be pure. A change costs
// O(1). Filter is selection, a linear operator of "DBSP" (Budiu et al., VLDB 2023, section 4).
func Filter[E any](name string, in Node[E], keep func(E) bool) Node[E] {
	s := declare("filter", name, in.spec)
	s.refuse(keep == nil, "its function is nil")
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
	s.refuse(len(ins) == 0, "it has no input; a union needs at least one")
	s.yields = unchanged
	return node[E](s, buildUnion)
}

func buildLinear(f func(any) (any, bool)) builder {
	return buildCore(func(_, out codec) core { return &linear{f: f, view: weights{codec: out}} })
}

//go:noinline
func buildMap(s *Spec, f func(any) any) builder {
	s.yields = func(e any, each func(any)) { each(f(e)) }
	return buildLinear(func(e any) (any, bool) { return f(e), true })
}

//go:noinline
func buildFilter(s *Spec, keep func(any) bool) builder {
	s.yields = func(e any, each func(any)) {
		if keep(e) {
			each(e)
		}
	}
	return buildLinear(func(e any) (any, bool) { return e, keep(e) })
}

//go:noinline
func buildFlat(s *Spec, f path) builder {
	s.yields = f
	return buildCore(func(_, out codec) core { return &flat{linear{view: weights{codec: out}}, f} })
}

func unchanged(e any, each func(any)) { each(e) }

func buildUnion(inputs []codec, output codec) engine {
	return buildLinear(func(e any) (any, bool) { return e, true })(inputs, output)
}

// linear is the core of Map, Filter, Union and sources. It passes weights on element by element. It stores only its output,
// which it needs for snapshots.
type linear struct {
	f    func(any) (any, bool)
	view weights
}

func (l *linear) apply(in []item, steps *int64) ([]item, error) {
	out := in[:0]
	for _, it := range in {
		if e, ok := l.f(it.Elem); ok {
			out = append(out, item{e, it.Weight})
		}
	}
	*steps += int64(len(in) + len(out))
	return out, l.load(out)
}

// load adds to the view; after an error, a *WeightError, it has not.
func (l *linear) load(more []item) error {
	if err := l.view.admit(more); err != nil {
		return err
	}
	for _, it := range more {
		l.view.add(it.Elem, it.Weight)
	}
	return nil
}

func (l *linear) all() iter.Seq[item] { return l.view.all() }
func (l *linear) len() int            { return l.view.positive }
func (l *linear) entries() int        { return len(l.view.of) }

// flat is the core of FlatMap: a linear whose function yields any number of elements.
type flat struct {
	linear // the view; its f is not used
	f      func(e any, each func(any))
}

func (l *flat) apply(in []item, steps *int64) ([]item, error) {
	var out []item
	var weight int64
	add := func(e any) { out = append(out, item{e, weight}) }
	for _, it := range in {
		weight = it.Weight
		l.f(it.Elem, add)
	}
	*steps += int64(len(in) + len(out))
	return out, l.load(out)
}
