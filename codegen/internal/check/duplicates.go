package check

import (
	"go/ast"
	"go/types"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file warns of a trap in dataflow graphs. Views are sets, so a sum, a count or a fold sees equal elements only once. An
// upstream Map, FlatMap or Union, or a list or a text as a source, can produce equal elements, and then contributions are lost.
// The application states its intent by wrapping an input in flow.All (count each contribution) or flow.Once (count equal elements
// once). checker.readNode calls warnOfDuplicates for each node (flow.Node), which is one operator of a graph. It searches upstream
// for such an operator with neither wrapper in between.

// flowCall returns e and the name of the called function if e is a call to package flow. Otherwise it returns nil and "".
func flowCall(info *types.Info, e ast.Expr) (*ast.CallExpr, string) {
	if call, ok := ast.Unparen(e).(*ast.CallExpr); ok && len(call.Args) > 0 {
		if f := callee(info, call); f != nil && f.Pkg() != nil && f.Pkg().Path() == flowPath {
			return call, f.Name()
		}
	}

	return nil, ""
}

// acceptsFlowAll reports whether the input of the operator op may be wrapped in flow.All.
func acceptsFlowAll(op string) bool { return op == "CountBy" || op == "SumBy" || op == "AverageBy" }

// unwrapAllOrOnce returns an input of the operator op without the flow.All or flow.Once around it.
func (c *checker) unwrapAllOrOnce(op string, input ast.Expr) ast.Expr {
	call, wrapper := flowCall(c.p.Info, input)
	if wrapper != "All" && wrapper != "Once" {
		return input
	}

	if wrapper == "All" && !acceptsFlowAll(op) {
		c.report(input.Pos(), "flow.%s cannot take flow.All: write it at the input of a CountBy, SumBy or AverageBy", op)
	}

	return ast.Unparen(call.Args[0])
}

// warnOfDuplicates warns if equal elements may reach the operator op, which declares v and would count them once.
func (c *checker) warnOfDuplicates(v *types.Var, op string, call *ast.CallExpr) {
	if !acceptsFlowAll(op) && op != "FoldBy" || len(call.Args) < 2 {
		return
	}

	search := duplicateSearch{c: c, seen: map[searchState]bool{}}
	found, ok := search.find(c.p, call.Args[1], consumer{v.Name(), op, call.Args[1]})
	if !ok {
		return
	}

	input := types.ExprString(found.input)
	fix := "write flow.All(" + input + ") to count every contribution, or flow.Once(" + input + ") if once is meant"
	if !acceptsFlowAll(found.op) {
		fix = "if each is to count in " + v.Name() + ", keep an id in the elements; then write flow.Once(" + input + ") in " + found.name
	}

	c.warn(call.Args[1].Pos(), "the %s %s counts equal elements once, and %s may give it equal ones: %s", found.op, found.name, found.producer, fix)
}

// duplicateSearch searches the nodes upstream of an aggregation for duplicates, in the packages of this module.
type duplicateSearch struct {
	c    *checker
	seen map[searchState]bool
}

// consumer is the nearest downstream operator that counts equal elements of its input once. name is the Go variable that declares
// it, and op is its function in package flow. The zero consumer represents flow.All, which counts every duplicate.
type consumer struct {
	name, op string
	input    ast.Expr
}

// searchState is a node that the search has visited, and whether it was read through flow.All.
type searchState struct {
	node   *ast.CallExpr
	viaAll bool
}

// duplicateLoss is a place where duplicates are lost: producer describes the operator or the source that may pass equal elements
// to the consumer.
type duplicateLoss struct {
	consumer
	producer string
}

// find looks for a loss of duplicates between the sources and the consumer r, which reads the node e of package p.
//
// It walks upstream. An operator or a source that can produce equal elements is a loss, unless r is the zero consumer, because
// flow.All counts those elements. An operator that itself deduplicates its inputs becomes the consumer of those inputs. So
// flow.All does not cover the nodes upstream of a Join, for example.
func (s duplicateSearch) find(p *load.Package, e ast.Expr, r consumer) (duplicateLoss, bool) {
	name := types.ExprString(e)
	p, call, op := s.resolveDeclaration(p, e)
	viaAll := r == consumer{}
	if call == nil || s.seen[searchState{call, viaAll}] {
		return duplicateLoss{}, false
	}

	s.seen[searchState{call, viaAll}] = true
	inputs := call.Args[1:]
	deduplicates := false
	switch op {
	case "All":
		return s.find(p, call.Args[0], consumer{})
	case "From", "Each":
		class := sequenceClass(p.Info.TypeOf(call.Args[0]))
		return duplicateLoss{r, "the " + class + " " + types.ExprString(call.Args[0])}, !viaAll && class != ""
	case "Map", "FlatMap", "Union":
		if !viaAll {
			return duplicateLoss{r, "the " + op + " " + name}, true
		}
	case "Filter": // it passes elements on unchanged, so the consumer stays the same
	case "DifferenceNonMonotone": // only the elements of its first input reach the output
		inputs = inputs[:min(1, len(inputs))]
		deduplicates = true
	case "Join", "Product", "Intersection", "TopBy", "OrderBy":
		deduplicates = true
	default: // Once and Distinct state the intent, and the others produce one element per group
		return duplicateLoss{}, false
	}

	for _, in := range inputs {
		if t := p.Info.TypeOf(in); t == nil || !isNode(t) {
			continue
		}

		if deduplicates {
			r = consumer{name, op, in}
		}

		if l, found := s.find(p, in, r); found {
			return l, true
		}
	}

	return duplicateLoss{}, false
}

// resolveDeclaration follows package-level variables from e to a call of package flow. The call is nil if there is none, or if
// its source is not available.
func (s duplicateSearch) resolveDeclaration(p *load.Package, e ast.Expr) (*load.Package, *ast.CallExpr, string) {
	for seen := map[types.Object]bool{}; ; {
		if sel, ok := ast.Unparen(e).(*ast.SelectorExpr); ok {
			e = sel.Sel
		}

		id, ok := ast.Unparen(e).(*ast.Ident)
		if !ok {
			call, op := flowCall(p.Info, e)
			return p, call, op
		}

		v := p.Info.Uses[id]
		if v == nil || v.Pkg() == nil || seen[v] {
			return nil, nil, ""
		}

		p = s.c.program.Source[v.Pkg().Path()]
		e = nil
		seen[v] = true

		if p == nil || p.Info == nil {
			return nil, nil, ""
		}

		for _, init := range p.Info.InitOrder {
			if init.Lhs[0] == v {
				e = init.Rhs
			}
		}
	}
}

// sequenceClass returns "list" or "text" for a variable or a family of lists or texts, and "" otherwise.
func sequenceClass(t types.Type) string {
	named, ok := types.Unalias(t).(*types.Named)
	if !ok || named.TypeArgs().Len() == 0 {
		return ""
	}

	if handle, ok := types.Unalias(named.TypeArgs().At(named.TypeArgs().Len() - 1)).(*types.Pointer); ok {
		for name, class := range map[string]string{"ListHandle": "list", "MovableListHandle": "list", "TextHandle": "text"} {
			if _, is := load.Is(handle.Elem(), variablePath, name); is {
				return class
			}
		}
	}

	return ""
}
