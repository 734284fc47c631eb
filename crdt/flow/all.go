package flow

import (
	"context"
	"iter"
	"slices"
)

// This file lets CountBy, SumBy and AverageBy count equal elements separately. All only marks a copy of its input's Spec.
// When a fold is declared over a marked input, it traces the Maps, FlatMaps, Filters and Unions back to the nodes where they
// begin. Those nodes become the fold's ports. At run time, bagFold applies the traced functions to each element itself, and
// counts every result. Each result passes through the codec of its node, as it would on its way to any other operator.

// All has a CountBy, SumBy or AverageBy count every contribution to in, also if several are equal:
//
//	var Paid = flow.SumBy("paid", flow.All(amounts), payer, cents)
//
// Each element that enters a Map, FlatMap or Union contributes what these and the Filters between them make of it. Lists
// and texts contribute an element as often as they have it. A set has an element once, however many replicas have added it.
// So has the output of any other operator. All declares no node, and other operators refuse it.
//
// The weights of in would not do, because they count the dots of a set. So the operator reads what comes before the first Map,
// FlatMap or Union, and calls their functions itself. It holds those elements that contribute, and their contributions.
// A change costs O(its contributions). This is the bag semantics of SQL's SUM(ALL x).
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

// allOf returns a copy of in whose field all is set.
func allOf(in *Spec) *Spec {
	if in == nil || in.all != nil {
		return in
	}

	marked := *in
	marked.all = func(s *Spec, fold func() *groupFold) {
		// Each node where ways begin is one port.
		port := func(from *Spec) int {
			return slices.IndexFunc(s.ports, func(o *Spec) bool { return o.Name == from.Name })
		}
		in.trace(nil, nil, func(from *Spec, _ path) {
			if port(from) < 0 {
				s.ports = append(s.ports, from)
			}
		})

		// The fold's input becomes the unmarked node, which its fingerprint covers. param sets that apart from a fold
		// without All.
		s.Inputs[0] = in
		s.param = "all"

		s.buildWith = func(codecOf func(*Spec) codec) builder {
			paths := make([][]path, len(s.ports))
			in.trace(codecOf, unchanged, func(from *Spec, p path) { paths[port(from)] = append(paths[port(from)], p) })
			contributions := codecOf(in)
			return buildPairing(func(inputs []codec) pairing {
				t := &bagFold{fold: fold(), from: s.ports, paths: paths}
				t.fold.checks.codec = contributions

				for _, c := range inputs {
					t.held = append(t.held, weights{codec: c})
					t.memos = append(t.memos, memo{digester: digester{codec: c}})
				}

				return t
			})
		}
	}

	return &marked
}

// buildTotal returns the builder of a CountBy, SumBy or AverageBy. Over All it sets s.buildWith instead, and returns nil.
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

// trace calls found for each way by which elements come to s. found gets the node where the way begins, and a path that
// applies the way's operators and finally then. codecOf may be nil if the paths are not used.
func (s *Spec) trace(codecOf func(*Spec) codec, then path, found func(from *Spec, p path)) {
	if !s.merges() {
		found(s, then)
		return
	}

	// Filters and Unions pass on what has been through a codec already.
	if codecOf != nil && s.keep == nil && s.Op != "union" {
		then = throughCodec(codecOf(s), then)
	}

	for _, in := range s.Inputs {
		if in != nil {
			in.trace(codecOf, func(e any, each func(any)) { s.yields(e, func(made any) { then(made, each) }) }, found)
		}
	}
}

// throughCodec returns a path that gives then each element as a reader would decode it. A time loses its zone that way, and an
// empty slice may become nil. Only records can change. One that cannot be decoded has no other reader, and stays as it is.
func throughCodec(c codec, then path) path {
	if !holdsRecords(c) {
		return then
	}

	return func(e any, each func(any)) {
		if decoded, err := c.Decode(c.Append(nil, e)); err == nil {
			e = decoded
		}
		then(e, each)
	}
}

// unfiltered returns the node that the Filters up to s begin with.
func (s *Spec) unfiltered() *Spec {
	for s.keep != nil && s.Inputs[0] != nil {
		s = s.Inputs[0]
	}
	return s
}

// merges says whether s is a Map, FlatMap or Union, or a Filter of one. Only those three and Filter have Spec.yields, which
// passes on what the node makes of an element. Only a Filter has Spec.keep.
func (s *Spec) merges() bool {
	first := s.unfiltered()
	return first.yields != nil && first.keep == nil
}

// bagFold is the pairing of a fold over All. from, paths, held and memos have one element for each port.
type bagFold struct {
	fold  *groupFold // used without its field seen, so that equal elements all count
	from  []*Spec
	paths [][]path  // the ways that begin there
	held  []weights // the elements that contribute
	memos []memo    // what each element contributes
}

func (t *bagFold) apply(port int, in []item, steps *int64) ([]item, error) {
	held := &t.held[port]
	if err := held.admit(in); err != nil {
		return nil, err
	}

	// An element counts once, unless its weight says how often a list or a text has it.
	most := int64(1)
	if t.from[port].unfiltered().repeats {
		most = maxHeld
	}

	var touched touchedGroups
	var made []item

	allPaths := func(e any, each func(any)) {
		for _, p := range t.paths[port] {
			p(e, each)
		}
	}

	for _, it := range in {
		*steps++
		made = t.memos[port].add(made[:0], it, allPaths)
		if len(made) == 0 {
			continue
		}

		was, is := held.add(it.Elem, it.Weight)

		// By how much the number of times that the element counts has changed. Each time, all that it makes enters or
		// leaves.
		times := min(max(is, 0), most) - min(max(was, 0), most)
		for range max(times, -times) {
			for _, e := range made {
				t.fold.move(e.Elem, times > 0, &touched, steps)
			}
		}
	}

	return t.fold.replaced(nil, touched.all, steps), nil
}

func (t *bagFold) quiet(bool) {} // a change of the output is no larger than the groups that it touches

func (t *bagFold) has(entry any) bool {
	key, value := t.fold.entry.split(entry)
	g, ok := t.fold.groups[key]
	return ok && g.value() == value
}

func (t *bagFold) kept(port int) iter.Seq[item] { return t.held[port].all() }
func (t *bagFold) all() iter.Seq[item]          { return t.fold.all() }
func (t *bagFold) len() int                     { return t.fold.len() }

func (t *bagFold) entries() int {
	n := t.fold.len()
	for i := range t.held {
		n += len(t.held[i].of)
	}
	return n
}
