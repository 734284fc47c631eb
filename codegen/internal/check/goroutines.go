package check

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file warns of goroutines that call grains during a reentrant turn, which is the execution of a reentrant method or timer
// callback. While such a turn waits for a call, it gives up the turn: other calls of the grain may run. If a goroutine makes the
// call, that happens while the method's own code is still running. The search follows the turn's context.Context through
// variables, function literals and the package's functions. It does not see a context that is kept in a struct, or a function
// value whose origin is unknown.

// checkGoroutines inspects each reentrant method, and the callback of each reentrant timer.
func (c *checker) checkGoroutines() {
	if c.p.Info == nil {
		return
	}

	for _, impl := range c.m.Impls {
		checkReentrantMethods(c, impl)
	}

	for _, file := range c.p.Files {
		for node := range ast.Preorder(file) {
			call, ok := node.(*ast.CallExpr)
			if ok && startsReentrantTimer(c, call) {
				searchTurn(c, "the callback of a reentrant timer", functionOf(c, call.Args[2]))
			}
		}
	}
}

// checkReentrantMethods inspects the reentrant methods of one implementation, whose interface may be another package's.
func checkReentrantMethods(c *checker, impl *Impl) {
	iface := types.Unalias(impl.Iface).(*types.Named)
	allReentrant := c.directives.has(iface.Obj().Pos(), "//grain:", "reentrant")

	for _, declared := range c.interfaceMethods(iface) {
		if !allReentrant && !c.directives.has(declared.Pos(), "//grain:", "reentrant") {
			continue
		}

		found, _, _ := types.LookupFieldOrMethod(types.NewPointer(impl.Type), false, declared.Pkg(), declared.Name())
		method, ok := found.(*types.Func)
		if ok {
			searchTurn(c, fmt.Sprintf("the reentrant method %s.%s", iface.Obj().Name(), declared.Name()), declaredFunction(c, method))
		}
	}
}

// startsReentrantTimer reports whether a call is of grains.Every or grains.After, with the constant option grains.Reentrant.
func startsReentrantTimer(c *checker, call *ast.CallExpr) bool {
	fn := callee(c.p.Info, call)
	if len(call.Args) < 4 || !isFunction(fn, grainsPath, "Every") && !isFunction(fn, grainsPath, "After") {
		return false
	}

	reentrant := fn.Pkg().Scope().Lookup("Reentrant").(*types.Const).Val()
	for _, option := range call.Args[3:] {
		value := c.p.Info.Types[option].Value
		if value != nil && value.Kind() == constant.Int && constant.Sign(constant.BinaryOp(value, token.AND, reentrant)) != 0 {
			return true
		}
	}

	return false
}

// isFunction reports whether f is the package-level function with the given package path and name. f may be nil.
func isFunction(f *types.Func, path, name string) bool {
	return f != nil && f.Pkg() != nil && f.Pkg().Path() == path && f.Name() == name && f.Signature().Recv() == nil
}

// sourceFunction is a function whose source is in the package. The body is nil if it is not known.
type sourceFunction struct {
	params *types.Tuple
	body   *ast.BlockStmt
	// outer holds the bindings of the variables in scope around a function literal. It may be nil.
	outer *bindings
}

// functionOf resolves e to a function. e may be a literal, a variable declared with a literal, a function or a method.
func functionOf(c *checker, e ast.Expr) sourceFunction {
	literal := c.literalOf(e)
	if literal == nil {
		return declaredFunction(c, resolveFunc(c.p.Info, e))
	}

	signature, ok := c.p.Info.TypeOf(literal).(*types.Signature)
	if !ok {
		return sourceFunction{}
	}

	return sourceFunction{params: signature.Params(), body: literal.Body}
}

// declaredFunction returns the source of f, which may be nil.
func declaredFunction(c *checker, f *types.Func) sourceFunction {
	if f == nil || f.Pkg() != c.p.Types {
		return sourceFunction{}
	}

	declaration := declarationOf(c.p, f.Origin())
	if declaration == nil {
		return sourceFunction{}
	}

	return sourceFunction{params: f.Origin().Signature().Params(), body: declaration.Body}
}

