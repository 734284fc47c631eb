package check

import (
	"go/ast"
	"go/types"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file warns of functions passed to grains.Parallel that use the fields of a grain. They run concurrently with each other,
// and in a reentrant method also with other turns. The search sees the functions that are arguments, or that are put into a slice
// in the same declaration, and follows their calls within the package.

// checkParallelFields inspects each call of grains.Parallel.
func (c *checker) checkParallelFields() {
	if c.p.Info == nil {
		return
	}

	for _, file := range c.p.Files {
		for _, declaration := range file.Decls {
			for node := range ast.Preorder(declaration) {
				call, ok := node.(*ast.CallExpr)
				if !ok || len(call.Args) == 0 || !isFunction(callee(c.p.Info, call), grainsPath, "Parallel") {
					continue
				}

				search := &fieldSearch{c: c, declaration: declaration, visited: map[any]bool{}}
				for _, arg := range call.Args[1:] {
					search.inspectFunctions(arg)
				}
			}
		}
	}
}

// fieldSearch is the state of the search for one call of grains.Parallel.
type fieldSearch struct {
	c           *checker
	declaration ast.Decl     // the declaration that contains the call
	visited     map[any]bool // variables and the bodies of functions
}

// inspectFunctions inspects the function, or the slice of functions, that an expression yields.
func (s *fieldSearch) inspectFunctions(e ast.Expr) {
	f := functionOf(s.c, e)
	if f.body != nil {
		s.inspectBody(f.body)
		return
	}

	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		s.inspectAssignments(e)
	case *ast.CompositeLit:
		for _, element := range e.Elts {
			s.inspectFunctions(element)
		}
	case *ast.CallExpr:
		name, _ := ast.Unparen(e.Fun).(*ast.Ident)
		if s.c.p.Info.Uses[name] == types.Universe.Lookup("append") {
			for _, arg := range e.Args {
				s.inspectFunctions(arg)
			}
		}
	}
}

// inspectAssignments inspects the values that the declaration assigns to a variable, or to its elements.
func (s *fieldSearch) inspectAssignments(name *ast.Ident) {
	v, ok := s.c.p.Info.Uses[name].(*types.Var)
	if !ok || s.visited[v] {
		return
	}
	s.visited[v] = true

	for node := range ast.Preorder(s.declaration) {
		assignment, ok := node.(*ast.AssignStmt)
		if !ok || len(assignment.Lhs) != len(assignment.Rhs) {
			continue
		}

		for i, target := range assignment.Lhs {
			if element, ok := target.(*ast.IndexExpr); ok {
				target = element.X
			}
			if name, ok := target.(*ast.Ident); ok && s.c.p.Info.ObjectOf(name) == v {
				s.inspectFunctions(assignment.Rhs[i])
			}
		}
	}
}

// inspectBody warns of each use of a grain's field in a body, and in the functions that it calls.
func (s *fieldSearch) inspectBody(body *ast.BlockStmt) {
	if body == nil || s.visited[body] {
		return
	}
	s.visited[body] = true

	for node := range ast.Preorder(body) {
		switch node := node.(type) {
		case *ast.CallExpr:
			s.inspectBody(functionOf(s.c, node.Fun).body)
		case *ast.SelectorExpr:
			if isGrainField(s.c, node) {
				s.c.warn(node.Pos(), "a function of grains.Parallel uses the field %s, which other code of the grain may use at the same time: "+
					"copy what the function needs before grains.Parallel, and change the field afterwards", types.ExprString(node))
			}
		}
	}
}

// isGrainField reports whether a selector is a field that an implementation declares.
func isGrainField(c *checker, selector *ast.SelectorExpr) bool {
	selection := c.p.Info.Selections[selector]
	if selection == nil || selection.Kind() != types.FieldVal || !isImplementation(selection.Recv()) {
		return false
	}
	_, isImplements := load.Is(selection.Type(), grainsPath, "Implements")

	return !isImplements
}
