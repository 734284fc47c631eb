package check

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
)

// This file is part of the analysis in replies.go, which finds out whether a method returns the result of its transaction
// unchanged. It follows the code that runs after a transaction has succeeded, up to the return statements of the function. Code
// "uses the cluster" if it makes a call that satisfies mayHaveEffects, or begins a transaction that may write.

// afterSuccess reports whether a function may return something other than the result of a call that has succeeded, and whether it
// may use the cluster again. parents are the nodes around the call, from the function's body inwards, and results are the
// function's result parameters.
func (a replyAnalysis) afterSuccess(call *ast.CallExpr, parents []ast.Node, results *types.Tuple) (differs, usesCluster bool) {
	info := a.pkg.Info
	flow := successFlow{analysis: a, info: info, call: call, results: results}
	_, flow.hasValue = info.TypeOf(call).(*types.Tuple)
	if assignment, ok := parents[len(parents)-1].(*ast.AssignStmt); ok && len(assignment.Rhs) == 1 {
		flow.assignment = assignment
		flow.err = flow.variable(assignment.Lhs[len(assignment.Lhs)-1])
		if flow.hasValue {
			flow.value = flow.variable(assignment.Lhs[0])
		}
	}

	for n := range ast.Preorder(parents[0]) {
		if deferred, ok := n.(*ast.DeferStmt); ok && flow.hasEffects(deferred) {
			return true, true
		}
	}

	var child ast.Node = call
	for _, parent := range slices.Backward(parents) {
		returned := flow.scanRestOfParent(child, parent)
		if returned {
			break
		}
		child = parent
	}
	return flow.resultDiffers || flow.usesClusterAfter, flow.usesClusterAfter
}

// successFlow analyzes the code that runs after one call has succeeded.
type successFlow struct {
	analysis   replyAnalysis
	info       *types.Info
	call       *ast.CallExpr
	results    *types.Tuple    // the results of the function that makes the call
	assignment *ast.AssignStmt // the assignment of the call's results, or nil
	hasValue   bool            // the call returns a value in addition to its error
	value, err types.Object    // the variables that get the results, or nil

	mayEndLoop       bool // a return or a break has been seen
	resultDiffers    bool // the function may return something other than the call's result
	usesClusterAfter bool // it may use the cluster again
}

// scanRestOfParent scans the code that runs in parent after child. It reports whether the function has definitely returned by
// then.
func (f *successFlow) scanRestOfParent(child, parent ast.Node) (returned bool) {
	switch parent := parent.(type) {
	case *ast.ReturnStmt:
		isResult := slices.ContainsFunc(parent.Results, func(e ast.Expr) bool { return ast.Unparen(e) == ast.Expr(f.call) })
		f.resultDiffers = f.resultDiffers || f.hasValue && !isResult
		f.usesClusterAfter = f.usesClusterAfter || f.hasEffects(parent)
		return true
	case *ast.DeferStmt:
		f.resultDiffers = true
	case *ast.BlockStmt:
		_, isClause := child.(*ast.CaseClause)
		_, isSelectClause := child.(*ast.CommClause)
		return !isClause && !isSelectClause && f.scanAfter(child, parent.List)
	case *ast.CaseClause:
		return f.scanAfter(child, parent.Body)
	case *ast.CommClause:
		return f.scanAfter(child, parent.Body)
	case *ast.IfStmt:
		return (child == parent.Init || child == parent.Cond) && f.scanStatement(parent)
	case *ast.SwitchStmt:
		return child != parent.Body && f.scanStatement(parent)
	case *ast.ForStmt, *ast.RangeStmt: // A loop that retries a transaction ends when the transaction succeeds. Any other loop begins another transaction.
		f.usesClusterAfter = f.usesClusterAfter || !f.mayEndLoop
		f.mayEndLoop = false
	}

	return false
}

// scanAfter scans the statements of list that follow statement, or all of them if statement is not in the list. It reports
// whether they definitely return.
func (f *successFlow) scanAfter(statement ast.Node, list []ast.Stmt) bool {
	index := slices.IndexFunc(list, func(s ast.Stmt) bool { return s == statement })
	return slices.ContainsFunc(list[index+1:], f.scanStatement)
}

// scanStatement looks for anything that makes the function's result differ from that of f.call. It reports whether the statement
// definitely returns.
func (f *successFlow) scanStatement(statement ast.Stmt) bool {
	switch s := statement.(type) {
	case nil:
		return false
	case *ast.BlockStmt:
		return f.scanAfter(nil, s.List)
	case *ast.ReturnStmt:
		f.scanNode(s)
		return true
	case *ast.IfStmt:
		f.scanStatement(s.Init)
		return f.scanBranch(s.Cond, s.Body.List, func() bool { return f.scanStatement(s.Else) })
	case *ast.SwitchStmt:
		if s.Tag == nil {
			f.scanStatement(s.Init)
			return f.scanCases(s.Body.List, nil)
		}
	}

	f.scanNode(statement)
	return false
}

// scanBranch scans the branches of a conditional that can run after f.call has succeeded.
func (f *successFlow) scanBranch(condition ast.Expr, then []ast.Stmt, otherwise func() bool) bool {
	f.scanNode(condition)
	holds, known := f.evaluate(condition)
	switch {
	case known && holds:
		return f.scanAfter(nil, then)
	case known:
		return otherwise()
	}

	thenReturns := f.scanAfter(nil, then)
	return otherwise() && thenReturns
}

