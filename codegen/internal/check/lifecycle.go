package check

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file finds mistakes in grains that the compiler accepts and a silo would silently ignore. OnActivate, OnDeactivate,
// HandOver and TakeOver are optional methods, so one with a typo or another signature would never be called. checker.readImpl
// runs these checks for each implementation. The file also checks how grains.Implements and grains.Keyed are embedded.

// checkLifecycle reports an OnActivate or an OnDeactivate of t that is misspelt, has another signature, or has a value receiver.
// iface is the grain interface of t.
func (c *checker) checkLifecycle(t *types.TypeName, iface *types.Named) {
	c.warnOfKeyInConstructor(t)

	for method := range types.NewMethodSet(types.NewPointer(t.Type())).Methods() {
		f, ok := method.Obj().(*types.Func)
		if !ok || f.Pkg() != c.p.Types {
			continue
		}

		name := closestLifecycleName(f.Name())
		if o, _, _ := types.LookupFieldOrMethod(iface, false, f.Pkg(), f.Name()); name == "" || o != nil && f.Name() != name {
			continue // a method of the grain interface may have any name
		}

		got := strings.TrimPrefix(c.typeString(f.Signature()), "func")
		_, isPointer := f.Signature().Recv().Type().(*types.Pointer)
		switch {
		case f.Name() != name || !isLifecycleSignature(f.Signature()):
			c.report(f.Pos(), "method %s%s of %s would never be called: it should be func (*%s) %s(ctx context.Context) error",
				f.Name(), got, t.Name(), t.Name(), name)
		case !isPointer:
			c.report(f.Pos(), "method %s of %s gets a copy of the grain, and what it sets there is lost: "+
				"it should be func (*%s) %s(ctx context.Context) error", name, t.Name(), t.Name(), name)
		}
	}
}

// warnOfKeyInConstructor warns if the constructor of t asks for the grain's key, which a silo sets only afterwards.
func (c *checker) warnOfKeyInConstructor(t *types.TypeName) {
	constructor := load.Constructor(t)
	if constructor == nil || c.p.Info == nil {
		return
	}

	visit := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return n.Name.Pos() == constructor.Pos()
		case *ast.FuncLit: // it may run later
			return false
		case *ast.CallExpr:
			method, ok := n.Fun.(*ast.SelectorExpr)
			if !ok || method.Sel.Name != "Key" && method.Sel.Name != "GrainID" {
				return true
			}

			receiver := c.p.Info.TypeOf(method.X)
			if receiver != nil && (types.Identical(receiver, t.Type()) || types.Identical(receiver, types.NewPointer(t.Type()))) {
				c.warn(n.Pos(), "%s returns the zero value in the constructor %s: use it in OnActivate", method.Sel.Name, constructor.Name())
			}
		}

		return true
	}

	for _, f := range c.p.Files {
		ast.Inspect(f, visit)
	}
}

// checkHandOver reports a HandOver or a TakeOver that no silo would call: with another signature, with a value receiver, with
// different capitalization, or one without the other. The two carry a grain's in-memory state to its next silo when it moves.
func (c *checker) checkHandOver(t *types.TypeName, iface *types.Named) {
	signatures := map[string]string{"HandOver": "(ctx context.Context) ([]byte, error)", "TakeOver": "(ctx context.Context, memory []byte) error"}
	positions := map[string]token.Pos{}
	for method := range types.NewMethodSet(types.NewPointer(t.Type())).Methods() {
		f, ok := method.Obj().(*types.Func)
		if !ok {
			continue
		}
		if o, _, _ := types.LookupFieldOrMethod(iface, false, f.Pkg(), f.Name()); o != nil {
			continue // a method of the grain interface may have any name
		}

		for name, want := range signatures {
			if !strings.EqualFold(f.Name(), name) {
				continue
			}

			positions[name] = f.Pos()
			_, isPointer := f.Signature().Recv().Type().(*types.Pointer)
			switch {
			case f.Pkg() != c.p.Types: // promoted from another package's type: it is checked only for having its counterpart
			case f.Name() != name || !isHandOverSignature(name, f.Signature()):
				c.report(f.Pos(), "method %s%s of %s would never be called: it should be func (*%s) %s%s",
					f.Name(), strings.TrimPrefix(c.typeString(f.Signature()), "func"), t.Name(), t.Name(), name, want)
			case !isPointer:
				c.report(f.Pos(), "method %s of %s gets a copy of the grain: it should be func (*%s) %s%s", name, t.Name(), t.Name(), name, want)
			}
		}
	}

	for _, pair := range [][2]string{{"HandOver", "TakeOver"}, {"TakeOver", "HandOver"}} {
		if pos, isDeclared := positions[pair[0]]; isDeclared && !positions[pair[1]].IsValid() {
			c.report(pos, "%s has %s and no %s, so neither would be called: add func (*%s) %s%s",
				t.Name(), pair[0], pair[1], t.Name(), pair[1], signatures[pair[1]])
		}
	}
}

