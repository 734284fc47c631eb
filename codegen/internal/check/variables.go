package check

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the package-level Go variables that declare something to the cluster. Check calls readVariables, which selects
// them by type. Replicated variables and the nodes (operators) of dataflow graphs are read here; sagas, streams, presence rooms
// and file stores have their own source files. Each must be declared by a direct call with a constant name, because grainc only
// reads the source and does not run it. Functions that are passed to a node must be pure: sourceCollector (source_hash.go) follows
// their calls, and reports the variables that they use.

// readVariables reads the package-level Go variables that declare replicated variables, nodes, dataflow rules and the like, in
// source order.
func (c *checker) readVariables() {
	scope := c.p.Types.Scope()
	var vars []*types.Var
	for _, name := range scope.Names() {
		if v, ok := scope.Lookup(name).(*types.Var); ok {
			vars = append(vars, v)
		}
	}

	slices.SortFunc(vars, func(a, b *types.Var) int { return load.InSource(c.program.Fset, a.Pos(), b.Pos()) })
	names := map[string]string{}
	for _, v := range vars {
		t := v.Type()
		if !load.IsShared(t) && !load.IsRule(t) && !load.IsSignal(t) && !load.IsFileStore(t) || c.isGenerated(v.Pos()) {
			continue
		}

		call := c.declaringCall(v)
		if call == nil {
			continue
		}

		// declaredName stays "" after an error, and for declarations that have no name of their own.
		declaredName := ""
		switch {
		case load.IsRule(t):
			declaredName = c.declaredName(v, call)
			if declaredName != "" {
				c.m.Rules = append(c.m.Rules, &Rule{v.Name(), declaredName, v.Pos()})
				c.checkRuleGlobals(v, call)
			}
		case isNode(t):
			declaredName = c.readNode(v, call)
		case load.IsSaga(t), load.IsSignal(t):
			declaredName = sagaReader{c}.readSaga(v, call)
		case load.IsFileStore(t):
			declaredName = c.readFileStore(v, call)
		case load.IsRoom(t):
			declaredName = c.readRoom(v, call)
		case load.IsStream(t):
			declaredName = c.readStream(v, call)
		default:
			declaredName = c.readVariable(v, call)
		}

		if declaredName == "" {
			continue
		}

		if other := names[declaredName]; other != "" {
			c.report(v.Pos(), "%s and %s both have the name %q: names are unique in a cluster, so give one of them another", other, v.Name(), declaredName)
		}

		names[declaredName] = v.Name()
	}
}

func isNode(t types.Type) bool {
	_, ok := load.Is(t, flowPath, "Node")
	return ok
}

// declaringCall returns the call that declares v. It returns nil after reporting an error, or if v is only an alias for something
// that is declared elsewhere.
func (c *checker) declaringCall(v *types.Var) *ast.CallExpr {
	init := c.inits[v]
	if load.IsSaga(v.Type()) && (init == nil || (sagaReader{c}).isSagaRef(init)) {
		return nil // checkSagaReferences checks these
	}

	if init == nil {
		c.report(v.Pos(), "%s is not declared by a call of its own, so nothing can be known of it: initialise it where it is declared", v.Name())
		return nil
	}

	init = ast.Unparen(init)
	switch x := init.(type) {
	case *ast.Ident, *ast.SelectorExpr:
		return nil
	case *ast.CallExpr:
		if f := callee(c.p.Info, x); f != nil && f.Pkg() != nil {
			switch f.Pkg().Path() {
			case variablePath, flowPath, dataflowPath, streamPath, presencePath, filesPath, txnPath:
				return x
			}
		}
	}

	if load.IsSaga(v.Type()) || load.IsSignal(v.Type()) {
		c.report(init.Pos(), "%s must be declared by a direct call of package txn, so that its name can be read", v.Name())
		return nil
	}

	c.report(init.Pos(), "%s must be declared by a direct call of package variable, flow, dataflow, stream, presence or files, "+
		"so that its name and functions can be read", v.Name())
	return nil
}

// callee returns the declared function or method that is called, nil for anything else.
func callee(info *types.Info, call *ast.CallExpr) *types.Func {
	return resolveFunc(info, call.Fun)
}

