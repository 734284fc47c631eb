package flow

import (
	"context"
	"iter"
	"slices"
)

// All has a CountBy, SumBy or AverageBy count every contribution to in, also if several are equal:
//
//	var Paid = flow.SumBy("paid", flow.All(amounts), payer, cents)
//
// Each element that enters a Map, FlatMap or Union contributes what these and the Filters between them make of it. Lists
// and texts contribute an element as often as they have it. A set has an element once, however many replicas have added it.
// So has the output of any other operator. All declares no node, and other operators refuse it.
//
// The weights of in would not do, because they count the dots of a set. So the operator reads what comes before the first Map,
// FlatMap or Union, and calls their functions itself. It holds those elements that contribute. A change costs O(its
// contributions). This is the bag semantics of SQL's SUM(ALL x).
//
// All changes the code of its operator, so builds with and without it compute the view apart. siloctl flow shows the
// edge from the node that the operator really reads. One silo holds all elements that contribute, also of a family with
// variable.Split.
//
//go:noinline
func All[E any](in Node[E]) Node[E] { return Node[E]{allOf(in.spec)} }

// Once returns in. It tells readers, and grainc, that the operator is meant to count equal elements of in once, as
// operators do without [All]. It changes no result and no fingerprint.
//
// Other operators, such as Join and FoldBy, always take equal elements once. Keep an id in the elements that pass them,
// and wrap their input in Once to end the warning of grainc.
func Once[E any](in Node[E]) Node[E] { return in }

func allOf(in *Spec) *Spec {
	if in == nil || in.all != nil {
		return in
	}
	marked := *in
	marked.all = func(s *Spec, fold func() *groupFold) builder {
		var paths []path
		in.trace(unchanged, func(from *Spec, p path) {
			port := slices.IndexFunc(s.ports, func(o *Spec) bool { return o.Name == from.Name })
			if port < 0 {
				s.ports, paths = append(s.ports, from), append(paths, p)
				return
			}
			other := paths[port]
			paths[port] = func(e any, each func(any)) {
				other(e, each)
				p(e, each)
			}
		})
		s.Inputs[0], s.param = in, "all"
		return buildDuo(func(inputs []codec) pairing {
			t := &tally{fold: fold(), from: s.ports, paths: paths}
			for _, c := range inputs {
				t.held = append(t.held, weights{codec: c})
			}
			return t
		})
	}
	return &marked
}

// buildTotal returns the builder of a CountBy, SumBy or AverageBy.
func buildTotal(s *Spec, fold func() *groupFold) builder {
	if in := s.Inputs[0]; in != nil && in.all != nil {
		return in.all(s, fold)
	}
	return buildStage(func(in, _ codec) core {
		f := fold()
		f.seen.codec = in
		return f
	})
}

// isSequence says whether a handle is that of a list or a text, by their methods that take positions.
func isSequence(handle any) bool {
	_, isList := handle.(interface {
		Remove(ctx context.Context, pos, n int) error
	})
	_, isText := handle.(interface {
		Splice(ctx context.Context, pos, remove int, insert string) error
	})
	return isList || isText
}

// path calls each with all that some operators in a row make of e.
type path func(e any, each func(any))

// trace calls found for each way by which elements come to s: with the node where it begins, and the way from there through then.
func (s *Spec) trace(then path, found func(from *Spec, p path)) {
	if !s.merges() {
		found(s, then)
		return
	}
	for _, in := range s.Inputs {
		if in != nil {
			in.trace(func(e any, each func(any)) { s.yields(e, func(made any) { then(made, each) }) }, found)
		}
	}
}

// unfiltered returns the node that the Filters up to s begin with.
func (s *Spec) unfiltered() *Spec {
	for s.keep != nil && s.Inputs[0] != nil {
		s = s.Inputs[0]
	}
	return s
}

// merges says whether s is a Map, FlatMap or Union, or a Filter of one.
func (s *Spec) merges() bool {
	first := s.unfiltered()
	return first.yields != nil && first.keep == nil
}

// tally is a fold over contributions. Each port is a node where ways begin.
type tally struct {
	fold  *groupFold // without its distinct
	from  []*Spec
	paths []path
	held  []weights // the elements that contribute
}

func (t *tally) apply(port int, in []item, steps *int64) ([]item, error) {
	held := &t.held[port]
	if err := held.admit(in); err != nil {
		return nil, err
	}
	most := int64(1)
	if t.from[port].unfiltered().repeats {
		most = maxHeld
	}
	var touched touchedGroups
	var made []any
	collect := func(e any) { made = append(made, e) }
	for _, it := range in {
		*steps++
		made = made[:0]
		if t.paths[port](it.Elem, collect); len(made) == 0 {
			continue
		}
		was, is := held.add(it.Elem, it.Weight)
		times := min(max(is, 0), most) - min(max(was, 0), most)
		for range max(times, -times) {
			for _, e := range made {
				t.fold.move(e, times > 0, &touched, steps)
			}
		}
	}
	return t.fold.replaced(nil, touched.all, steps), nil
}

func (t *tally) quiet(bool) {} // a change of the output is no larger than the groups that it touches

func (t *tally) has(entry any) bool {
	key, value := t.fold.entry.split(entry)
	g, ok := t.fold.groups[key]
	return ok && g.value() == value
}

func (t *tally) kept(port int) iter.Seq[item] { return t.held[port].all() }
func (t *tally) all() iter.Seq[item]          { return t.fold.all() }
func (t *tally) len() int                     { return t.fold.len() }

func (t *tally) entries() int {
	n := t.fold.len()
	for i := range t.held {
		n += len(t.held[i].of)
	}
	return n
}