// scanCases scans the clauses of a switch without a tag, like a chain of if statements.
func (f *successFlow) scanCases(clauses, fallback []ast.Stmt) bool {
	if len(clauses) == 0 {
		return f.scanAfter(nil, fallback)
	}

	clause := clauses[0].(*ast.CaseClause)
	if clause.List == nil {
		return f.scanCases(clauses[1:], clause.Body)
	}

	condition := clause.List[0]
	for _, other := range clause.List[1:] {
		condition = &ast.BinaryExpr{X: condition, Op: token.LOR, Y: other}
	}
	return f.scanBranch(condition, clause.Body, func() bool { return f.scanCases(clauses[1:], fallback) })
}

// evaluate returns the value of a condition, if that follows from the call's error being nil.
func (f *successFlow) evaluate(condition ast.Expr) (holds, known bool) {
	switch e := ast.Unparen(condition).(type) {
	case *ast.UnaryExpr:
		holds, known = f.evaluate(e.X)
		return !holds, known && e.Op == token.NOT
	case *ast.CallExpr:
		called := callee(f.info, e)
		isOfErrors := called != nil && called.Pkg() != nil && called.Pkg().Path() == "errors"
		return false, isOfErrors && len(e.Args) > 0 && f.isError(e.Args[0])
	case *ast.BinaryExpr:
		if e.Op == token.EQL || e.Op == token.NEQ {
			return f.isNil(e.Y) == (e.Op == token.EQL), f.isError(e.X)
		}

		shortCircuit := e.Op == token.LOR // the operand value that short-circuits the operator
		left, leftKnown := f.evaluate(e.X)
		right, rightKnown := f.evaluate(e.Y)
		if leftKnown && left == shortCircuit || rightKnown && right == shortCircuit {
			return shortCircuit, true
		}

		return !shortCircuit, leftKnown && rightKnown
	}

	return false, false
}

// scanNode scans code without regard to its branches.
func (f *successFlow) scanNode(root ast.Node) {
	f.usesClusterAfter = f.usesClusterAfter || f.hasEffects(root)
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			return false
		case *ast.ReturnStmt:
			f.mayEndLoop = true
			f.resultDiffers = f.resultDiffers || !f.returnsResult(n)
		case *ast.BranchStmt:
			f.mayEndLoop = f.mayEndLoop || n.Tok == token.BREAK
		case *ast.IncDecStmt:
			f.resultDiffers = f.resultDiffers || f.mentions(n.X, f.value)
		case *ast.AssignStmt:
			f.resultDiffers = f.resultDiffers || n != f.assignment && f.replacesResult(n)
		}

		return true
	})
}

// returnsResult reports whether a return statement passes on the results of f.call.
func (f *successFlow) returnsResult(s *ast.ReturnStmt) bool {
	if len(s.Results) == 0 { // The results are named.
		return !f.hasValue || f.results.Len() < 2 || f.value == types.Object(f.results.At(0))
	}

	last := s.Results[len(s.Results)-1]
	if !f.isNil(last) && !f.mentions(last, f.err) {
		return false
	}
	return !f.hasValue || len(s.Results) == 1 || f.value != nil && f.variable(s.Results[0]) == f.value
}

// replacesResult reports whether an assignment changes the call's value, or sets its error to an unrelated one.
func (f *successFlow) replacesResult(s *ast.AssignStmt) bool {
	wrapsError := slices.ContainsFunc(s.Rhs, func(e ast.Expr) bool { return f.mentions(e, f.err) })
	return slices.ContainsFunc(s.Lhs, func(e ast.Expr) bool { return f.mentions(rootOperand(e), f.value) || f.isError(e) && !wrapsError })
}

// rootOperand strips field selections and index operations from e, and returns the variable that remains.
func rootOperand(e ast.Expr) ast.Expr {
	switch e := ast.Unparen(e).(type) {
	case *ast.SelectorExpr:
		return rootOperand(e.X)
	case *ast.IndexExpr:
		return rootOperand(e.X)
	}

	return e
}

// hasEffects reports whether code uses the cluster, other than by the call itself and its arguments.
func (f *successFlow) hasEffects(root ast.Node) (found bool) {
	ast.Inspect(root, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if call == f.call {
			return false
		}

		found = found || ok && (mayHaveEffects(f.info, call) || f.analysis.summarizeCall(call).writes)
		_, isGoroutine := n.(*ast.GoStmt)
		return !isGoroutine
	})
	return found
}

func (f *successFlow) mentions(e ast.Expr, variable types.Object) bool {
	for n := range ast.Preorder(e) {
		if name, ok := n.(*ast.Ident); ok && variable != nil && f.info.ObjectOf(name) == variable {
			return true
		}
	}

	return false
}

// isError reports whether an expression is the call's error.
func (f *successFlow) isError(e ast.Expr) bool {
	return ast.Unparen(e) == ast.Expr(f.call) || f.err != nil && f.variable(e) == f.err
}

func (f *successFlow) isNil(e ast.Expr) bool { return f.info.Types[e].IsNil() }

// variable returns the object that an expression names, or nil if it is not a name.
func (f *successFlow) variable(e ast.Expr) types.Object {
	name, ok := ast.Unparen(e).(*ast.Ident)
	if !ok {
		return nil
	}
	return f.info.ObjectOf(name)
}