// resolveFunc returns the declared function or method that e names, with or without type arguments; nil for anything else.
func resolveFunc(info *types.Info, e ast.Expr) *types.Func {
	switch x := ast.Unparen(e).(type) {
	case *ast.Ident:
		f, _ := info.Uses[x].(*types.Func)
		return f
	case *ast.SelectorExpr:
		f, _ := info.Uses[x.Sel].(*types.Func)
		return f
	case *ast.IndexExpr:
		return resolveFunc(info, x.X)
	case *ast.IndexListExpr:
		return resolveFunc(info, x.X)
	}

	return nil
}

// declaredName returns the name that a declaring call passes as its first argument.
func (c *checker) declaredName(v *types.Var, call *ast.CallExpr) string {
	if len(call.Args) == 0 {
		return ""
	}

	value := c.p.Info.Types[call.Args[0]].Value
	if value == nil || value.Kind() != constant.String {
		c.report(call.Args[0].Pos(), "the name of %s must be a constant, since it is known to all nodes", v.Name())
		return ""
	}

	name := constant.StringVal(value)
	if name == "" {
		c.report(call.Args[0].Pos(), "%s has an empty name: give it one that is unique in the cluster", v.Name())
	}

	return name
}

// readVariable reads a variable.Var or variable.Family, and returns its declared name. The type of its handle, through which code
// reads and writes it, determines the CRDT type, and therefore which function of package variable the generated code calls, and
// with which codecs.
func (c *checker) readVariable(v *types.Var, call *ast.CallExpr) string {
	args, isVar := load.Is(v.Type(), variablePath, "Var")
	m := &Variable{Name: v.Name(), Pos: v.Pos()}
	suffix := ""
	inner := call
	if !isVar {
		args, _ = load.Is(v.Type(), variablePath, "Family")
		c.checkKeyType(v.Pos(), "the key of "+v.Name(), args[0])
		m.Key = args[0]
		args = args[1:]
		suffix = "By"

		if len(call.Args) == 1 {
			in, ok := ast.Unparen(call.Args[0]).(*ast.CallExpr)
			if !ok {
				c.report(call.Args[0].Pos(), "%s must be declared in one expression, variable.By[K](variable.Set[E](\"name\")), so that its name can be read",
					v.Name())
				return ""
			}

			inner = in
		}
	}

	m.DeclaredName = c.declaredName(v, inner)
	ptr, ok := types.Unalias(args[0]).(*types.Pointer)
	if !ok {
		c.reportUnknownHandle(v, args[0])
		return m.DeclaredName
	}

	handle, ok := types.Unalias(ptr.Elem()).(*types.Named)
	if !ok || handle.Obj().Pkg() == nil || handle.Obj().Pkg().Path() != variablePath {
		c.reportUnknownHandle(v, args[0])
		return m.DeclaredName
	}

	typeArgs := slices.Collect(handle.TypeArgs().Types())
	switch handle.Obj().Name() {
	case "SetHandle":
		m.Func = "SetKind"
		m.Codecs = []*Type{c.elementType(v.Pos(), "an element of "+v.Name(), typeArgs[0])}
	case "RegisterHandle":
		m.Func = "RegisterKind"
		m.Codecs = []*Type{c.valueType(v.Pos(), "the value of "+v.Name(), typeArgs[0])}
	case "CounterHandle":
		m.Func = "CounterKind"
	case "MapHandle":
		m.Func = "MapKind"
		m.Codecs = []*Type{c.elementType(v.Pos(), "a key of "+v.Name(), typeArgs[0]), c.valueType(v.Pos(), "a value of "+v.Name(), typeArgs[1])}
	case "Handle":
		m.Func = "OfKind"
		m.Lattices = c.latticeList(c.readLattice(v.Pos(), "the type of "+v.Name(), typeArgs[0]))
	case "EWFlagHandle", "DWFlagHandle", "BoundedCounterHandle", "GCounterHandle", "TextHandle":
		m.Func = strings.TrimSuffix(handle.Obj().Name(), "Handle") + "Kind"
	case "MVRegisterHandle":
		m.Func = "MVRegisterKind"
		m.Codecs = []*Type{c.valueType(v.Pos(), "the value of "+v.Name(), typeArgs[0])}
	case "ListHandle", "MovableListHandle":
		m.Func = strings.TrimSuffix(handle.Obj().Name(), "Handle") + "Kind"
		m.Codecs = []*Type{c.valueType(v.Pos(), "an element of "+v.Name(), typeArgs[0])}
	case "GSetHandle", "RWSetHandle":
		m.Func = strings.TrimSuffix(handle.Obj().Name(), "Handle") + "Kind"
		m.Codecs = []*Type{c.elementType(v.Pos(), "an element of "+v.Name(), typeArgs[0])}
	case "ORMapHandle":
		m.Func = "ORMapKind"
		m.Codecs = []*Type{c.elementType(v.Pos(), "a key of "+v.Name(), typeArgs[0])}
		m.Lattices = c.latticeList(c.readDotStore(v.Pos(), "a value of "+v.Name(), typeArgs[1]))
	default:
		c.reportUnknownHandle(v, args[0])
		return m.DeclaredName
	}

	m.Func += suffix
	m.Global = isGlobal(c.program, c.p, call)
	if m.Global {
		c.checkGlobalType(m)
	}

	m.MergesFields = hasOption(c.program, c.p, call, "MergeFields", map[*types.Var]bool{})
	if m.MergesFields {
		checkMergingType(c, m)
	}

	c.m.Variables = append(c.m.Variables, m)
	return m.DeclaredName
}

