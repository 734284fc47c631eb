package check

import (
	"go/ast"
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file finds mistakes in grains that the compiler accepts and a silo would ignore in silence. OnActivate, OnDeactivate,
// HandOver and TakeOver are optional methods, so one with a typo or another signature would never be called. checker.impl
// runs these checks for each implementation. The file also checks how grains.Implements and grains.Keyed are embedded.

// lifecycle reports an OnActivate or an OnDeactivate of t that is misspelt, has another signature, or has a value receiver.
// of is the grain interface of t.
func (c *checker) lifecycle(t *types.TypeName, of *types.Named) {
	c.keyInConstructor(t)

	for method := range types.NewMethodSet(types.NewPointer(t.Type())).Methods() {
		f, ok := method.Obj().(*types.Func)
		if !ok || f.Pkg() != c.p.Types {
			continue
		}

		name := nearLifecycle(f.Name())
		if o, _, _ := types.LookupFieldOrMethod(of, false, f.Pkg(), f.Name()); name == "" || o != nil && f.Name() != name {
			continue // a method of the grain interface may have any name
		}

		got := strings.TrimPrefix(c.show(f.Signature()), "func")
		_, pointer := f.Signature().Recv().Type().(*types.Pointer)
		switch {
		case f.Name() != name || !lifecycleSignature(f.Signature()):
			c.report(f.Pos(), "method %s%s of %s would never be called: it should be func (*%s) %s(ctx context.Context) error",
				f.Name(), got, t.Name(), t.Name(), name)
		case !pointer:
			c.report(f.Pos(), "method %s of %s gets a copy of the grain, and what it sets there is lost: "+
				"it should be func (*%s) %s(ctx context.Context) error", name, t.Name(), t.Name(), name)
		}
	}
}

// keyInConstructor warns if the constructor of t asks for the grain's key, which a silo sets only afterwards.
func (c *checker) keyInConstructor(t *types.TypeName) {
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

// handsOver reports a HandOver or a TakeOver that no silo would call: with another signature, with a value receiver, with
// other capitals, or one without the other. The two carry a grain's memory to its next silo when it moves.
func (c *checker) handsOver(t *types.TypeName, of *types.Named) {
	wants := map[string]string{"HandOver": "(ctx context.Context) ([]byte, error)", "TakeOver": "(ctx context.Context, memory []byte) error"}
	got := map[string]token.Pos{}
	for method := range types.NewMethodSet(types.NewPointer(t.Type())).Methods() {
		f, ok := method.Obj().(*types.Func)
		if !ok {
			continue
		}
		if o, _, _ := types.LookupFieldOrMethod(of, false, f.Pkg(), f.Name()); o != nil {
			continue // a method of the grain interface may have any name
		}

		for name, want := range wants {
			if !strings.EqualFold(f.Name(), name) {
				continue
			}

			got[name] = f.Pos()
			_, pointer := f.Signature().Recv().Type().(*types.Pointer)
			switch {
			case f.Pkg() != c.p.Types: // promoted from another package's type: it only counts for the pair
			case f.Name() != name || !isHandOverSignature(name, f.Signature()):
				c.report(f.Pos(), "method %s%s of %s would never be called: it should be func (*%s) %s%s",
					f.Name(), strings.TrimPrefix(c.show(f.Signature()), "func"), t.Name(), t.Name(), name, want)
			case !pointer:
				c.report(f.Pos(), "method %s of %s gets a copy of the grain: it should be func (*%s) %s%s", name, t.Name(), t.Name(), name, want)
			}
		}
	}

	for _, one := range [][2]string{{"HandOver", "TakeOver"}, {"TakeOver", "HandOver"}} {
		if pos, has := got[one[0]]; has && !got[one[1]].IsValid() {
			c.report(pos, "%s has %s and no %s, so neither would be called: add func (*%s) %s%s", t.Name(), one[0], one[1], t.Name(), one[1], wants[one[1]])
		}
	}
}

// isHandOverSignature says whether s is that of HandOver or TakeOver.
func isHandOverSignature(name string, s *types.Signature) bool {
	params, results := s.Params(), s.Results()
	if !isPlainSignature(s) || params.Len() == 0 || !isContext(params.At(0).Type()) || results.Len() == 0 || !isError(results.At(results.Len()-1).Type()) {
		return false
	}
	if name == "HandOver" {
		return params.Len() == 1 && results.Len() == 2 && isBytes(results.At(0).Type())
	}

	return params.Len() == 2 && results.Len() == 1 && isBytes(params.At(1).Type())
}

func isBytes(t types.Type) bool { return types.Identical(t, types.NewSlice(types.Typ[types.Byte])) }

// nearLifecycle returns "OnActivate" or "OnDeactivate" if name is that, or most likely a typo of it; else "". A name that
// does not begin with "On" counts only if it differs in capitals alone: others are the application's helpers.
func nearLifecycle(name string) string {
	lower := strings.ToLower(name)
	best := ""
	least := 3
	for _, known := range []string{"OnActivate", "OnDeactivate"} {
		n := distance(lower, strings.ToLower(known))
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

		if n < least {
			best = known
			least = n
		}
	}

	return best
}

// lifecycleSignature says whether s is func(context.Context) error.
func lifecycleSignature(s *types.Signature) bool {
	return s.Params().Len() == 1 && s.Results().Len() == 1 && isPlainSignature(s) && isContext(s.Params().At(0).Type()) && isError(s.Results().At(0).Type())
}

// isPlainSignature reports whether a method is neither variadic nor generic.
func isPlainSignature(s *types.Signature) bool { return !s.Variadic() && s.TypeParams().Len() == 0 }

// misplacedImplements reports a grains.Implements in a struct that is not embedded as such.
func (c *checker) misplacedImplements(t *types.TypeName) {
	s, ok := t.Type().Underlying().(*types.Struct)
	if !ok || t.IsAlias() {
		return
	}

	for f := range s.Fields() {
		of := f.Type()
		ptr, pointer := types.Unalias(of).(*types.Pointer)
		if pointer {
			of = ptr.Elem()
		}
		if args, ok := load.Is(of, grainsPath, "Implements"); ok && (pointer || !f.Embedded()) {
			c.report(f.Pos(), "%s holds a grains.Implements that is not embedded by value, so it implements no grain: "+
				"write grains.Implements[%s], without a name", t.Name(), c.show(args[0]))
		}
	}
}

// keys reports a grain interface that has keys of several types.
func (c *checker) keys(t *types.TypeName, key types.Type) {
	var visit func(i types.Type)
	visit = func(i types.Type) {
		iface, ok := i.Underlying().(*types.Interface)
		if !ok {
			return
		}

		for e := range iface.EmbeddedTypes() {
			if args, ok := load.Is(e, grainsPath, "Keyed"); ok {
				if !types.Identical(args[0], key) {
					c.report(t.Pos(), "grain interface %s has keys of two types, %s and %s: embed one grains.Keyed", t.Name(), c.show(key), c.show(args[0]))
				}
				continue
			}

			visit(e)
		}
	}

	visit(t.Type())
}
