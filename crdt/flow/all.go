package flow

import (
	"context"
	"iter"
	"slices"
)

// This file lets CountBy, SumBy and AverageBy count equal elements separately. All only marks a copy of its input's Spec.
// When a fold (one of those three operators) is declared over a marked input, it follows the Maps, FlatMaps, Filters and Unions
// back to the nodes where they begin. Those nodes become the fold's ports (inputs). At run time, bagFold itself applies the
// functions of those operators to each element, and counts every result. Each result passes through the codec of its node, as it
// would on its way to any other operator.

// All makes a CountBy, SumBy or AverageBy count every contribution to in, even if several are equal:
//
//	var Paid = flow.SumBy("paid", flow.All(amounts), payer, cents)
//
// Each element that enters a Map, FlatMap or Union contributes the results that these operators, and the Filters between them,
// produce from it. Lists and texts contribute an element as often as they contain it. A set contains an element once, however
// many replicas have added it, and so does the output of any other operator. All declares no node, and other operators refuse it.
//
// The weights of in cannot be used for this, because they count the dots of a set. So the operator reads the nodes before the
// first Map, FlatMap or Union, and calls the functions of those operators itself. It stores the elements that contribute, and
// their contributions. A change costs O(its contributions). This is the bag semantics of SQL's SUM(ALL x).
//
// All changes the fingerprint of its operator, so builds with and without it compute the view separately. siloctl flow shows the
// edge from the node that the operator really reads. One silo holds all elements that contribute, even for a family that
// variable.Split spreads over several silos.
//
//go:noinline
func All[E any](in Node[E]) Node[E] { return Node[E]{allOf(in.spec)} }

// Once returns in. It tells readers, and grainc, that the operator is meant to count equal elements of in once, as
// operators do without [All]. It changes no result and no fingerprint.
//
// Other operators, such as Join and FoldBy, always count equal elements once. Keep an id in the elements that pass through them,
// and wrap their input in Once to silence the warning from grainc.
func Once[E any](in Node[E]) Node[E] { return in }

// allOf returns a copy of in that is marked by having its field all set.
func allOf(in *Spec) *Spec {
	if in == nil || in.all != nil {
		return in
	}

	marked := *in
	marked.all = func(s *Spec, fold func() *groupFold) {
		// Each node at which a path begins becomes one port.
		port := func(from *Spec) int {
			return slices.IndexFunc(s.ports, func(o *Spec) bool { return o.Name == from.Name })
		}
		in.walkPaths(nil, nil, func(from *Spec, _ transform) {
			if port(from) < 0 {
				s.ports = append(s.ports, from)
			}
		})

		// The fold's input becomes the unmarked node, which the fold's fingerprint covers. param distinguishes that fingerprint
		// from that of a fold without All.
		s.Inputs[0] = in
		s.param = "all"

		s.buildWith = func(codecOf func(*Spec) codec) builder {
			transforms := make([][]transform, len(s.ports))
			in.walkPaths(codecOf, unchanged, func(from *Spec, p transform) { transforms[port(from)] = append(transforms[port(from)], p) })
			contributions := codecOf(in)
			return buildPerPort(func(inputs []codec) perPortCore {
				t := &bagFold{fold: fold(), sources: s.ports, transforms: transforms}
				t.fold.checks.codec = contributions

				for _, c := range inputs {
					t.inputs = append(t.inputs, weights{codec: c})
					t.memos = append(t.memos, memo{digester: digester{codec: c}})
				}

				return t
			})
		}
	}

	return &marked
}

// buildTotal returns the builder of a CountBy, SumBy or AverageBy. If the input is wrapped in All, it sets s.buildWith instead
// and returns nil.
func buildTotal(s *Spec, fold func() *groupFold) builder {
	if in := s.Inputs[0]; in != nil && in.all != nil {
		in.all(s, fold)
		return nil
	}

	return buildCore(func(in, _ codec) core {
		f := fold()
		f.seen.codec, f.checks.codec = in, in
		return f
	})
}

// isSequence reports whether handle refers to a list or a text. It recognizes them by their methods that take positions.
func isSequence(handle any) bool {
	_, isList := handle.(interface {
		Remove(ctx context.Context, pos, n int) error
	})
	_, isText := handle.(interface {
		Splice(ctx context.Context, pos, remove int, insert string) error
	})

	return isList || isText
}

