package check

import (
	"go/ast"
	"go/types"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file rejects invalid uses of global variables, which are declared with variable.Global and shared by the clusters of
// several regions. The checker rejects types that cannot be global, and dataflow rules (dataflow.Rule, such as a trigger) whose
// effect would happen once in each region. The lockFileUpdater rejects a variable that becomes global or stops being global. The
// checks detect variable.Global in a declaration, and in the package-level variables that the declaration refers to. Silos reject
// the remaining cases, either at startup or at the time of the write.

// isGlobal reports whether the expression e of package p is variable.Global, has it among its options, or refers to a variable
// whose initializer does.
func isGlobal(program *load.Program, p *load.Package, e ast.Expr) bool {
	return hasOption(program, p, e, "Global", map[*types.Var]bool{})
}

// hasOption is like isGlobal, for any option. option is the name of a Go variable in the package grains/variable, such as
// "Global".
func hasOption(program *load.Program, p *load.Package, e ast.Expr, option string, seen map[*types.Var]bool) (found bool) {
	ast.Inspect(e, func(n ast.Node) bool {
		id, _ := n.(*ast.Ident)
		v, _ := p.Info.Uses[id].(*types.Var)
		if found || v == nil || v.Pkg() == nil || v.Parent() != v.Pkg().Scope() || seen[v] {
			return !found
		}

		seen[v] = true
		if v.Pkg().Path() == variablePath {
			found = v.Name() == option
		} else if pkg, init := initOf(program, p, v); init != nil {
			found = hasOption(program, pkg, init, option, seen)
		}

		return !found
	})

	return found
}

// initOf returns the package and the initializer of v, a package-level variable that p refers to. Both are nil if the source is
// not known.
func initOf(program *load.Program, p *load.Package, v *types.Var) (*load.Package, ast.Expr) {
	if v.Pkg() != p.Types {
		p = program.Source[v.Pkg().Path()]
	}

	if p == nil || p.Info == nil {
		return nil, nil
	}

	for _, file := range p.Files {
		if v.Pos() < file.FileStart || v.Pos() > file.FileEnd {
			continue
		}

		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.ValueSpec); ok {
				if i := slices.IndexFunc(spec.Names, func(name *ast.Ident) bool { return p.Info.Defs[name] == v }); i >= 0 && i < len(spec.Values) {
					return p, spec.Values[i]
				}
			}
		}
	}

	return nil, nil
}

// checkGlobalType rejects a global variable whose type cannot be global: a type with a bounded counter, or a handwritten lattice
// (CRDT type) without the method Effect (crdt.Operation), through which the ledger makes all changes of a global variable.
func (c *checker) checkGlobalType(v *Variable) {
	if hasBoundedCounter(v.Value(), map[*LatticeStruct]bool{}) {
		c.report(v.Pos, "%s has a bounded counter, which cannot be global, since a region that is cut off could not borrow rights: "+
			"remove variable.Global, and give each region its share", v.Name)
	}

	for _, l := range v.Lattices {
		if l.isUserDefined() && l.Struct == nil && !hasEffect(types.Unalias(l.Go)) {
			typeName := c.typeString(l.Go)
			c.report(v.Pos, "%s cannot be global, because the ledger makes all global changes and cannot make those of %s: "+
				"add func (%[2]s) Effect(m *crdt.Minter, own %[2]s) (%[2]s, error), which may return the receiver if its deltas need no identity",
				v.Name, typeName)
		}
	}
}

func hasBoundedCounter(l *Lattice, seen map[*LatticeStruct]bool) bool {
	if l == nil || seen[l.Struct] {
		return false
	}

	if l.Struct != nil {
		seen[l.Struct] = true
		return slices.ContainsFunc(l.Struct.Fields, func(f *LatticeField) bool { return hasBoundedCounter(f.Lattice, seen) })
	}

	return l.name == "BoundedCounter" && !l.isUserDefined() || slices.ContainsFunc(l.Args, func(a any) bool {
		part, _ := a.(*Lattice)
		return hasBoundedCounter(part, seen)
	})
}

// checkRuleGlobals rejects a dataflow rule that watches or writes a global variable, because its effect would happen once in each
// region. call declares the rule v.
func (c *checker) checkRuleGlobals(v *types.Var, call *ast.CallExpr) {
	isGlobalArg := func(arg int) bool { return arg < len(call.Args) && isGlobal(c.program, c.p, call.Args[arg]) }
	writes := false
	switch callee(c.p.Info, call).Name() {
	case "Invariant", "Trigger", "TriggerEach":
		if isGlobalArg(1) {
			c.report(v.Pos(), "%s watches a global variable, so each region would run its action: "+
				"act in the grain that writes the variable, or watch one that is not global", v.Name())
		}
	case "Bind", "Move", "MoveEach":
		writes = isGlobalArg(2)
	default:
		writes = slices.ContainsFunc(call.Args, c.writesGlobal)
	}

	if writes {
		c.report(v.Pos(),
			"%s writes a global variable, and each region would run it: write that variable in a grain, or let %[1]s write one that is not global", v.Name())
	}
}

// writesGlobal reports whether an expression is a function that writes a global variable with a call such as Tags.On(t).Add(…).
func (c *checker) writesGlobal(e ast.Expr) bool {
	var body ast.Node
	if lit, ok := ast.Unparen(e).(*ast.FuncLit); ok {
		body = lit
	} else if f := resolveFunc(c.p.Info, e); f != nil && declarationOf(c.p, f) != nil {
		body = declarationOf(c.p, f)
	} else {
		return false
	}

	for n := range ast.Preorder(body) {
		method, ok := n.(*ast.SelectorExpr)
		if !ok || !slices.Contains(writeMethods, method.Sel.Name) {
			continue
		}

		if bound, ok := method.X.(*ast.CallExpr); ok {
			if accessor, ok := bound.Fun.(*ast.SelectorExpr); ok &&
				(accessor.Sel.Name == "On" || accessor.Sel.Name == "At") && isGlobal(c.program, c.p, accessor.X) {
				return true
			}
		}
	}

	return false
}

// lockGlobal records in the lock file whether a variable is global, and reports an error if that has changed.
func (n *lockFileUpdater) lockGlobal(v *Variable, s *lock.Section) {
	switch {
	case len(s.Entries) == 0 || s.Global == v.Global:
		s.Global = v.Global
	case v.Global:
		n.reportBreaksData(v.Pos, "%s has data of one cluster alone, so it cannot become global: declare a global variable with another name, "+
			"and copy the data in a grain (or, if nothing was ever stored, delete its section in %s)", s.Title, lock.Name)
	default:
		n.reportBreaksData(v.Pos, "%s is global, and other regions would go on writing it: keep variable.Global in its declaration, "+
			"and declare another variable beside it (or, if nothing was ever stored, delete its section in %s)", s.Title, lock.Name)
	}
}
