package check

import (
	"go/ast"
	"go/constant"
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the expressions that refer to a saga without declaring one: txn.Ref, a package-level variable that is assigned
// later, and the first argument of txn.Children. Steps use the first two to avoid an initialization cycle.

// isSagaRef reports whether e is a call of txn.Ref.
func (sr sagaReader) isSagaRef(e ast.Expr) bool {
	call, ok := ast.Unparen(e).(*ast.CallExpr)
	return ok && sr.txnCallee(call) == "Ref"
}

// sagaName returns the declared name of the saga that an expression of the package p refers to, or "" if it cannot be read.
func (sr sagaReader) sagaName(p *load.Package, e ast.Expr, seen map[*types.Var]bool) string {
	switch x := ast.Unparen(e).(type) {
	case *ast.SelectorExpr:
		return sr.sagaName(p, x.Sel, seen)
	case *ast.Ident:
		if v, ok := p.Info.Uses[x].(*types.Var); ok && v.Pkg() != nil && !seen[v] {
			seen[v] = true
			if pkg, init := initOf(sr.c.program, p, v); init != nil {
				return sr.sagaName(pkg, init, seen)
			}
		}
	case *ast.CallExpr:
		f := callee(p.Info, x)
		if f == nil || f.Pkg() == nil || f.Pkg().Path() != txnPath || len(x.Args) == 0 {
			return ""
		}
		if option, ok := ast.Unparen(x.Fun).(*ast.SelectorExpr); ok && f.Signature().Recv() != nil {
			return sr.sagaName(p, option.X, seen)
		}
		if name := p.Info.Types[x.Args[0]].Value; name != nil && name.Kind() == constant.String {
			return constant.StringVal(name)
		}
	}

	return ""
}

// checkSagaReferences checks the calls of txn.Ref and the assignments to saga variables, anywhere in the package.
func (sr sagaReader) checkSagaReferences() {
	for _, f := range sr.c.p.Files {
		for n := range ast.Preorder(f) {
			switch n := n.(type) {
			case *ast.CallExpr:
				if sr.isSagaRef(n) {
					sr.checkSagaRef(n)
				}
			case *ast.AssignStmt:
				for i, target := range n.Lhs {
					sr.checkSagaAssignment(target, n.Rhs[min(i, len(n.Rhs)-1)])
				}
			}
		}
	}
}

// checkSagaRef rejects a txn.Ref that names a saga of this package but has a different data type.
func (sr sagaReader) checkSagaRef(call *ast.CallExpr) {
	args, ok := load.Is(sr.c.p.Info.TypeOf(call), txnPath, "SagaOf")
	i := slices.IndexFunc(sr.c.m.Sagas, func(s *Saga) bool { return s.DeclaredName == sr.firstStringArg(call) })
	if !ok || i < 0 || isTypeParameter(localTypeName(args[0])) {
		return
	}

	if s := sr.c.m.Sagas[i]; !types.Identical(args[0], s.Data.Go) {
		sr.c.report(call.Pos(), "txn.Ref[%s] names the saga %s, whose data has the type %s: write txn.Ref[%[3]s](%[2]q)",
			sr.c.typeString(args[0]), s.DeclaredName, sr.c.typeString(s.Data.Go))
	}
}

// checkSagaAssignment rejects a new saga in a package-level variable that has no initializer. No silo would host it.
func (sr sagaReader) checkSagaAssignment(target, value ast.Expr) {
	id, _ := ast.Unparen(target).(*ast.Ident)
	v, ok := sr.c.p.Info.Uses[id].(*types.Var)
	if !ok || v.Parent() != sr.c.p.Types.Scope() || !load.IsSaga(v.Type()) || sr.c.inits[v] != nil {
		return
	}

	if call, ok := ast.Unparen(value).(*ast.CallExpr); ok && !sr.isSagaRef(call) {
		sr.c.report(target.Pos(), "%s gets its saga from a call after it is declared, so no silo would host that saga: "+
			"initialize it where it is declared, and use txn.Ref in steps that need it", v.Name())
	}
}
