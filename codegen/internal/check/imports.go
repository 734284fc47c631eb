package check

import (
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// reportImportErrors reports the errors of imported packages, if they may be why the package cannot be generated. The type-checker
// reports an unresolved type only where it is declared, and that may be another package. Other errors there are left to the compiler.
func reportImportErrors(c *checker) {
	hasErrors := slices.ContainsFunc(c.problems, func(p load.Problem) bool { return !p.Warning })
	if !hasErrors && !c.unresolvedPos.IsValid() {
		return
	}

	problemsBefore := len(c.problems)
	for _, imported := range sourceImports(c.program, c.p.Types, map[string]bool{}) {
		switch {
		case imported.Unparsed: // Its type errors are a consequence of the syntax errors.
			c.problems = append(c.problems, imported.Problems...)
		case !hasErrors:
			c.problems = append(c.problems, imported.TypeErrors...)
		}
	}

	if !hasErrors && len(c.problems) == problemsBefore {
		c.report(c.unresolvedPos, "this uses a type that cannot be resolved: run go build to see the error")
	}
}

// sourceImports returns the packages of the main module that a package imports, directly or not, and that are not in seen.
func sourceImports(program *load.Program, pkg *types.Package, seen map[string]bool) []*load.Package {
	var all []*load.Package
	for _, imported := range pkg.Imports() {
		source := program.Source[imported.Path()]
		if source == nil || seen[source.Path] {
			continue
		}

		seen[source.Path] = true
		all = append(all, source)
		all = append(all, sourceImports(program, imported, seen)...)
	}
	return all
}

// hasInvalidType reports whether t, or a field of it, could not be resolved.
func hasInvalidType(t types.Type) bool {
	switch u := t.Underlying().(type) {
	case *types.Basic:
		return u.Kind() == types.Invalid
	case *types.Struct:
		for field := range u.Fields() {
			if hasInvalidType(field.Type()) {
				return true
			}
		}
	}

	return false
}
