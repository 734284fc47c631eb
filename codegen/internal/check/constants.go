package check

import (
	"cmp"
	"go/constant"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// constantsOf returns the exported constants of a string or integer type, or of such a type that t points to, in the order of
// their declarations. It looks only into the application's own packages, because those of other modules may be only partially
// loaded. t may be nil.
func (m *Model) constantsOf(t *Type) (all []wire.Constant) {
	if t != nil && t.Class == Pointer {
		t = t.Elem
	}
	if t == nil || t.Class != String && t.Class != Int && t.Class != Uint {
		return nil
	}

	named, isNamed := types.Unalias(t.Go).(*types.Named)
	if !isNamed || !m.InModule(named.Obj().Pkg()) || isFrameworkPackage(named.Obj().Pkg()) {
		return nil
	}

	var declared []*types.Const
	scope := named.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), named) {
			declared = append(declared, c)
		}
	}

	slices.SortFunc(declared, func(a, b *types.Const) int {
		first := m.Fset.Position(a.Pos())
		second := m.Fset.Position(b.Pos())
		return cmp.Or(cmp.Compare(first.Filename, second.Filename), cmp.Compare(first.Offset, second.Offset))
	})

	for _, c := range declared {
		value := c.Val().ExactString()
		if c.Val().Kind() == constant.String {
			value = constant.StringVal(c.Val())
		}

		// If several constants have the same value, the first one is used.
		if !slices.ContainsFunc(all, func(other wire.Constant) bool { return other.Value == value }) {
			all = append(all, wire.Constant{Name: c.Name(), Value: value})
		}
	}

	return all
}

// isFrameworkPackage reports whether p is a package that applications import from Martinelli. A sample application is in the same
// module as those packages, and must get the same generated code as it would in another module.
func isFrameworkPackage(p *types.Package) bool {
	folder, _, _ := strings.Cut(strings.TrimPrefix(p.Path(), load.Module+"/"), "/")

	return strings.HasPrefix(p.Path(), load.Module+"/") && slices.Contains([]string{"crdt", "grains", "txn"}, folder)
}
