package check

import (
	"go/ast"
	"go/types"
)

// This file warns of a common mistake: an atomic block passes on an outer context instead of its own parameter. Check calls
// checkAtomicContexts once. It finds each call of txn.Atomic or txn.AtomicValue whose function is a literal, or a variable
// declared with one, and inspects the calls in that literal. It does not follow calls into other functions.

// checkAtomicContexts warns of calls inside an atomic block that are passed a context other than the transaction's. Such a call
// is not part of the transaction, or is rejected at run time for that reason.
func (c *checker) checkAtomicContexts() {
	if c.p.Info == nil {
		return
	}

	for _, f := range c.p.Files {
		ast.Inspect(f, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}

			fn := c.atomicCallee(call)
			if fn == nil {
				return true
			}

			if lit := c.literalOf(call.Args[2]); lit != nil {
				c.checkAtomicBlock(fn.Name(), lit)
			}

			return true
		})
	}
}

// literalOf returns e if it is a function literal. If e names a variable that was declared with a function literal, it returns
// that literal. Otherwise it returns nil.
func (c *checker) literalOf(e ast.Expr) *ast.FuncLit {
	e = ast.Unparen(e)
	if lit, ok := e.(*ast.FuncLit); ok {
		return lit
	}

	id, ok := e.(*ast.Ident)
	if !ok {
		return nil
	}

	v, ok := c.p.Info.Uses[id].(*types.Var)
	if !ok {
		return nil
	}
	if lit, ok := c.inits[v].(*ast.FuncLit); ok {
		return lit
	}

	for _, f := range c.p.Files {
		if f.FileStart > v.Pos() || v.Pos() >= f.FileEnd {
			continue
		}

		var found *ast.FuncLit
		ast.Inspect(f, func(n ast.Node) bool {
			var names, values []ast.Expr
			switch n := n.(type) {
			case *ast.AssignStmt:
				names = n.Lhs
				values = n.Rhs
			case *ast.ValueSpec:
				for _, name := range n.Names {
					names = append(names, name)
				}
				values = n.Values
			}

			for i, name := range names {
				if id, ok := name.(*ast.Ident); ok && c.p.Info.Defs[id] == v && len(values) == len(names) {
					found, _ = ast.Unparen(values[i]).(*ast.FuncLit)
				}
			}

			return found == nil
		})

		return found
	}

	return nil
}

// checkAtomicBlock inspects the atomic block lit. It warns of each context argument that is a variable from outside lit, a field,
// context.Background() or context.TODO(). funcName is "Atomic" or "AtomicValue".
func (c *checker) checkAtomicBlock(funcName string, lit *ast.FuncLit) {
	fix := "give the parameter of the atomic block a name, and pass that"
	if params := lit.Type.Params.List; len(params) == 1 && len(params[0].Names) == 1 && params[0].Names[0].Name != "_" {
		fix = "pass " + params[0].Names[0].Name + ", which the atomic block receives"
	}

	ast.Inspect(lit.Body, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}

		for _, arg := range call.Args {
			if t := c.p.Info.TypeOf(arg); t == nil || !isContext(t) {
				continue
			}

			switch arg := ast.Unparen(arg).(type) {
			case *ast.Ident:
				if o, ok := c.p.Info.Uses[arg].(*types.Var); ok && (o.Pos() < lit.Pos() || o.Pos() >= lit.End()) {
					c.warnOfOuterContext(arg, funcName, arg.Name, fix)
				}
			case *ast.SelectorExpr:
				if o, ok := c.p.Info.Uses[arg.Sel].(*types.Var); ok && o.IsField() || ok && o.Parent() == o.Pkg().Scope() {
					c.warnOfOuterContext(arg, funcName, types.ExprString(arg), fix)
				}
			case *ast.CallExpr:
				if f := callee(c.p.Info, arg); f != nil && f.Pkg() != nil && f.Pkg().Path() == "context" && (f.Name() == "Background" || f.Name() == "TODO") {
					c.warnOfOuterContext(arg, funcName, types.ExprString(arg), fix)
				}
			}
		}

		return true
	})
}

func (c *checker) warnOfOuterContext(arg ast.Expr, funcName, argText, fix string) {
	c.warn(arg.Pos(), "%s comes from outside of the atomic block of txn.%s in which it is passed on, "+
		"so the call that receives it is not part of the transaction: %s", argText, funcName, fix)
}
