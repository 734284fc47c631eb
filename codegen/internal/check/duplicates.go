package check

import (
	"go/ast"
	"go/types"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file warns of a trap in dataflow graphs. Views are sets, so a sum, a count or a fold sees equal elements only once.
// An upstream Map, FlatMap or Union, or a list or a text as a source, can give equal elements, and then contributions are
// lost. The application says what it means by marking an input with flow.All (count each contribution) or flow.Once.
// checker.node calls warnOfDuplicates for each node. It searches upstream for such an operator with no mark between.

// ofFlow returns the call of a function of package flow that e is, and the function's name; "" if e is none.
func ofFlow(info *types.Info, e ast.Expr) (*ast.CallExpr, string) {
	if call, ok := ast.Unparen(e).(*ast.CallExpr); ok && len(call.Args) > 0 {
		if f := callee(info, call); f != nil && f.Pkg() != nil && f.Pkg().Path() == flowPath {
			return call, f.Name()
		}
	}

	return nil, ""
}

// takesAll says whether the input of the operator op may be marked with flow.All.
func takesAll(op string) bool { return op == "CountBy" || op == "SumBy" || op == "AverageBy" }

// unmarked returns an input of the operator op without the flow.All or flow.Once around it.
func (c *checker) unmarked(op string, input ast.Expr) ast.Expr {
	call, mark := ofFlow(c.p.Info, input)
	if mark != "All" && mark != "Once" {
		return input
	}

	if mark == "All" && !takesAll(op) {
		c.report(input.Pos(), "flow.%s cannot take flow.All: write it at the input of a CountBy, SumBy or AverageBy", op)
	}

	return ast.Unparen(call.Args[0])
}

// warnOfDuplicates warns if equal elements may reach the operator op, which declares v and would count them once.
func (c *checker) warnOfDuplicates(v *types.Var, op string, call *ast.CallExpr) {
	if !takesAll(op) && op != "FoldBy" || len(call.Args) < 2 {
		return
	}

	s := duplicateSearch{c: c, seen: map[searchState]bool{}}
	l, found := s.find(c.p, call.Args[1], reader{v.Name(), op, call.Args[1]})
	if !found {
		return
	}

	input := types.ExprString(l.input)
	fix := "write flow.All(" + input + ") to count every contribution, or flow.Once(" + input + ") if once is meant"
	if !takesAll(l.op) {
		fix = "if each is to count in " + v.Name() + ", keep an id in the elements; then write flow.Once(" + input + ") in " + l.name
	}

	c.warn(call.Args[1].Pos(), "the %s %s counts equal elements once, and %s may give it equal ones: %s", l.op, l.name, l.merger, fix)
}

// duplicateSearch searches upstream of a sum, in the packages of this module.
type duplicateSearch struct {
	c    *checker
	seen map[searchState]bool
}

// reader is the nearest downstream operator that counts equal elements of its input once. name is its Go variable. The zero
// reader stands for flow.All, which counts them all.
type reader struct {
	name, op string
	input    ast.Expr
}

// searchState is a node that the search has visited, and whether it was read through flow.All.
type searchState struct {
	node *ast.CallExpr
	all  bool
}

// loss is a finding: merger describes the operator or the source that may give equal elements to the reader.
type loss struct {
	reader
	merger string
}

// find looks for a loss between the sources and r, which reads the node e of package p.
//
// It walks upstream. An operator or a source that can give equal elements is a loss, unless r is the zero reader: flow.All
// counts those. An operator that itself takes equal elements once (once is set) becomes the reader of its inputs. So
// flow.All does not cover what lies upstream of a Join, for example.
func (s duplicateSearch) find(p *load.Package, e ast.Expr, r reader) (loss, bool) {
	name := types.ExprString(e)
	p, call, op := s.declared(p, e)
	all := r == reader{}
	if call == nil || s.seen[searchState{call, all}] {
		return loss{}, false
	}

	s.seen[searchState{call, all}] = true
	inputs := call.Args[1:]
	once := false
	switch op {
	case "All":
		return s.find(p, call.Args[0], reader{})
	case "From", "Each":
		sort := sequenceSort(p.Info.TypeOf(call.Args[0]))
		return loss{r, "the " + sort + " " + types.ExprString(call.Args[0])}, !all && sort != ""
	case "Map", "FlatMap", "Union":
		if !all {
			return loss{r, "the " + op + " " + name}, true
		}
	case "Filter": // it passes elements on unchanged, so the reader stays
	case "DifferenceNonMonotone": // only the elements of its first input reach the output
		inputs = inputs[:min(1, len(inputs))]
		once = true
	case "Join", "Product", "Intersection", "TopBy", "OrderBy":
		once = true
	default: // Once and Distinct say what is meant, and the others make one element for each group
		return loss{}, false
	}

	for _, in := range inputs {
		if t := p.Info.TypeOf(in); t == nil || !isNode(t) {
			continue
		}

		if once {
			r = reader{name, op, in}
		}

		if l, found := s.find(p, in, r); found {
			return l, true
		}
	}

	return loss{}, false
}

// declared follows package-level variables from e to a call of package flow. The call is nil if there is none to be read.
func (s duplicateSearch) declared(p *load.Package, e ast.Expr) (*load.Package, *ast.CallExpr, string) {
	for seen := map[types.Object]bool{}; ; {
		if sel, ok := ast.Unparen(e).(*ast.SelectorExpr); ok {
			e = sel.Sel
		}

		id, ok := ast.Unparen(e).(*ast.Ident)
		if !ok {
			call, op := ofFlow(p.Info, e)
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

// sequenceSort returns "list" or "text" for a variable or family of these, and else "".
func sequenceSort(t types.Type) string {
	named, ok := types.Unalias(t).(*types.Named)
	if !ok || named.TypeArgs().Len() == 0 {
		return ""
	}

	if handle, ok := types.Unalias(named.TypeArgs().At(named.TypeArgs().Len() - 1)).(*types.Pointer); ok {
		for name, sort := range map[string]string{"ListHandle": "list", "MovableListHandle": "list", "TextHandle": "text"} {
			if _, is := load.Is(handle.Elem(), variablePath, name); is {
				return sort
			}
		}
	}

	return ""
}
