package check

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// After a call has ended in doubt, its caller may repeat it with txn.Retry. If the call's transaction has committed, the retry
// gets the transaction's result as its reply, which the ledger has stored with the commit. That is right only if the method
// returns that result unchanged. This file finds the methods that visibly do something else, and their names go into
// wire.KindOptions.NoReplies, so that no reply is stored for them. It follows calls within the module. Cases that it cannot see,
// such as a transaction on another goroutine, are left to the silo, which compares each stored reply with the actual one.

// analyzeReplies lists in m.NoReplies the methods that do not return the result of their only writing transaction. Those that are
// idempotent, and use the cluster again (see mayHaveEffects) after such a transaction, are also in m.MultiStep.
func (c *checker) analyzeReplies(m *Impl, iface *types.Named) {
	if c.p.Info == nil {
		return
	}

	analysis := replyAnalysis{c: c, pkg: c.p, summaries: map[*ast.BlockStmt]replySummary{}}
	for _, declared := range c.interfaceMethods(iface) {
		object, _, _ := types.LookupFieldOrMethod(types.NewPointer(m.Type), false, declared.Pkg(), declared.Name())
		method, _ := object.(*types.Func)
		summary, _ := analysis.summarize(method)
		if summary.resultDiffers {
			m.NoReplies = append(m.NoReplies, method.Name())
		}
		if summary.usesClusterAfter && c.directives.has(declared.Pos(), "//grain:", "idempotent") {
			m.MultiStep = append(m.MultiStep, method.Name())
		}
	}

	slices.Sort(m.NoReplies)
	slices.Sort(m.MultiStep)
}

// replySummary describes what a function does with transactions, by itself or through the functions that it calls.
type replySummary struct {
	writes           bool // it begins a transaction that may change something
	resultDiffers    bool // after such a transaction has committed, it may return something other than that result
	usesClusterAfter bool // after such a transaction has committed, it may use the cluster again
}

// replyAnalysis summarizes the functions of one package. The analyses of all packages share their summaries.
type replyAnalysis struct {
	c         *checker
	pkg       *load.Package
	summaries map[*ast.BlockStmt]replySummary
}

// declaration returns the source of f, and the analysis of its package. The source is nil if f is nil, belongs to the framework or
// to another module, or is the method of an interface.
func (a replyAnalysis) declaration(f *types.Func) (*ast.FuncDecl, replyAnalysis) {
	if f == nil || f.Pkg() == nil || a.isFrameworkFunc(f) {
		return nil, a
	}

	pkg := a.c.program.Source[f.Pkg().Path()]
	if pkg == nil {
		return nil, a
	}

	a.pkg = pkg
	return declarationOf(pkg, f.Origin()), a
}

// isFrameworkFunc reports whether f belongs to the framework's API. f may be nil.
func (a replyAnalysis) isFrameworkFunc(f *types.Func) bool {
	if f == nil || f.Pkg() == nil || f.Pkg().Path() == a.c.p.Path {
		return false
	}

	roots := []string{grainsPath, txnPath, load.Module + "/cluster"}
	return slices.ContainsFunc(roots, func(root string) bool { return strings.HasPrefix(f.Pkg().Path()+"/", root+"/") })
}

// summarize returns the summary of a declared function, and whether its source is known.
func (a replyAnalysis) summarize(f *types.Func) (summary replySummary, known bool) {
	decl, declAnalysis := a.declaration(f)
	if decl == nil || decl.Body == nil {
		return replySummary{}, false
	}
	return declAnalysis.summarizeBody(decl.Body, f.Origin().Signature()), true
}

// summarizeValue is like summarize, for an expression. That may also be a function literal, or a variable that is declared with
// one.
func (a replyAnalysis) summarizeValue(e ast.Expr) (summary replySummary, known bool) {
	signature, isFunction := a.pkg.Info.TypeOf(e).(*types.Signature)
	literal, _ := ast.Unparen(e).(*ast.FuncLit)
	if isFunction && a.pkg == a.c.p {
		literal = a.c.literalOf(e)
	}

	if isFunction && literal != nil {
		return a.summarizeBody(literal.Body, signature), true
	}
	return a.summarize(resolveFunc(a.pkg.Info, e))
}

