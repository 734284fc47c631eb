package load

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// This file builds the stub: a substitute for grain_gen.go, in memory, with which a package type-checks before its code is
// generated. loader.check calls stub between its two type-checks. stub looks for grain interfaces, implementations and the like
// in the result of the first type-check, prints the declarations that application code may use, and parses that text. Their
// signatures must match what package emit generates. Imports get names that end in "_", so they do not clash with the package's
// own names.

// stub returns the stub of p, or nil if there is nothing to generate. firstPass is p after the first type-check. Names that the
// package declares itself are left out, so that grainc can report the clash later.
func (l *loader) stub(p *Package, firstPass *types.Package) (*ast.File, error) {
	imports := map[string]string{} // path to name
	qualify := func(o *types.Package) string {
		if o.Path() == p.Path {
			return ""
		}

		if imports[o.Path()] == "" {
			imports[o.Path()] = fmt.Sprintf("p%d_", len(imports))
		}

		return imports[o.Path()]
	}

	grains := l.listed[grainsPath]
	if grains == nil || p.Path == grainsPath {
		return nil, nil
	}

	imports[grainsPath] = "grains_"
	var b strings.Builder
	declare := func(name, rest string) {
		if firstPass.Scope().Lookup(name) == nil {
			fmt.Fprintf(&b, "func %s%s\n", name, rest)
		}
	}

	hasInterface := false
	for _, t := range TypeNames(l.fset, firstPass) {
		if k, ok := KeyOf(t.Type()); ok && types.IsInterface(t.Type()) && !isGeneric(t) {
			hasInterface = true
			declare("Get"+Upper(t.Name()), fmt.Sprintf("(grains_.Caller, %s) %s { panic(0) }", types.TypeString(k, qualify), t.Name()))
			declare("Parse"+Upper(t.Name()), fmt.Sprintf("(grains_.Caller, string) (%s, error) { panic(0) }", t.Name()))

			for m := range t.Type().Underlying().(*types.Interface).Methods() {
				// The stub does not read the directives of methods, so every method that could be a reminder gets these
				// functions.
				if IsTicked(m.Signature()) {
					imports["context"] = "context_"
					declare("Set"+t.Name()+m.Name(), fmt.Sprintf("(context_.Context, %s, grains_.Schedule) error { panic(0) }", t.Name()))
					declare("Clear"+t.Name()+m.Name(), fmt.Sprintf("(context_.Context, %s) error { panic(0) }", t.Name()))
				}
			}
		}

		iface, ok := Implemented(t.Type())
		if !ok || isGeneric(t) {
			continue
		}

		if k, ok := KeyOf(iface); ok {
			b.WriteString(indexStub(p, t, k, qualify))
		}
		if k, ok := KeyOf(iface); ok && !hasMethod(t, "Key") {
			fmt.Fprintf(&b, "func (*%s) Key() %s { panic(0) }\n", t.Name(), types.TypeString(k, qualify))
		}
	}

	methods := latticeStub(p, firstPass, func(path string) string { return qualify(types.NewPackage(path, "")) }, declare)
	b.WriteString(methods)
	observers := l.observerStub(firstPass, qualify, declare)
	b.WriteString(observers)

	if HasLists(firstPass) {
		var params []string
		for _, d := range grainsParameters(l, p) {
			params = append(params, types.TypeString(d.Type, qualify))
		}

		declare("Grains", fmt.Sprintf("(%s) []grains_.Kind { panic(0) }", strings.Join(params, ", ")))
		declare("Shared", "() []grains_.Kind { panic(0) }")
	}

	if hasInterface || observers != "" || HasLists(firstPass) {
		declare(SchemaFunc, fmt.Sprintf("() *%s.Schema { panic(0) }", qualify(types.NewPackage(Module+"/grains/wire", ""))))
	}

	if b.Len() == 0 {
		return nil, nil
	}

	var header strings.Builder
	fmt.Fprintf(&header, "package %s\n", firstPass.Name())

	for _, path := range slices.Sorted(maps.Keys(imports)) {
		fmt.Fprintf(&header, "import %s %q\n", imports[path], path)
	}

	// This keeps the import of package grains in use.
	header.WriteString("type _ = grains_.Kind\n")
	text := header.String() + b.String()
	f, err := parser.ParseFile(l.fset, filepath.Join(p.Dir, GeneratedFile), text, parser.SkipObjectResolution)
	if err != nil {
		return nil, fmt.Errorf("%s: the stub of generated code is not valid Go; please report this with the package: %w\n%s", p.Path, err, text)
	}

	return f, nil
}

// IsTicked reports whether a method has the signature of a reminder: two parameters, the second a wire.Tick, and one result.
func IsTicked(s *types.Signature) bool {
	if s.Params().Len() != 2 || s.Results().Len() != 1 {
		return false
	}
	_, tick := Is(s.Params().At(1).Type(), Module+"/grains/wire", "Tick")
	return tick
}

func isGeneric(t *types.TypeName) bool {
	n, ok := t.Type().(*types.Named)
	return ok && n.TypeParams().Len() > 0
}

func hasMethod(t *types.TypeName, name string) bool {
	n, ok := t.Type().(*types.Named)
	if !ok {
		return false
	}

	for m := range n.Methods() {
		if m.Name() == name {
			return true
		}
	}

	return false
}

// grainsParameters returns the parameters of Grains, as far as they are known. p holds the result of the latest type-check.
func grainsParameters(l *loader, p *Package) []Dependency {
	var constructors []*types.Func
	for _, t := range TypeNames(l.fset, p.Types) {
		if _, ok := Implemented(t.Type()); !ok {
			continue
		}

		if f := Constructor(t); f != nil {
			constructors = append(constructors, f)
		}
	}

	return Dependencies(constructors, p.StepDependencies())
}
