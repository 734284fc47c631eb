package load

import (
	"cmp"
	"go/ast"
	"go/build/constraint"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"unicode"
)

// This file finds the parameters of the generated function Grains: the parameters of the grains' constructors, and the types that
// saga steps request from txn.Dependency. The stub (the in-memory substitute for the generated file) and package check both use
// it, so they agree on that function's signature.

// Dependency is a parameter of the generated function Grains.
type Dependency struct {
	Name string
	Type types.Type
	// ForSteps is set if txn.Dependency returns the value to saga steps.
	ForSteps bool
}

// DependencyUse is a reference to txn.Dependency in the source.
type DependencyUse struct {
	Pos  token.Pos
	Type types.Type // the type argument
	// Constraint is the build constraint of the file, or nil.
	Constraint constraint.Expr
}

// dependencyUses returns the uses of txn.Dependency in a type-checked package, in the order of the source.
func dependencyUses(fset *token.FileSet, p *Package) (all []DependencyUse) {
	for _, file := range p.Files {
		for n := range ast.Preorder(file) {
			id, ok := n.(*ast.Ident)
			if !ok || id.Name != "Dependency" {
				continue
			}

			f, ok := p.Info.Uses[id].(*types.Func)
			if args := p.Info.Instances[id].TypeArgs; ok && f.Pkg().Path() == Module+"/txn" && args.Len() == 1 {
				all = append(all, DependencyUse{id.Pos(), args.At(0), constraintOf(fset.Position(file.Package).Filename, file)})
			}
		}
	}

	return all
}

// Dependencies returns the parameters of Grains. The constructors' parameters come first. They are followed by one parameter for
// each distinct type in uses, named after the type and sorted, so that moving code does not reorder them. Parameters with the
// same name and type are merged.
func Dependencies(constructors []*types.Func, uses []DependencyUse) []Dependency {
	var all, forSteps []Dependency
	add := func(d Dependency) {
		i := slices.IndexFunc(all, func(o Dependency) bool { return o.Name == d.Name && types.Identical(o.Type, d.Type) })
		if i < 0 {
			all = append(all, d)
		} else if d.ForSteps {
			all[i].ForSteps = true
		}
	}

	for _, f := range constructors {
		for v := range f.Signature().Params().Variables() {
			add(Dependency{Name: v.Name(), Type: v.Type()})
		}
	}

	for _, use := range uses {
		forSteps = append(forSteps, Dependency{parameterName(use.Type), use.Type, true})
	}

	slices.SortFunc(forSteps, func(a, b Dependency) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Type.String(), b.Type.String()))
	})

	for _, d := range forSteps {
		// With aliases, one type can have several names.
		if !slices.ContainsFunc(all, func(o Dependency) bool { return o.ForSteps && types.Identical(o.Type, d.Type) }) {
			add(d)
		}
	}

	return all
}

// parameterName returns a name for a parameter of type t: client for *http.Client, and smtpServer for SMTPServer. It is
// "dependency" if t has no name, or if the result would be a keyword or a predeclared identifier.
func parameterName(t types.Type) string {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}

	var name []rune
	if declared, ok := t.(interface{ Obj() *types.TypeName }); ok {
		name = []rune(declared.Obj().Name())
	}

	for i := 0; i < len(name) && unicode.IsUpper(name[i]); i++ {
		if beginsWord := i > 0 && i+1 < len(name) && unicode.IsLower(name[i+1]); !beginsWord {
			name[i] = unicode.ToLower(name[i])
		}
	}

	if !token.IsIdentifier(string(name)) || types.Universe.Lookup(string(name)) != nil {
		return "dependency"
	}

	return string(name)
}

// StepDependencies returns the uses of txn.Dependency for which Grains has parameters. It returns nil for a package without a
// saga, because nothing there would receive the values.
func (p *Package) StepDependencies() []DependencyUse {
	scope := p.Types.Scope()
	for _, name := range scope.Names() {
		if v, ok := scope.Lookup(name).(*types.Var); ok && IsSaga(v.Type()) {
			return p.DependencyUses
		}
	}

	return nil
}
