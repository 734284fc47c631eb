package client

import (
	"fmt"
	"go/constant"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file declares a string type that has constants as a union of their values. Go accepts any string for such a type, and
// another build may have more constants. So a value has the type "Role | string", which TypeScript reduces to string. The
// parameter of a grain's method has "Role | (string & {})", which also accepts any string, but makes editors suggest the values.
// That type does not suit values that a program reads, because a comparison does not narrow it.

// constants returns the quoted values of the exported constants of a string type, sorted. It looks only into the application's
// own packages, because those of other modules may be only partially loaded.
func (s *tsFile) constants(t *check.Type) (values []string) {
	n, isNamed := t.Go.(*types.Named)
	if !s.hasUnions || !isNamed || t.Class != check.String || s.source[n.Obj().Pkg().Path()] == nil {
		return nil
	}

	scope := n.Obj().Pkg().Scope()
	for _, name := range scope.Names() {
		if c, ok := scope.Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), n) {
			values = append(values, quote(constant.StringVal(c.Val())))
		}
	}

	slices.Sort(values)
	return slices.Compact(values)
}

// union returns the name of the union of a type's constants, and declares it on first use. It returns "" if there are none.
func (s *tsFile) union(t *check.Type) string {
	values := s.constants(t)
	if values == nil {
		return ""
	}

	id := typeIdentity(t)
	if s.declared[id] == "" {
		s.declared[id] = s.exporter.exportType(s.taken, t)
		fmt.Fprintf(&s.types, "\n%sexport type %s = %s;\n", s.comment("", t.Pos), s.declared[id], strings.Join(values, " | "))
	}

	return s.declared[id]
}