// checkReplicaCounts rejects variable.Replicas with a constant below 1, anywhere in the package.
func (c *checker) checkReplicaCounts() {
	for _, f := range c.p.Files {
		ast.Inspect(f, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) != 1 {
				return true
			}

			fn := callee(c.p.Info, call)
			if fn == nil || fn.Pkg() == nil || fn.Pkg().Path() != variablePath || fn.Name() != "Replicas" || fn.Signature().Recv() != nil {
				return true
			}

			if count := c.p.Info.Types[call.Args[0]].Value; count != nil && count.Kind() == constant.Int && constant.Sign(count) < 1 {
				c.report(call.Args[0].Pos(),
					"variable.Replicas(%s) would keep a variable nowhere: say on how many silos it is, 1 or more, or variable.Everywhere", count)
			}

			return true
		})
	}
}

// latticeList returns l as a list. The list is empty if l is nil, as it is after an error.
func (c *checker) latticeList(l *Lattice) []*Lattice {
	if l == nil {
		return nil
	}
	return []*Lattice{l}
}

func (c *checker) reportUnknownHandle(v *types.Var, t types.Type) {
	c.report(v.Pos(), "%s is a variable of a kind that grainc does not know (%s): declare it by a function of package variable, "+
		"and run the grainc of the module's version", v.Name(), c.typeString(t))
}

// readNode reads a flow.Node, and returns its declared name. It skips flow.From and flow.Each: such a source is hosted with its
// variable.
func (c *checker) readNode(v *types.Var, call *ast.CallExpr) string {
	f := callee(c.p.Info, call)
	if f.Name() == "From" || f.Name() == "Each" {
		return ""
	}

	if f.Name() == "All" || f.Name() == "Once" {
		c.report(call.Pos(), "flow.%s declares no node: remove %s, and write the call where an operator takes its input", f.Name(), v.Name())
		return ""
	}

	args, _ := load.Is(v.Type(), flowPath, "Node")
	n := &Node{Name: v.Name(), Pos: v.Pos(), DeclaredName: c.declaredName(v, call), Paged: f.Name() == "OrderBy" || f.Name() == "StoreBy"}
	n.Elem = c.viewElementType(v.Pos(), v.Name(), args[0])

	for _, arg := range call.Args[min(1, len(call.Args)):] {
		c.checkNodeArg(v, n, c.unwrapAllOrOnce(f.Name(), arg))
	}

	c.checkIntermediateKey(v.Name(), f.Name(), call)
	c.warnOfDuplicates(v, f.Name(), call)
	c.m.Nodes = append(c.m.Nodes, n)

	return n.DeclaredName
}

