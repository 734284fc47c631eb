package check

import (
	"go/ast"
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file warns of a //grain:readonly method whose body writes a state or a variable. Check calls checkReadOnly once. The check
// relies on the names of the framework's methods that the body mentions.

// writeMethods are the methods of variables' handles that change a variable.
var writeMethods = []string{
	"Add", "AddOnce", "Append", "Assign", "Change", "Delete", "Disable", "Enable", "Give", "Insert", "Join", "Move", "MoveFunc",
	"Mutate", "Remove", "RemoveFunc", "Set", "Splice", "Take", "TakeOnce", "Update",
}

// checkReadOnly inspects the body of each read-only method. It does not follow calls of other functions: what those do may depend
// on their arguments.
func (c *checker) checkReadOnly() {
	for _, i := range c.m.Impls {
		if i.Local == nil { // the directives are in the source of another package
			continue
		}

		ptr := types.NewPointer(c.p.Types.Scope().Lookup(i.Name).Type())
		for _, m := range i.Local.Methods {
			if !m.ReadOnly {
				continue
			}

			o, _, _ := types.LookupFieldOrMethod(ptr, false, c.p.Types, m.Name)
			f, ok := o.(*types.Func)
			if !ok || f.Pkg() != c.p.Types {
				continue
			}

			if decl := declarationOf(c.p, f); decl != nil && decl.Body != nil {
				c.warnOfWrites(i.Local.Name+"."+m.Name, decl.Body)
			}
		}
	}
}

// warnOfWrites warns of each write in the body of a read-only method.
func (c *checker) warnOfWrites(method string, body *ast.BlockStmt) {
	ast.Inspect(body, func(n ast.Node) bool {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}

		f, ok := c.p.Info.Uses[sel.Sel].(*types.Func)
		if !ok || f.Pkg() == nil || f.Signature().Recv() == nil {
			return true
		}

		switch {
		case f.Pkg().Path() == txnPath && f.Name() == "Update":
			c.warn(sel.Sel.Pos(), "%s is //grain:readonly and updates %s, which fails with txn.ErrReadOnly: take the directive off, or only read",
				method, types.ExprString(sel.X))
		case f.Pkg().Path() == grainsPath && slices.Contains([]string{"Save", "Clear", "Load"}, f.Name()):
			c.warn(sel.Sel.Pos(), "%s is //grain:readonly and calls %s, which fails with txn.ErrReadOnly: take the directive off, or only read",
				method, types.ExprString(sel))
		case f.Pkg().Path() == variablePath && slices.Contains(writeMethods, f.Name()) && isHandle(f.Signature().Recv().Type()):
			c.warn(sel.Sel.Pos(), "%s is //grain:readonly and writes %s, again if its reply is lost: take the directive off, or only read",
				method, types.ExprString(sel.X))
		}

		return true
	})
}

// isHandle reports whether t is a handle: a type of package variable through which a variable is read and written.
func isHandle(t types.Type) bool {
	if ptr, ok := types.Unalias(t).(*types.Pointer); ok {
		t = ptr.Elem()
	}
	n, ok := types.Unalias(t).(*types.Named)
	return ok && n.Obj().Pkg() != nil && n.Obj().Pkg().Path() == load.Module+"/grains/variable" && n.Obj().Name() != "Var" && n.Obj().Name() != "Family"
}