// bindings holds the statically known values of the variables in one invocation of a function.
type bindings struct {
	outer  *bindings
	values map[*types.Var]boundValue
}

// boundValue is the statically known information about a value.
type boundValue struct {
	isTurnContext bool // it is the turn's context, or derived from it
	function      sourceFunction
}

// find returns the value of a variable. b may be nil.
func (b *bindings) find(v *types.Var) (boundValue, bool) {
	for ; b != nil; b = b.outer {
		value, ok := b.values[v]
		if ok {
			return value, true
		}
	}

	return boundValue{}, false
}

// turnSearch is the state of the search in one reentrant turn.
type turnSearch struct {
	c       *checker
	turn    string // describes the turn in a warning
	visited map[invocation]bool
}

// invocation identifies a function call by everything that can affect the result of searching it.
type invocation struct {
	callPos, goroutine token.Pos
	body               *ast.BlockStmt
	contexts           string // the positions of the arguments that are the turn's context
}

// searchTurn inspects a function whose first parameter is the context of a reentrant turn.
func searchTurn(c *checker, turn string, f sourceFunction) {
	search := &turnSearch{c: c, turn: turn, visited: map[invocation]bool{}}
	search.invoke(token.NoPos, f, []boundValue{{isTurnContext: true}}, token.NoPos)
}

// invoke inspects the function f, which is called at callPos. goroutine is the position where the goroutine that runs f
// is started, or token.NoPos if f runs on the method's own goroutine.
func (s *turnSearch) invoke(callPos token.Pos, f sourceFunction, args []boundValue, goroutine token.Pos) {
	if f.body == nil {
		return
	}

	key := invocation{callPos: callPos, goroutine: goroutine, body: f.body}
	scope := &bindings{outer: f.outer, values: map[*types.Var]boundValue{}}
	for i, arg := range args[:min(len(args), f.params.Len())] {
		scope.values[f.params.At(i)] = arg
		if arg.isTurnContext {
			key.contexts += fmt.Sprint(i, ",")
		}
	}

	if !s.visited[key] {
		s.visited[key] = true
		s.walk(f.body, scope, goroutine)
	}
}

// walk inspects statements in source order. A function literal is treated as running where it is written, and again wherever it
// is called.
func (s *turnSearch) walk(body ast.Node, scope *bindings, goroutine token.Pos) {
	ast.Inspect(body, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.AssignStmt:
			for i, target := range node.Lhs {
				s.assign(target, node.Rhs[min(i, len(node.Rhs)-1)], scope)
			}
		case *ast.ValueSpec:
			for i, name := range node.Names {
				if len(node.Values) > 0 {
					s.assign(name, node.Values[min(i, len(node.Values)-1)], scope)
				}
			}
		case *ast.GoStmt:
			s.visitCall(node.Call, scope, node.Pos())
		case *ast.CallExpr:
			return s.visitCall(node, scope, goroutine)
		}

		return true
	})
}

// assign records the value of a variable that holds a context or a function.
func (s *turnSearch) assign(target, source ast.Expr, scope *bindings) {
	name, _ := target.(*ast.Ident)
	v, ok := s.c.p.Info.ObjectOf(name).(*types.Var)
	if !ok {
		return
	}

	scope.values[v] = s.valueOf(source, v.Type(), scope)
}

// valueOf returns what is known of an expression that yields a value of the type t.
func (s *turnSearch) valueOf(e ast.Expr, t types.Type, scope *bindings) boundValue {
	if t != nil && isContext(t) {
		return boundValue{isTurnContext: s.mentionsTurnContext(e, scope)}
	}

	name, _ := ast.Unparen(e).(*ast.Ident)
	if v, ok := s.c.p.Info.Uses[name].(*types.Var); ok {
		value, found := scope.find(v)
		if found {
			return value
		}
	}

	f := functionOf(s.c, e)
	f.outer = scope

	return boundValue{function: f}
}