// transform applies a chain of operators to e, and calls each for every result.
type transform func(e any, each func(any))

// walkPaths calls found for each path by which elements reach s. found receives the node where the path begins, and a transform
// that applies the path's operators followed by next. codecOf may be nil if the transforms are not used.
func (s *Spec) walkPaths(codecOf func(*Spec) codec, next transform, found func(from *Spec, p transform)) {
	if !s.mayMergeElements() {
		found(s, next)
		return
	}

	// Filters and Unions pass on elements that have already been through a codec.
	if codecOf != nil && s.keep == nil && s.Op != "union" {
		next = throughCodec(codecOf(s), next)
	}

	for _, in := range s.Inputs {
		if in != nil {
			in.walkPaths(codecOf, func(e any, each func(any)) { s.yields(e, func(result any) { next(result, each) }) }, found)
		}
	}
}

// throughCodec returns a transform that passes each element to next as a reader would decode it. A time loses its zone that way,
// and an empty slice may become nil. Only elements with slices, maps, pointers, times or floats can change; see keys.go. If such
// an element cannot be decoded, it has no other reader, and is passed on unchanged.
func throughCodec(c codec, next transform) transform {
	if !keyedByEncoding(c) {
		return next
	}

	return func(e any, each func(any)) {
		if decoded, err := c.Decode(c.Append(nil, e)); err == nil {
			e = decoded
		}
		next(e, each)
	}
}

// unfiltered returns the input of the chain of Filters that ends at s, or s itself if s is not a Filter.
func (s *Spec) unfiltered() *Spec {
	for s.keep != nil && s.Inputs[0] != nil {
		s = s.Inputs[0]
	}
	return s
}

// mayMergeElements reports whether s can merge several elements into one: it is a Map, FlatMap or Union, or a Filter of one of them. Only
// those three and Filter set Spec.yields, which produces the node's results for an element. Only a Filter sets Spec.keep.
func (s *Spec) mayMergeElements() bool {
	first := s.unfiltered()
	return first.yields != nil && first.keep == nil
}

// bagFold is the logic (a perPortCore) of a fold over All, which treats its input as a bag, or multiset. sources, transforms,
// inputs and memos have one element for each port.
type bagFold struct {
	fold       *groupFold // used without its field seen, so that equal elements all count
	sources    []*Spec
	transforms [][]transform // one for each path that begins at the port
	inputs     []weights     // the elements that contribute
	memos      []memo        // the contributions of each element
}

func (t *bagFold) apply(port int, in []item, steps *int64) ([]item, error) {
	input := &t.inputs[port]
	if err := input.checkRange(in); err != nil {
		return nil, err
	}

	// An element counts once, unless its weight says how often a list or a text has it.
	maxCount := int64(1)
	if t.sources[port].unfiltered().weightIsCount {
		maxCount = maxStoredWeight
	}

	var touched touchedGroups
	var results []item

	applyAll := func(e any, each func(any)) {
		for _, p := range t.transforms[port] {
			p(e, each)
		}
	}

	for _, it := range in {
		*steps++
		results = t.memos[port].add(results[:0], it, applyAll)
		if len(results) == 0 {
			continue
		}

		oldWeight, newWeight := input.add(it.Elem, it.Weight)

		// countDelta is the change in the number of times that the element counts. For each unit of change, all of the element's
		// results enter or leave their groups.
		countDelta := min(max(newWeight, 0), maxCount) - min(max(oldWeight, 0), maxCount)
		for range max(countDelta, -countDelta) {
			for _, e := range results {
				t.fold.move(e.Elem, countDelta > 0, &touched, steps)
			}
		}
	}

	return t.fold.finishBatch(nil, touched.all, steps), nil
}

func (t *bagFold) discardOutput(bool) {} // a change of the output is no larger than the groups that it touches

func (t *bagFold) has(entry any) bool {
	key, value := t.fold.entry.split(entry)
	g, ok := t.fold.groups[key]
	return ok && g.value() == value
}

func (t *bagFold) savedInput(port int) iter.Seq[item] { return t.inputs[port].all() }
func (t *bagFold) all() iter.Seq[item]                { return t.fold.all() }
func (t *bagFold) len() int                           { return t.fold.len() }

func (t *bagFold) entries() int {
	n := t.fold.len()
	for i := range t.inputs {
		n += len(t.inputs[i].byKey)
	}
	return n
}