// isHandOverSignature reports whether s is that of HandOver or TakeOver.
func isHandOverSignature(name string, s *types.Signature) bool {
	params, results := s.Params(), s.Results()
	if !hasFixedSignature(s) || params.Len() == 0 || !isContext(params.At(0).Type()) || results.Len() == 0 || !isError(results.At(results.Len()-1).Type()) {
		return false
	}
	if name == "HandOver" {
		return params.Len() == 1 && results.Len() == 2 && isBytes(results.At(0).Type())
	}

	return params.Len() == 2 && results.Len() == 1 && isBytes(params.At(1).Type())
}

func isBytes(t types.Type) bool { return types.Identical(t, types.NewSlice(types.Typ[types.Byte])) }

// closestLifecycleName returns "OnActivate" or "OnDeactivate" if name is that method or most likely a typo of it, and ""
// otherwise. A name that does not begin with "On" matches only if it differs in capitalization alone, because other such names
// are the application's helpers.
func closestLifecycleName(name string) string {
	lower := strings.ToLower(name)
	best := ""
	minDistance := 3
	for _, known := range []string{"OnActivate", "OnDeactivate"} {
		n := editDistance(lower, strings.ToLower(known))
		if name == known || n == 0 {
			return known
		}
		if !strings.HasPrefix(name, "On") {
			continue
		}

		// A name with the stem, such as OnActivation, may be four edits away. Any other may be two.
		if stem := strings.TrimSuffix(strings.ToLower(known), "ate"); strings.HasPrefix(lower, stem) && n < 5 {
			return known
		}

		if n < minDistance {
			best = known
			minDistance = n
		}
	}

	return best
}

// isLifecycleSignature reports whether s is func(context.Context) error.
func isLifecycleSignature(s *types.Signature) bool {
	return s.Params().Len() == 1 && s.Results().Len() == 1 && hasFixedSignature(s) && isContext(s.Params().At(0).Type()) && isError(s.Results().At(0).Type())
}

// hasFixedSignature reports whether a method is neither variadic nor generic.
func hasFixedSignature(s *types.Signature) bool { return !s.Variadic() && s.TypeParams().Len() == 0 }

// checkImplementsEmbedding reports a struct field of type grains.Implements that is not embedded by value.
func (c *checker) checkImplementsEmbedding(t *types.TypeName) {
	s, ok := t.Type().Underlying().(*types.Struct)
	if !ok || t.IsAlias() {
		return
	}

	for f := range s.Fields() {
		fieldType := f.Type()
		ptr, isPointer := types.Unalias(fieldType).(*types.Pointer)
		if isPointer {
			fieldType = ptr.Elem()
		}
		if args, ok := load.Is(fieldType, grainsPath, "Implements"); ok && (isPointer || !f.Embedded()) {
			c.report(f.Pos(), "%s holds a grains.Implements that is not embedded by value, so it implements no grain: "+
				"write grains.Implements[%s], without a name", t.Name(), c.typeString(args[0]))
		}
	}
}

// checkSingleKeyType reports a grain interface that has keys of several types.
func (c *checker) checkSingleKeyType(t *types.TypeName, key types.Type) {
	var visit func(i types.Type)
	visit = func(i types.Type) {
		iface, ok := i.Underlying().(*types.Interface)
		if !ok {
			return
		}

		for e := range iface.EmbeddedTypes() {
			if args, ok := load.Is(e, grainsPath, "Keyed"); ok {
				if !types.Identical(args[0], key) {
					c.report(t.Pos(), "grain interface %s has keys of two types, %s and %s: embed one grains.Keyed",
						t.Name(), c.typeString(key), c.typeString(args[0]))
				}
				continue
			}

			visit(e)
		}
	}

	visit(t.Type())
}
