package check

import (
	"go/ast"
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file finds the methods that can be pipelined: those during which a silo may run other calls of the grain while the
// method's transaction waits. The grain must have only transactional state, and the method must use the cluster only in "return
// txn.Atomic(ctx, …)". The analysis is conservative: it omits any method for which it cannot prove this. checker.readImpl runs it
// for each implementation.

// findPipelinedMethods adds each qualifying method to m.Pipelined if it has //grain:pipelined, and to m.OneTransaction otherwise.
// It reports an error for the directive above a method that does not qualify.
func (c *checker) findPipelinedMethods(m *Impl, iface *types.Named) {
	if c.p.Info == nil {
		return
	}

	field := unguardedField(m)
	for _, declared := range c.interfaceMethods(iface) {
		object, _, _ := types.LookupFieldOrMethod(types.NewPointer(m.Type), false, declared.Pkg(), declared.Name())
		method, ok := object.(*types.Func)
		if !ok {
			continue
		}

		hasDirective := c.directives.has(method.Pos(), "//grain:", "pipelined")
		qualifies := field == nil && isOneTransaction(c, method)

		switch {
		case qualifies && hasDirective:
			m.Pipelined = append(m.Pipelined, method.Name())
		case qualifies && m.Workers == 0: // no other call waits for an activation of a stateless worker
			m.OneTransaction = append(m.OneTransaction, method.Name())
		case hasDirective && field != nil:
			c.report(method.Pos(), "method %s.%s is //grain:pipelined, but the field %s is not a txn.State, "+
				"so no lock protects it from other calls: remove the directive or the field", m.Name, method.Name(), field.Name())
		case hasDirective:
			c.report(method.Pos(), "method %s.%s is //grain:pipelined, so it must use its context only in \"return txn.Atomic(ctx, "+
				"…)\" or AtomicValue, without defer, go or a loop over an iterator: move its other work into the atomic block, or remove the directive",
				m.Name, method.Name())
		}
	}

	slices.Sort(m.Pipelined)
	slices.Sort(m.OneTransaction)
}

// isOneTransaction applies onlyReturnsTransaction to a method, and returns false if its source is not in the package.
func isOneTransaction(c *checker, method *types.Func) bool {
	source := declarationOf(c.p, method)
	params := method.Signature().Params()

	return source != nil && source.Body != nil && params.Len() > 0 && c.onlyReturnsTransaction(source.Body, params.At(0))
}

// unguardedField returns a field of an implementation that transactions do not lock, or nil if there is none.
func unguardedField(m *Impl) *types.Var {
	for f := range m.Type.Underlying().(*types.Struct).Fields() {
		_, isState := load.Is(f.Type(), txnPath, "State")
		_, isImplements := load.Is(f.Type(), grainsPath, "Implements")
		if !isState && !isImplements && !isUnimplemented(f) {
			return f
		}
	}

	return nil
}

// onlyReturnsTransaction reports whether a method uses its context only to return the result of a transaction, and leaves no code
// to run afterwards. A method that has not used its context cannot have read or changed anything in the cluster before the
// transaction.
func (c *checker) onlyReturnsTransaction(body *ast.BlockStmt, ctx *types.Var) bool {
	// disqualified is set by anything that disqualifies the method: another use of ctx, or code that may run after the return.
	transactions := 0
	disqualified := false
	var visit func(ast.Node) bool

	checkUse := func(n ast.Node) bool {
		id, ok := n.(*ast.Ident)
		disqualified = disqualified || ok && c.p.Info.Uses[id] == ctx
		return true
	}

	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.DeferStmt, *ast.GoStmt:
			disqualified = true
		case *ast.RangeStmt: // an iterator keeps running after a return statement in the loop
			disqualified = disqualified || mayBeFunction(c.p.Info.TypeOf(n.X))
		case *ast.FuncLit: // its return statements do not end the method
			ast.Inspect(n, checkUse)
			return false
		case *ast.ReturnStmt:
			if call := c.returnedAtomicCall(n, ctx); call != nil {
				transactions++
				// The first argument is the one allowed use of ctx. The other two must not use it.
				ast.Inspect(call.Args[1], visit)
				ast.Inspect(call.Args[2], visit)
				return false
			}
		}

		return checkUse(n)
	}

	ast.Inspect(body, visit)
	return transactions > 0 && !disqualified
}

// mayBeFunction reports whether t is a function type, or nil. An expression has no type if it uses code that is not generated
// yet.
func mayBeFunction(t types.Type) bool {
	if t == nil {
		return true
	}
	_, is := t.Underlying().(*types.Signature)
	return is
}

// returnedAtomicCall returns the call in "return txn.Atomic(ctx, …)", and nil for any other statement.
func (c *checker) returnedAtomicCall(s *ast.ReturnStmt, ctx *types.Var) *ast.CallExpr {
	if len(s.Results) != 1 {
		return nil
	}

	call, ok := ast.Unparen(s.Results[0]).(*ast.CallExpr)
	if !ok || c.atomicCallee(call) == nil {
		return nil
	}
	if first, ok := ast.Unparen(call.Args[0]).(*ast.Ident); !ok || c.p.Info.Uses[first] != ctx {
		return nil
	}

	return call
}

// atomicCallee returns the called function if it is txn.Atomic or txn.AtomicValue, and nil otherwise.
func (c *checker) atomicCallee(call *ast.CallExpr) *types.Func {
	fn := callee(c.p.Info, call)
	if len(call.Args) != 3 || fn == nil || fn.Pkg() == nil || fn.Pkg().Path() != txnPath || fn.Name() != "Atomic" && fn.Name() != "AtomicValue" {
		return nil
	}
	return fn
}