// mentionsTurnContext reports whether an expression uses a variable that holds the turn's context.
func (s *turnSearch) mentionsTurnContext(e ast.Expr, scope *bindings) bool {
	for node := range ast.Preorder(e) {
		name, _ := node.(*ast.Ident)
		v, _ := s.c.p.Info.Uses[name].(*types.Var)
		value, _ := scope.find(v)
		if value.isTurnContext {
			return true
		}
	}

	return false
}

// visitCall inspects one call, and reports whether the search should continue into its arguments.
func (s *turnSearch) visitCall(call *ast.CallExpr, scope *bindings, goroutine token.Pos) bool {
	passesTurnContext := false
	passesFunction := false
	var args []boundValue
	for _, arg := range call.Args {
		value := s.valueOf(arg, s.c.p.Info.TypeOf(arg), scope)
		passesTurnContext = passesTurnContext || value.isTurnContext
		passesFunction = passesFunction || value.function.body != nil
		args = append(args, value)
	}

	fn := callee(s.c.p.Info, call)
	called := s.valueOf(call.Fun, nil, scope).function
	switch {
	case called.body != nil:
		// A literal can use the context without being given it.
		if passesTurnContext || passesFunction || fn == nil {
			s.invoke(call.Pos(), called, args, goroutine)
		}
	case startsGoroutine(fn):
		for _, arg := range args {
			s.invoke(call.Pos(), arg.function, nil, call.Pos())
		}
	case passesTurnContext && goroutine.IsValid() && s.mayGiveUpTurn(call):
		s.warnOfGoroutine(goroutine)
	}

	// The functions that are passed to grains.Parallel or txn.Atomic never give up the turn themselves.
	return !isFunction(fn, grainsPath, "Parallel") && s.c.atomicCallee(call) == nil
}

// startsGoroutine reports whether f runs a function on a new goroutine. The methods are those of sync.WaitGroup, errgroup.Group
// and the libraries that are modelled on them. f may be nil.
func startsGoroutine(f *types.Func) bool {
	if f != nil && f.Signature().Recv() != nil {
		return f.Name() == "Go" || f.Name() == "TryGo"
	}

	return isFunction(f, "time", "AfterFunc") || isFunction(f, "context", "AfterFunc")
}

// mayGiveUpTurn reports whether a call to a function without available source waits for a grain, or is passed a grain that it
// could wait for.
func (s *turnSearch) mayGiveUpTurn(call *ast.CallExpr) bool {
	fn := callee(s.c.p.Info, call)
	if isFunction(fn, grainsPath, "Receive") || isFunction(fn, grainsPath, "Parallel") {
		return true
	}

	selector, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
	if ok && fn != nil && isGrain(s.c, selector.X) {
		return !s.c.directives.has(fn.Pos(), "//grain:", "oneway") && !s.c.directives.has(fn.Pos(), "//grain:", "ordered")
	}

	// In the rest of Martinelli, only sagas and streams call grains. Transactions and variables do not give up the turn.
	if fn != nil && fn.Pkg() != nil {
		path := fn.Pkg().Path()
		if path == txnPath || path == grainsPath || strings.HasPrefix(path, grainsPath+"/") {
			return fn.Signature().Recv() != nil && (path == txnPath || path == grainsPath+"/stream")
		}
	}

	for _, arg := range call.Args {
		if isGrain(s.c, arg) {
			return true
		}
	}

	return false
}

// isGrain reports whether an expression is a reference to a grain, or an implementation.
func isGrain(c *checker, e ast.Expr) bool {
	t := c.p.Info.TypeOf(e)
	return t != nil && (grainInterface(t) != nil || isImplementation(t))
}

// isImplementation reports whether t is a struct that implements a grain, or a pointer to one.
func isImplementation(t types.Type) bool {
	if pointer, ok := types.Unalias(t).(*types.Pointer); ok {
		t = pointer.Elem()
	}
	_, ok := load.Implemented(t)

	return ok
}

func (s *turnSearch) warnOfGoroutine(pos token.Pos) {
	s.c.warnLeniently(pos, "this goroutine makes a call with the context of %s, so other calls of the grain can run while the code that has started it "+
		"is still running: make the calls with grains.Parallel, which gives up the turn once", s.turn)
}
