package load

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// This file finds the indexes of grains. //grain:indexed above a state, or above fields of its struct, makes a dataflow
// source with one row for each grain. Application code uses the generated names XIndex and XRow, so the stub must declare
// them before the package can be type-checked (indexStub). Package check validates the same Index values, and package emit
// prints the real declarations.

// IndexedDirective stands above a state of a grain, or above fields of its struct, that graphs are to read.
const IndexedDirective = "//grain:indexed"

// Index is a state of which something is marked as indexed.
type Index struct {
	// Name is what the generated names begin with: that of the interface, then that of the state.
	Name    string
	State   *types.Var
	Of      types.Type // what the state holds
	Columns []Column
}

// Column is a field of a row, beside its Key.
type Column struct {
	Name  string
	Type  types.Type
	Field *types.Var // the marked field, or the state if that is marked as a whole
	Time  bool       // a time.Time, which the row has as microseconds
}

// Indexes returns the indexes of an implementation of a grain; nil for any other type.
func Indexes(p *Package, impl *types.TypeName) (all []Index) {
	iface, ok := Implemented(impl.Type())
	if !ok {
		return nil
	}

	_, name, _ := named(iface)
	for f := range impl.Type().Underlying().(*types.Struct).Fields() {
		pkg, kind, args := named(f.Type())
		if kind != "State" || pkg != grainsPath && pkg != Module+"/txn" || args.Len() != 1 {
			continue
		}

		x := Index{Name: Upper(name) + Upper(f.Name()), State: f, Of: args.At(0)}
		if indexed(p, f) {
			x.Columns = append(x.Columns, column("Value", x.Of, f))
		}

		if s, ok := x.Of.Underlying().(*types.Struct); ok {
			for inner := range s.Fields() {
				if indexed(p, inner) {
					x.Columns = append(x.Columns, column(inner.Name(), inner.Type(), inner))
				}
			}
		}

		if len(x.Columns) > 0 {
			all = append(all, x)
		}
	}

	return all
}

func column(name string, t types.Type, f *types.Var) Column {
	if _, ok := Is(t, "time", "Time"); ok {
		return Column{name, types.Typ[types.Int64], f, true}
	}
	return Column{name, t, f, false}
}

// indexed says whether a field of this package has the directive.
func indexed(p *Package, field *types.Var) (found bool) {
	for _, file := range p.Files {
		ast.Inspect(file, func(n ast.Node) bool {
			if f, ok := n.(*ast.Field); ok && slices.ContainsFunc(f.Names, func(id *ast.Ident) bool { return id.Pos() == field.Pos() }) {
				found = marked(f.Doc, IndexedDirective) || marked(f.Comment, IndexedDirective)
			}
			return n != nil && n.Pos() <= field.Pos() && field.Pos() < n.End()
		})
	}

	return found
}

// Clash returns a column whose name the row has already, and whether there is one. Each row has a field Key, and its first
// column is called Value if the state is marked as a whole. The other names are those of one struct's fields, so they
// differ.
func (x Index) Clash() (Column, bool) {
	for i, c := range x.Columns {
		if c.Name == "Key" || i > 0 && c.Name == x.Columns[0].Name {
			return c, true
		}
	}

	return Column{}, false
}

// Row returns the declaration of the type of the rows.
func (x Index) Row(key types.Type, show func(types.Type) string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "type %sRow struct {\nKey %s\n", x.Name, show(key))

	for _, c := range x.Columns {
		unit := ""
		if c.Time {
			unit = " // as UnixMicro"
		}
		fmt.Fprintf(&b, "%s %s%s\n", c.Name, show(c.Type), unit)
	}

	return b.String() + "}\n"
}

// indexStub declares what is generated for the indexes of an implementation.
func indexStub(p *Package, impl *types.TypeName, key types.Type, qualify types.Qualifier) string {
	var b strings.Builder
	scope := impl.Pkg().Scope()
	for _, x := range Indexes(p, impl) {
		// Package check reports these clashes.
		if _, clash := x.Clash(); clash || scope.Lookup(x.Name+"Row") != nil || scope.Lookup(x.Name+"Index") != nil {
			continue
		}

		if row := x.Row(key, func(t types.Type) string { return types.TypeString(t, qualify) }); !strings.Contains(row, "invalid type") {
			fmt.Fprintf(&b, "%svar %sIndex %s.Node[%[2]sRow]\n", row, x.Name, qualify(types.NewPackage(flowPath, "")))
		}
	}

	return b.String()
}
