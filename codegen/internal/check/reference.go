package check

import (
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file handles references to grains, which are values of grain interfaces. A reference is encoded as its key, with its kind
// if that differs from the kind of the interface type that holds it. Calls through it are made on behalf of whoever received it.
// So it may be in arguments, results and a grain's own states, but not in values that no single grain owns, such as variables,
// events and the data of sagas.

// grainInterface returns the declared type of a grain interface, nil for any other type.
func grainInterface(t types.Type) *types.Named {
	if !types.IsInterface(t) {
		return nil
	}
	if _, ok := load.KeyOf(t); !ok {
		return nil
	}

	n, _ := types.Unalias(t).(*types.Named)
	return n
}

// Embeds reports whether an interface embeds a grain interface, directly or not.
func Embeds(iface, embedded types.Type) bool {
	return slices.ContainsFunc(EmbeddedIn(iface), func(name *types.TypeName) bool { return types.Identical(name.Type(), embedded) })
}

// EmbeddedIn returns the grain interfaces that an interface embeds, directly or not.
func EmbeddedIn(iface types.Type) (all []*types.TypeName) {
	inner, ok := iface.Underlying().(*types.Interface)
	if !ok {
		return nil
	}

	for embedded := range inner.EmbeddedTypes() {
		found := EmbeddedIn(embedded)
		if named := grainInterface(embedded); named != nil && named.TypeArgs().Len() == 0 {
			found = append(found, named.Obj())
		}

		for _, name := range found {
			if !slices.Contains(all, name) {
				all = append(all, name)
			}
		}
	}

	return all
}

// CanImportGenerated reports whether an interface belongs to another package, and generated code can use the code that grainc
// generates for it there. An interface can be embedded although it is not visible here, or although grainc does not run on its
// package.
func (m *Model) CanImportGenerated(name *types.TypeName) bool {
	if name.Pkg() == m.Package.Types || !name.Exported() {
		return false
	}

	path := name.Pkg().Path() + "/"
	internal := strings.LastIndex(path, "/internal/")
	if internal >= 0 && !strings.HasPrefix(m.Package.Path+"/", path[:internal+1]) {
		return false
	}

	source := m.checker.program.Source[name.Pkg().Path()]
	if source != nil && source.Target {
		return true
	}

	dir := filepath.Dir(m.Fset.Position(name.Pos()).Filename)
	_, err := os.Stat(filepath.Join(dir, load.GeneratedFile))

	return err == nil
}

// fillReference classifies typ as a reference to a grain.
func (ts *Types) fillReference(typ *Type) *encodingError {
	n := grainInterface(typ.Go)
	if n == nil || n.TypeArgs().Len() > 0 {
		return encodingErrorf("a reference to a grain is of a declared interface without type parameters, and %s is not one: "+
			"declare it under a name of its own",
			ts.typeString(typ.Go))
	}

	typ.Class = Ref
	typ.Ref, _ = load.KeyOf(n)
	return nil
}

// checkNoReferences reports whether t is free of references to grains. If it is not, it also reports an error.
func (c *checker) checkNoReferences(pos token.Pos, subject string, t *Type) bool {
	found := referenceIn(t, map[*Type]bool{})
	if found == nil {
		return true
	}

	var parsers []string
	for _, i := range c.m.Interfaces {
		if Embeds(i.Type, found.Go) {
			parsers = append(parsers, "Parse"+load.Upper(i.Name))
		}
	}
	if len(parsers) > 0 {
		c.report(pos, "%s holds a reference to a grain (%s), which only calls and states can hold, and whose key does not tell its kind: "+
			"keep the text of its GrainID, and pass that to the function of its kind, such as %s",
			subject, c.typeString(found.Go), strings.Join(parsers, " or "))
		return false
	}

	c.report(pos, "%s holds a reference to a grain (%s), which only calls and states can hold: keep its key (%s), and call %s with that",
		subject, c.typeString(found.Go), c.typeString(found.Ref), getterName(c.typeString(found.Go)))
	return false
}

func referenceIn(t *Type, seen map[*Type]bool) *Type {
	if t.Class == Ref {
		return t
	}
	if seen[t] {
		return nil
	}

	seen[t] = true
	for _, part := range parts(t) {
		if found := referenceIn(part, seen); found != nil {
			return found
		}
	}

	return nil
}

// HoldsRef reports whether there is a reference to a grain in t.
func (t *Type) HoldsRef() bool { return referenceIn(t, map[*Type]bool{}) != nil }
