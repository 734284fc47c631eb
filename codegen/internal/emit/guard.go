package emit

import (
	"go/types"
	"strings"
)

// writeGuard writes a guard: code that no longer compiles when a struct gains a field. The stale encoders would leave that field
// out, and its values would be lost. The code is a struct literal without keys, which must list every field. Structs of other
// modules get no guard: their next version must not break a package whose users cannot regenerate it.
func (e *emitter) writeGuard(t types.Type) {
	named, ok := types.Unalias(t).(*types.Named)
	if !ok || !e.m.InModule(named.Obj().Pkg()) {
		return
	}

	var values []string
	for f := range named.Underlying().(*types.Struct).Fields() {
		if f.Name() == "_" || !f.Exported() && f.Pkg() != e.m.Package.Types {
			return // no literal could list all fields
		}
		values = append(values, "v."+f.Name())
	}

	structLiteral := "runGoGenerate{" + strings.Join(values, ", ") + "}"
	if len(values) == 0 {
		structLiteral = "struct{}(runGoGenerate{})"
	}

	e.p("func _(v *%[1]s) { type runGoGenerate %[1]s; _ = %s } // fails if there is a new field\n", e.typ(t), structLiteral)
}
