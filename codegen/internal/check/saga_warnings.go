package check

import (
	"go/ast"
	"slices"
)

// This file warns of the options and calls in a saga that do not do what they seem to.

// warnOfIgnoredTimeouts warns of each Await step after a pivot whose Timeout would fail the run. The pivot is the step marked
// with Pivot. It is the point of no return, after which a run can no longer fail.
func (sr sagaReader) warnOfIgnoredTimeouts(steps []sagaStep) {
	pivot := slices.IndexFunc(steps, func(s sagaStep) bool { return s.options["Pivot"] != nil })
	if pivot < 0 {
		return
	}

	for _, s := range steps[pivot+1:] {
		timeout := s.options["Timeout"]
		if s.kind != "Await" || timeout == nil || len(timeout.Args) == 0 || s.options["Else"] != nil || s.options["PauseOnFailure"] != nil {
			continue
		}

		if noLimit := sr.c.p.Info.Types[timeout.Args[0]].Value != nil && sr.constantUint(timeout.Args[0]) == 0; !noLimit {
			sr.c.warn(timeout.Args[0].Pos(), "this Timeout is ignored, because a run cannot fail after its pivot, "+
				"so the Await waits without limit: add .Else(…) to go on without the signal, or .PauseOnFailure() to pause the run")
		}
	}
}

// warnOfTimeoutsOfChildren warns of each Timeout on a step created by txn.Children, which runs child sagas.
func (sr sagaReader) warnOfTimeoutsOfChildren(steps []sagaStep) {
	for _, s := range steps {
		timeout := s.options["Timeout"]
		if s.kind != "Children" || timeout == nil || len(timeout.Args) == 0 {
			continue
		}

		sr.c.warnLeniently(timeout.Args[0].Pos(), "this Timeout does not limit the children, only each transaction that starts and collects them: "+
			"to limit each child, put .Timeout(…) on the child's saga; to limit all of them, put it on the parent's saga")
	}
}

// warnOfUnawaitedRounds warns where a step calls the method Round of a signal that no step of the same version of the saga awaits.
// That method identifies an iteration of a loop of steps. There is a warning only if all steps can be determined from the source.
func (sr sagaReader) warnOfUnawaitedRounds(saga *Saga, steps []sagaStep) {
	var awaited []string
	for _, s := range steps {
		if s.kind == "" {
			return
		}
		if s.kind != "Await" {
			continue
		}

		name := sr.signalName(s.first.Args[0])
		if name == "" {
			return
		}
		awaited = append(awaited, name)
	}

	seen := map[*ast.BlockStmt]bool{}
	for _, s := range steps {
		for _, argument := range s.first.Args {
			sr.visitCalls(functionOf(sr.c, argument).body, seen, func(call *ast.CallExpr) {
				name := sr.signalOfRound(call)
				if name == "" || slices.Contains(awaited, name) {
					return
				}

				sr.c.warnLeniently(call.Pos(), "this Round means nothing in the saga %s, which never awaits the signal %s: "+
					"call it in a step of the saga that does, and pass the number on in the data; for this step's own round, write txn.TryOf(ctx).Round",
					saga.DeclaredName, name)
			})
		}
	}
}

// visitCalls visits the calls in a function's body, which may be nil, and in the functions of this package that it calls.
func (sr sagaReader) visitCalls(body *ast.BlockStmt, seen map[*ast.BlockStmt]bool, visit func(*ast.CallExpr)) {
	if body == nil || seen[body] {
		return
	}
	seen[body] = true

	for node := range ast.Preorder(body) {
		if call, ok := node.(*ast.CallExpr); ok {
			visit(call)
			sr.visitCalls(declaredFunction(sr.c, callee(sr.c.p.Info, call)).body, seen, visit)
		}
	}
}

// signalOfRound returns the name of the signal whose method Round is called, or "" for any other call.
func (sr sagaReader) signalOfRound(call *ast.CallExpr) string {
	method, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
	if !ok || sr.txnCallee(call) != "Round" {
		return ""
	}

	return sr.signalName(method.X)
}

// signalName returns the declared name of the signal that an expression refers to, or "" if it cannot be read.
func (sr sagaReader) signalName(e ast.Expr) string {
	declaration := sr.callOf(e)
	if declaration == nil || sr.txnCallee(declaration) != "Signal" {
		return ""
	}

	return sr.firstStringArg(declaration)
}
