package check

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file checks intermediate keys: keys that a dataflow operator computes, but that do not appear in the elements of any view.
// These are the key of flow.Join, and the group of flow.CountTogether. They are compared by ==, so a pointer in such a key
// compares by address. checker.readNode calls checkIntermediateKey for each operator.

// intermediateKeyArgs holds the positions of the arguments that compute such keys, by operator.
var intermediateKeyArgs = map[string][]int{"Join": {2, 4}, "CountTogether": {2}}

// checkIntermediateKey rejects a key with a pointer if the input element from which it is computed has a pointer too: each decoding of
// an element gives its pointers new addresses. Otherwise the pointer may come from elsewhere, such as a table of time zones. That
// works, so checkIntermediateKey only warns, and only if the function seems to allocate a new pointer.
func (c *checker) checkIntermediateKey(view, operator string, call *ast.CallExpr) {
	for _, i := range intermediateKeyArgs[operator] {
		if i >= len(call.Args) {
			return
		}

		arg := call.Args[i]
		f, ok := c.p.Info.TypeOf(arg).(*types.Signature)
		if !ok || f.Params().Len() != 1 || f.Results().Len() != 1 {
			continue
		}

		element := f.Params().At(0).Type()
		key := f.Results().At(0).Type()
		search := pointerSearch{program: c.program, wanted: c.pointersIn(key), seen: map[*types.Func]bool{}}
		if len(search.wanted) == 0 {
			continue
		}

		if len(c.pointersIn(element)) > 0 {
			c.report(arg.Pos(), "a key of %s (%s) contains a pointer, which compares by address: use the value that it points to", view, c.typeString(key))
			return
		}

		if allocation := search.find(c.p, arg); allocation != nil {
			c.warn(arg.Pos(), "a key of %s (%s) contains %s, which has a new address in each call, so no two keys would match: "+
				"use the value that it points to", view, c.typeString(key), types.ExprString(allocation))
			return
		}
	}
}

// pointersIn returns the types of the pointers, slices and maps that t contains. It skips the unexported fields of other
// packages, because those of a time.Time or a netip.Addr compare correctly.
func (c *checker) pointersIn(t types.Type) (all []types.Type) {
	switch t := t.Underlying().(type) {
	case *types.Pointer, *types.Slice, *types.Map:
		return []types.Type{t}
	case *types.Array:
		return c.pointersIn(t.Elem())
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() || f.Pkg() == c.p.Types {
				all = append(all, c.pointersIn(f.Type())...)
			}
		}
	}

	return all
}

// pointerSearch looks for an expression that allocates a new pointer of a wanted type. It does not check that the pointer is
// returned.
type pointerSearch struct {
	program *load.Program
	wanted  []types.Type
	seen    map[*types.Func]bool
}

// find searches n, which belongs to p, and the functions of the module that n refers to. It returns the allocating expression, or
// nil if there is none.
func (s pointerSearch) find(p *load.Package, n ast.Node) (allocation ast.Expr) {
	for part := range ast.Preorder(n) {
		e, _ := part.(ast.Expr)
		if e == nil {
			continue
		}
		if makesPointer(p.Info, e) && s.isWanted(p.Info.TypeOf(e)) {
			return e
		}

		f := resolveFunc(p.Info, e)
		if f == nil || f.Pkg() == nil || s.seen[f.Origin()] || s.program.Source[f.Pkg().Path()] == nil {
			continue
		}

		s.seen[f.Origin()] = true
		pkg := s.program.Source[f.Pkg().Path()]
		if decl := declarationOf(pkg, f.Origin()); decl != nil {
			allocation = s.find(pkg, decl)
			if allocation != nil {
				return allocation
			}
		}
	}

	return nil
}

func (s pointerSearch) isWanted(t types.Type) bool {
	return t != nil && slices.ContainsFunc(s.wanted, func(w types.Type) bool { return types.Identical(w, t.Underlying()) })
}

// makesPointer reports whether e takes the address of a literal or of a part of a local variable, or calls new or a generic
// helper that returns a *T.
func makesPointer(info *types.Info, e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.UnaryExpr:
		return e.Op == token.AND && isLocal(info, e.X)
	case *ast.CallExpr:
		if f := callee(info, e); f != nil && f.Signature().Results().Len() == 1 {
			result, isPointer := f.Origin().Signature().Results().At(0).Type().(*types.Pointer)
			if isPointer && f.Origin().Signature().TypeParams().Len() > 0 {
				_, isGeneric := result.Elem().(*types.TypeParam)
				return isGeneric
			}
		}

		id, _ := ast.Unparen(e.Fun).(*ast.Ident)
		return info.Uses[id] == types.Universe.Lookup("new")
	}

	return false
}

// isLocal reports whether e is a composite literal, a parameter or a local variable, or a part of one of these.
func isLocal(info *types.Info, e ast.Expr) bool {
	switch e := ast.Unparen(e).(type) {
	case *ast.CompositeLit:
		return true
	case *ast.SelectorExpr:
		return isLocal(info, e.X)
	case *ast.IndexExpr:
		return isLocal(info, e.X)
	case *ast.Ident:
		v, ok := info.Uses[e].(*types.Var)
		return ok && v.Kind() != types.PackageVar
	}

	return false
}
