package check

import (
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file checks //grain:indexed. An index is a dataflow source with one row for each grain, made of the marked fields of
// one state. Package load finds the marks, and its stub declares the type of the rows. checker.impl calls indexes, which
// adds each index to the model as a node.

// Index is a dataflow source that one state of an implementation feeds.
type Index struct {
	load.Index
	Impl         *Impl
	IndexedState *State
}

// indexes reads the indexes of an implementation. Each is a node.
func (c *checker) indexes(t *types.TypeName, m *Impl) {
	for _, x := range load.Indexes(c.p, t) {
		at := slices.IndexFunc(m.States, func(s *State) bool { return s.Pos == x.State.Pos() })
		row := c.row(x)
		if at < 0 || row == nil {
			continue
		}

		c.m.Nodes = append(c.m.Nodes, &Node{
			Name: x.Name + "Index", DeclaredName: m.Kind + "." + x.State.Name(), Pos: x.State.Pos(), Index: &Index{x, m, m.States[at]},
			Elem: c.element(x.State.Pos(), "the index of "+x.State.Name(), row),
		})
	}
}

// row returns the type of an index's rows; nil after a report.
func (c *checker) row(x load.Index) types.Type {
	before := len(c.problems)
	for _, column := range x.Columns {
		c.directives.has(column.Field.Pos(), "//grain:", "indexed")
		if reason, fix := notAnElement(column.Type, nil); reason != "" {
			c.report(column.Field.Pos(), "the indexed field %s %s: %s, or index other fields", column.Field.Name(), reason, fix)
		}
	}

	if column, clash := x.Clash(); clash {
		c.report(column.Field.Pos(), "%sRow has a field %s of its own: rename the indexed one", x.Name, column.Name)
	}

	scope := c.p.Types.Scope()
	for _, name := range []string{x.Name + "Row", x.Name + "Index"} {
		if o := scope.Lookup(name); o != nil && !c.isGenerated(o.Pos()) {
			c.report(o.Pos(), "grainc writes %s for the index of %s: rename this one", name, x.State.Name())
		}
	}

	if row := scope.Lookup(x.Name + "Row"); row != nil && len(c.problems) == before {
		return row.Type()
	}

	return nil
}