func (a replyAnalysis) summarizeBody(body *ast.BlockStmt, signature *types.Signature) replySummary {
	if known, ok := a.summaries[body]; ok {
		return known
	}
	a.summaries[body] = replySummary{} // for recursive calls

	var summary replySummary
	ast.PreorderStack(body, nil, func(n ast.Node, parents []ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit, *ast.GoStmt:
			return false
		case *ast.CallExpr:
			called := a.summarizeCall(n)
			if called.writes {
				differs, usesCluster := a.afterSuccess(n, parents, signature.Results())
				summary.writes = true
				summary.resultDiffers = summary.resultDiffers || called.resultDiffers || differs
				summary.usesClusterAfter = summary.usesClusterAfter || called.usesClusterAfter || usesCluster
			}
		}
		return true
	})

	a.summaries[body] = summary
	return summary
}

func (a replyAnalysis) summarizeCall(call *ast.CallExpr) replySummary {
	f := callee(a.pkg.Info, call)
	if a.isFrameworkFunc(f) {
		begins := f.Pkg().Path() == txnPath && slices.Contains([]string{"Atomic", "AtomicValue", "Planned", "PlannedValue"}, f.Name())
		return replySummary{writes: begins && len(call.Args) > 0 && !a.onlyReads(call.Args[len(call.Args)-1])}
	}

	// If the called function begins a transaction, the functions that are passed to it probably run inside that transaction.
	summary, known := a.summarizeValue(call.Fun)
	if summary.writes || !returnsError(a.pkg.Info, call) {
		return summary
	}

	// Otherwise it is assumed to be a wrapper, which calls those functions and returns their results.
	for _, arg := range call.Args {
		passed, _ := a.summarizeValue(arg)
		summary.resultDiffers = summary.resultDiffers || passed.resultDiffers || summary.writes && passed.writes
		summary.usesClusterAfter = summary.usesClusterAfter || passed.usesClusterAfter || summary.writes && passed.writes
		summary.writes = summary.writes || passed.writes
	}

	// A function without available source can begin a transaction if it is given the grain. That excludes a method of another
	// grain, which gets only a reference.
	if !known && !a.callsGrain(call) && mayHaveEffects(a.pkg.Info, call) && slices.ContainsFunc(call.Args, a.isCaller) {
		summary.writes = true
	}
	return summary
}

// callsGrain reports whether a call goes through a reference to a grain.
func (a replyAnalysis) callsGrain(call *ast.CallExpr) bool {
	selector, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
	if !ok {
		return false
	}

	receiver := a.pkg.Info.TypeOf(selector.X)
	return receiver != nil && grainInterface(receiver) != nil
}

// isCaller reports whether an expression is a grain's implementation, or a grains.Caller.
func (a replyAnalysis) isCaller(e ast.Expr) bool {
	t := a.pkg.Info.TypeOf(e)
	if t == nil {
		return false
	}

	_, isCaller := load.Is(types.Unalias(t), wirePath, "Caller")
	return isCaller || isImplementation(t)
}

// onlyReads reports whether an atomic block evidently does nothing with its context but read states.
func (a replyAnalysis) onlyReads(atomicBlock ast.Expr) bool {
	var body *ast.BlockStmt
	if literal, ok := ast.Unparen(atomicBlock).(*ast.FuncLit); ok {
		body = literal.Body
	} else if f := resolveFunc(a.pkg.Info, atomicBlock); isStateRead(f) {
		return true
	} else if decl, declAnalysis := a.declaration(f); decl != nil {
		body = decl.Body
		a = declAnalysis
	}

	if body == nil {
		return false
	}

	for n := range ast.Preorder(body) {
		call, ok := n.(*ast.CallExpr)
		if ok && mayHaveEffects(a.pkg.Info, call) && !isStateRead(callee(a.pkg.Info, call)) {
			return false
		}
	}

	return true
}

// isStateRead reports whether f is the method Read of txn.State. f may be nil.
func isStateRead(f *types.Func) bool {
	return f != nil && f.Name() == "Read" && f.Pkg() != nil && f.Pkg().Path() == txnPath
}

// mayHaveEffects reports whether a call takes a context and returns an error, as all calls and operations of a cluster do.
func mayHaveEffects(info *types.Info, call *ast.CallExpr) bool {
	takesContext := slices.ContainsFunc(call.Args, func(arg ast.Expr) bool {
		t := info.TypeOf(arg)
		return t != nil && isContext(t)
	})
	return takesContext && returnsError(info, call)
}

// returnsError reports whether the last result of a call is an error, or is not known.
func returnsError(info *types.Info, call *ast.CallExpr) bool {
	last := info.TypeOf(call)
	if results, ok := last.(*types.Tuple); ok && results.Len() > 0 {
		last = results.At(results.Len() - 1).Type()
	}
	return last == nil || isError(last)
}