// checkNodeArg checks an argument of the operator that declares v. An input must be a named node or a source. The text of a
// function, and of all that it calls, is added to n.functions for the hash that identifies the node's code (Node.Fingerprint).
func (c *checker) checkNodeArg(v *types.Var, n *Node, arg ast.Expr) {
	arg = ast.Unparen(arg)
	t := c.p.Info.TypeOf(arg)
	if t == nil {
		return
	}

	if isNode(t) {
		inner, ok := arg.(*ast.CallExpr)
		if !ok {
			return
		}

		if f := callee(c.p.Info, inner); f == nil || f.Name() != "From" && f.Name() != "Each" {
			c.report(arg.Pos(), "this input of %s is a node without a variable, so it could not be hosted: declare a package-level variable for it", v.Name())
		}

		return
	}

	if _, ok := t.Underlying().(*types.Signature); !ok {
		return
	}

	if lit, ok := arg.(*ast.FuncLit); ok {
		s := &sourceCollector{c: c, node: v.Name(), seen: map[*types.Func]bool{}}
		n.functions = append(n.functions, s.collectLiteral(c.p, lit))
		n.functions = append(n.functions, s.collectPending()...)
		return
	}

	f := resolveFunc(c.p.Info, arg)
	if f == nil {
		c.report(arg.Pos(),
			"a function of %s is neither a function literal nor a declared function, so what it does cannot be read: pass one of these", v.Name())
		return
	}

	if sel, ok := arg.(*ast.SelectorExpr); ok {
		if s := c.p.Info.Selections[sel]; s != nil && s.Kind() == types.MethodVal {
			c.report(arg.Pos(), "a function of %s is a method of a value, which it captures: use the method of the type, (T).%s, or a function literal",
				v.Name(), f.Name())
			return
		}
	}

	s := &sourceCollector{c: c, node: v.Name(), seen: map[*types.Func]bool{}, reportPos: arg.Pos()}
	s.enqueue(f)
	n.functions = append(n.functions, f.FullName())
	n.functions = append(n.functions, s.collectPending()...)
}

// checkCaptures walks body, which belongs to p. It reports the Go variables that body uses but does not declare, queues the
// functions that it refers to, and records the values of its constants. reportPos is where to report errors if p is another
// package; it is NoPos for a function literal.
func (s *sourceCollector) checkCaptures(p *load.Package, body ast.Node, reportPos token.Pos) {
	ast.Inspect(body, func(x ast.Node) bool {
		id, ok := x.(*ast.Ident)
		if !ok {
			return true
		}

		switch o := p.Info.Uses[id].(type) {
		case *types.Var:
			s.checkVariable(p, o, id, body, reportPos)
		case *types.Func:
			s.enqueue(o)
		case *types.Const:
			if o.Pkg() != nil {
				s.texts = append(s.texts, fmt.Sprintf("const %s.%s = %s", o.Pkg().Path(), o.Name(), o.Val().ExactString()))
			}
		}

		return true
	})
}

// checkVariable reports id, a use of the Go variable o inside body, unless o is a field, is local to body, or belongs to another
// module. Each silo and device computes a view by itself, and a Go variable could have a different value on each. s.node and
// s.currentFunc name the node and the called function in the error message.
func (s *sourceCollector) checkVariable(p *load.Package, o *types.Var, id *ast.Ident, body ast.Node, reportPos token.Pos) {
	if o.IsField() || o.Pkg() == nil {
		return
	}

	isPackageLevel := o.Parent() == o.Pkg().Scope() // o is declared at package level
	if isPackageLevel && s.c.program.Source[o.Pkg().Path()] == nil {
		return // a variable of another module, such as binary.BigEndian
	}
	if !isPackageLevel && body.Pos() <= o.Pos() && o.Pos() < body.End() {
		return
	}

	pos := id.Pos()
	subject := "a function of " + s.node
	if p != s.c.p {
		pos = reportPos
	}

	// body is a declared function. Only a literal can capture a local variable.
	if reportPos.IsValid() && !isPackageLevel {
		return
	}

	if s.currentFunc != "" {
		subject += " (in " + s.currentFunc + ")"
	}

	s.c.report(pos, "%s uses the variable %s: functions of a graph are pure, since every node computes them by itself; pass it as data, "+
		"or make it a constant or a function", subject, strings.TrimPrefix(o.Name(), " "))
}
