package check

import (
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file checks //grain:indexed. An index is a dataflow source with one row for each grain, made of the marked fields of one
// state. Package load finds the marked fields, and its substitute for the generated file declares the type of the rows.
// checker.readImpl calls readIndexes, which adds each index to the model as a Node, like a dataflow operator.

// Index is a dataflow source whose rows come from one state of an implementation, with one row for each grain.
type Index struct {
	load.Index
	Impl         *Impl
	IndexedState *State
}

// readIndexes reads the indexes of an implementation. It adds a Node to the model for each.
func (c *checker) readIndexes(t *types.TypeName, m *Impl) {
	for _, index := range load.Indexes(c.p, t) {
		stateIndex := slices.IndexFunc(m.States, func(s *State) bool { return s.Pos == index.State.Pos() })
		row := c.rowType(index)
		if stateIndex < 0 || row == nil {
			continue
		}

		c.m.Nodes = append(c.m.Nodes, &Node{
			Name: index.Name + "Index", DeclaredName: m.Kind + "." + index.State.Name(), Pos: index.State.Pos(), Index: &Index{index, m, m.States[stateIndex]},
			Elem: c.elementType(index.State.Pos(), "the index of "+index.State.Name(), row),
		})
	}
}

// rowType returns the type of an index's rows, or nil after reporting an error.
func (c *checker) rowType(index load.Index) types.Type {
	problemsBefore := len(c.problems)
	for _, column := range index.Columns {
		c.directives.has(column.Field.Pos(), "//grain:", "indexed")
		if reason, fix := elementTypeProblem(column.Type, nil); reason != "" {
			c.report(column.Field.Pos(), "the indexed field %s %s: %s, or index other fields", column.Field.Name(), reason, fix)
		}
	}

	if column, clash := index.Clash(); clash {
		c.report(column.Field.Pos(), "%sRow has a field %s of its own: rename the indexed one", index.Name, column.Name)
	}

	scope := c.p.Types.Scope()
	for _, name := range []string{index.Name + "Row", index.Name + "Index"} {
		if o := scope.Lookup(name); o != nil && !c.isGenerated(o.Pos()) {
			c.report(o.Pos(), "grainc writes %s for the index of %s: rename this one", name, index.State.Name())
		}
	}

	if row := scope.Lookup(index.Name + "Row"); row != nil && len(c.problems) == problemsBefore {
		return row.Type()
	}

	return nil
}
