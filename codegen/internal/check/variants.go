package check

import (
	"go/build/constraint"
	"go/token"
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file splits a model by build constraints. Generated code must not refer to a declaration in a build that lacks it, such as
// an implementation in a file with //go:build !js. So grainc calls Variants after Model.Number, and generates one file for each
// variant. With n different constraints there are up to 2ⁿ variants: each constraint holds or fails, and a variant leaves out
// what is declared under those that fail.

// maxConstraints limits the number of different build constraints on the declarations that generated code refers to. Each one
// doubles the number of files.
const maxConstraints = 4

// Variant is the part of a model that is declared under some build constraints.
type Variant struct {
	*Model
	// Constraint is nil if the package has no other variant.
	Constraint constraint.Expr
}

// Variants returns a model for each way in which the build constraints of its declarations can hold, if it has anything to
// generate there. The first is the whole model.
func (m *Model) Variants() ([]Variant, []load.Problem) {
	var all []constraint.Expr
	indexOf := func(c constraint.Expr) int {
		return slices.IndexFunc(all, func(o constraint.Expr) bool { return o.String() == c.String() })
	}
	m.without(func(c constraint.Expr) bool {
		if indexOf(c) < 0 {
			all = append(all, c)
		}
		return false
	})

	if len(all) > maxConstraints {
		return nil, []load.Problem{{
			Pos:  m.position(token.NoPos),
			Text: "what grainc generates code for is declared under more than four different build constraints: use fewer, or several packages",
		}}
	}

	var variants []Variant

	// Bit n of failing means that all[n] does not hold.
	for failing := range 1 << len(all) {
		v := Variant{Model: m.without(func(c constraint.Expr) bool { return failing>>indexOf(c)&1 == 1 })}
		for n, c := range all {
			if failing>>n&1 == 1 {
				c = load.Not(c)
			}
			v.Constraint = load.And(v.Constraint, c)
		}

		if !v.Empty() {
			variants = append(variants, v)
		}
	}

	return variants, nil
}

// without returns a copy of the model without what is declared under a constraint for which fails is true. It calls fails for
// every constraint that it encounters, so Variants also uses it to collect them.
func (m *Model) without(fails func(constraint.Expr) bool) *Model {
	isExcluded := func(positions ...token.Pos) (excluded bool) {
		for _, pos := range positions {
			if c := m.Package.Constraints[pos]; c != nil && fails(c) {
				excluded = true
			}
		}

		return excluded
	}

	v := *m
	v.Interfaces = filterOut(m.Interfaces, func(i *Interface) bool { return isExcluded(i.Pos) })
	v.Observers = filterOut(m.Observers, func(i *Interface) bool { return isExcluded(i.Pos) })
	v.Impls = filterOut(m.Impls, func(i *Impl) bool { return isExcluded(i.referencedDecls()...) })
	v.Errors = filterOut(m.Errors, func(e *ErrorDef) bool { return isExcluded(e.Pos) })
	v.Variables = filterOut(m.Variables, func(x *Variable) bool { return isExcluded(x.Pos) })
	v.Streams = filterOut(m.Streams, func(s *Stream) bool { return isExcluded(s.History.appendFuncPositions(s.Pos)...) })
	v.Rooms = filterOut(m.Rooms, func(r *Room) bool { return isExcluded(r.Pos) })
	v.FileStores = filterOut(m.FileStores, func(f *FileStore) bool { return isExcluded(f.Pos) })
	v.Nodes = filterOut(m.Nodes, func(n *Node) bool { return isExcluded(n.referencedDecls()...) })
	v.Rules = filterOut(m.Rules, func(r *Rule) bool { return isExcluded(r.Pos) })
	v.Sagas = filterOut(m.Sagas, func(s *Saga) bool { return isExcluded(s.History.appendFuncPositions(s.Pos)...) })
	v.Signals = filterOut(m.Signals, func(s *Signal) bool { return isExcluded(s.History.appendFuncPositions(s.Pos)...) })
	v.Lattices = filterOut(m.Lattices, func(l *LatticeStruct) bool { return isExcluded(l.Type.Pos()) })

	var constructors []*types.Func
	for _, i := range v.Impls {
		if i.Constructor != nil {
			constructors = append(constructors, i.Constructor)
		}
	}

	uses := filterOut(m.Package.StepDependencies(), func(u load.DependencyUse) bool { return u.Constraint != nil && fails(u.Constraint) })
	v.Deps = load.Dependencies(constructors, uses)
	return &v
}

// warnOfMissingMigration warns if some build includes a variable, but excludes one of its migration functions by a build
// constraint. The generated code does not compile there. Leaving the variable out instead would make devices discard their
// pending changes to it. This is not an error, because the application may never compile that build.
func (n *lockFileUpdater) warnOfMissingMigration(v *Variable) {
	constraints := n.m.Package.Constraints
	for _, step := range v.History.Steps {
		for _, f := range []*types.Func{step.Func, step.Back} {
			if f != nil && !load.Implies(constraints[v.Pos], constraints[f.Pos()]) {
				n.warn(v.Pos, "%s is declared in builds that lack its migration %s (//go:build %s), so they would not compile: "+
					"every silo and device must convert its values, so move %[2]s and its types into the file of %[1]s", v.Name, f.Name(), constraints[f.Pos()])
				return
			}
		}
	}
}

func filterOut[T any](all []T, isExcluded func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), isExcluded)
}

// referencedDecls returns the positions of the declarations that the generated code of an implementation refers to.
func (i *Impl) referencedDecls() []token.Pos {
	positions := []token.Pos{i.Pos}
	if i.Constructor != nil {
		positions = append(positions, i.Constructor.Pos())
	}

	for m := range i.Iface.Underlying().(*types.Interface).Methods() {
		if f, _, _ := types.LookupFieldOrMethod(types.NewPointer(i.Type), false, m.Pkg(), m.Name()); f != nil {
			positions = append(positions, f.Pos())
		}
	}

	for _, r := range i.Receives {
		positions = append(positions, r.Pos, r.Stream.Pos())
	}

	for _, s := range i.States {
		positions = s.History.appendFuncPositions(positions...)
	}

	return positions
}

// referencedDecls returns the positions of the declarations that the generated code of a dataflow node refers to. An index needs
// the type of its state, but not the implementation.
func (n *Node) referencedDecls() (positions []token.Pos) {
	if n.Index == nil {
		return []token.Pos{n.Pos}
	}

	for t := range reachableTypes([]*Type{n.Index.IndexedState.Type, n.Elem}) {
		positions = append(positions, t.Pos)
	}

	slices.Sort(positions)
	return n.Index.IndexedState.History.appendFuncPositions(positions...)
}

// appendFuncPositions appends the positions of the migration functions to positions.
func (h History) appendFuncPositions(positions ...token.Pos) []token.Pos {
	for _, step := range h.Steps {
		positions = append(positions, step.Func.Pos())
		if step.Back != nil {
			positions = append(positions, step.Back.Pos())
		}
	}

	return positions
}
