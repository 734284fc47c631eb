package load

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// This file finds the indexes of grains. //grain:indexed above a state, or above fields of its struct, creates a dataflow source
// with one row for each grain. Application code uses the generated names XIndex and XRow, so the stub, the in-memory substitute
// for the generated file, must declare them before the package can be type-checked (indexStub). Package check validates the same
// Index values, and package emit prints the real declarations.

// IndexedDirective marks a grain's state, or fields of its struct, that dataflow graphs can read.
const IndexedDirective = "//grain:indexed"

// Index is a state that is marked as indexed, either as a whole or in some of its fields.
type Index struct {
	// Name is the prefix of the generated names: the name of the interface, followed by the name of the state.
	Name    string
	State   *types.Var
	Of      types.Type // the type of the state's value
	Columns []Column
}

// Column is a field of a row, other than its Key.
type Column struct {
	Name  string
	Type  types.Type
	Field *types.Var // the marked field, or the state if that is marked as a whole
	Time  bool       // the field is a time.Time, which the row holds as microseconds
}

// Indexes returns the indexes of an implementation of a grain; nil for any other type.
func Indexes(p *Package, impl *types.TypeName) (all []Index) {
	iface, ok := Implemented(impl.Type())
	if !ok {
		return nil
	}

	_, name, _ := splitNamed(iface)
	for f := range impl.Type().Underlying().(*types.Struct).Fields() {
		pkg, kind, args := splitNamed(f.Type())
		if kind != "State" || pkg != grainsPath && pkg != Module+"/txn" || args.Len() != 1 {
			continue
		}

		x := Index{Name: Upper(name) + Upper(f.Name()), State: f, Of: args.At(0)}
		if isIndexed(p, f) {
			x.Columns = append(x.Columns, newColumn("Value", x.Of, f))
		}

		if s, ok := x.Of.Underlying().(*types.Struct); ok {
			for inner := range s.Fields() {
				if isIndexed(p, inner) {
					x.Columns = append(x.Columns, newColumn(inner.Name(), inner.Type(), inner))
				}
			}
		}

		if len(x.Columns) > 0 {
			all = append(all, x)
		}
	}

	return all
}

func newColumn(name string, t types.Type, f *types.Var) Column {
	if _, ok := Is(t, "time", "Time"); ok {
		return Column{name, types.Typ[types.Int64], f, true}
	}
	return Column{name, t, f, false}
}

// isIndexed reports whether a field of this package has the directive.
func isIndexed(p *Package, field *types.Var) (found bool) {
	for _, file := range p.Files {
		ast.Inspect(file, func(n ast.Node) bool {
			if f, ok := n.(*ast.Field); ok && slices.ContainsFunc(f.Names, func(id *ast.Ident) bool { return id.Pos() == field.Pos() }) {
				found = hasDirective(f.Doc, IndexedDirective) || hasDirective(f.Comment, IndexedDirective)
			}
			return n != nil && n.Pos() <= field.Pos() && field.Pos() < n.End()
		})
	}

	return found
}

// Clash returns a column whose name is already used in the row, and whether there is such a column. Each row has a field Key, and
// its first column is called Value if the state is marked as a whole. The other names are the fields of one struct, so they are
// distinct.
func (x Index) Clash() (Column, bool) {
	for i, c := range x.Columns {
		if c.Name == "Key" || i > 0 && c.Name == x.Columns[0].Name {
			return c, true
		}
	}

	return Column{}, false
}

// Row returns the Go declaration of the row type.
func (x Index) Row(key types.Type, typeString func(types.Type) string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "type %sRow struct {\nKey %s\n", x.Name, typeString(key))

	for _, c := range x.Columns {
		unit := ""
		if c.Time {
			unit = " // as UnixMicro"
		}
		fmt.Fprintf(&b, "%s %s%s\n", c.Name, typeString(c.Type), unit)
	}

	return b.String() + "}\n"
}

// indexStub returns the stub's declarations for the indexes of an implementation.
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
