package check

import (
	"go/ast"
	"go/types"
	"slices"
)

// This file finds the grain methods whose only work with the cluster is "return txn.Atomic(ctx, …)". checker.impl calls it
// for each implementation, and the names go into wire.KindOptions.BlockMethods. The analysis is conservative: a method that
// it is not sure of is left out, and runs as any other method does.

// blockMethods lists in m.BlockMethods the methods of a grain interface that m implements as one atomic block. A silo ends
// the turn of such a method when the block is submitted. An implementation without states gets none.
func (c *checker) blockMethods(m *Impl, of *types.Named) {
	if c.p.Info == nil || len(m.States) == 0 {
		return
	}
	for _, declared := range c.methods(of) {
		o, _, _ := types.LookupFieldOrMethod(types.NewPointer(m.Type), false, declared.Pkg(), declared.Name())
		f, ok := o.(*types.Func)
		if !ok || f.Pkg() != c.p.Types || f.Signature().Params().Len() == 0 {
			continue
		}
		if decl := declarationOf(c.p, f); decl != nil && decl.Body != nil && c.isOneBlock(decl.Body, f.Signature().Params().At(0)) {
			m.BlockMethods = append(m.BlockMethods, f.Name())
		}
	}
	slices.Sort(m.BlockMethods)
}

// isOneBlock says whether a method uses its context only to return the result of a block, and leaves nothing to run after
// that. A method that has not used its context cannot have read or changed anything of the cluster before the block.
func (c *checker) isOneBlock(body *ast.BlockStmt, ctx *types.Var) bool {
	// other is set by anything that disqualifies the method: another use of ctx, or code that may run after the return.
	blocks, other := 0, false
	var visit func(ast.Node) bool
	uses := func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		other = other || ok && c.p.Info.Uses[id] == ctx
		return true
	}
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.DeferStmt, *ast.GoStmt:
			other = true
		case *ast.RangeStmt: // an iterator goes on after a return statement in the loop
			other = other || mayBeFunction(c.p.Info.TypeOf(n.X))
		case *ast.FuncLit: // its return statements do not end the method
			ast.Inspect(n, uses)
			return false
		case *ast.ReturnStmt:
			if call := c.returnedBlock(n, ctx); call != nil {
				blocks++
				// The first argument is the one allowed use of ctx. The other two must not use it.
				ast.Inspect(call.Args[1], visit)
				ast.Inspect(call.Args[2], visit)
				return false
			}
		}
		return uses(n)
	}
	ast.Inspect(body, visit)
	return blocks > 0 && !other
}

// mayBeFunction says whether t is a function type, or nil. An expression has no type if it uses code that is not generated
// yet.
func mayBeFunction(t types.Type) bool {
	if t == nil {
		return true
	}
	_, is := t.Underlying().(*types.Signature)
	return is
}

// returnedBlock returns the call in "return txn.Atomic(ctx, …)", and nil for any other statement.
func (c *checker) returnedBlock(s *ast.ReturnStmt, ctx *types.Var) *ast.CallExpr {
	if len(s.Results) != 1 {
		return nil
	}
	call, ok := ast.Unparen(s.Results[0]).(*ast.CallExpr)
	if !ok || c.beginsBlock(call) == nil {
		return nil
	}
	if first, ok := ast.Unparen(call.Args[0]).(*ast.Ident); !ok || c.p.Info.Uses[first] != ctx {
		return nil
	}
	return call
}

// beginsBlock returns txn.Atomic or txn.AtomicValue if a call is of one of them, and else nil.
func (c *checker) beginsBlock(call *ast.CallExpr) *types.Func {
	to := callee(c.p.Info, call)
	if len(call.Args) != 3 || to == nil || to.Pkg() == nil || to.Pkg().Path() != txnPath || to.Name() != "Atomic" && to.Name() != "AtomicValue" {
		return nil
	}
	return to
}
