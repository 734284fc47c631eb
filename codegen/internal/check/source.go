package check

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"go/ast"
	"go/printer"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file computes the two hashes by which silos and devices tell whether two builds compute the same view. The
// fingerprint hashes the text of a node's functions, so it changes with every rename. sourceCollector gathers that text for
// checker.nodeArg, and Check calls fingerprints. The code hashes the normal form (normal.go), which survives renames.
// Package emit asks for it through Model.Code. At run time the codes are compared if both sides have one, and else the
// fingerprints: see wire.Build.

// sourceCollector gathers the text of a function of a graph, and of all that it calls in the module, without comments and
// layout. On the way it reports the variables that they must not use: see captures.
type sourceCollector struct {
	c       *checker
	node    string    // the Go name of the node, for reports
	within  string    // the called function that is being read
	at      token.Pos // where to report what is wrong in another package; may be NoPos
	seen    map[*types.Func]bool
	pending []*types.Func
	texts   []string
}

// literal checks a function literal, and returns its text.
func (s *sourceCollector) literal(p *load.Package, lit *ast.FuncLit) string {
	s.captures(p, lit, token.NoPos)
	return s.print(lit)
}

// call queues a function of the module for rest, once.
func (s *sourceCollector) call(f *types.Func) {
	f = f.Origin()
	if f.Pkg() == nil || s.seen[f] || s.c.program.Source[f.Pkg().Path()] == nil {
		return
	}

	s.seen[f] = true
	s.pending = append(s.pending, f)
}

// rest reads the queued functions and all that they call, and returns the collected texts, sorted.
func (s *sourceCollector) rest() []string {
	for len(s.pending) > 0 {
		f := s.pending[0]
		s.pending = s.pending[1:]
		p := s.c.program.Source[f.Pkg().Path()]
		decl := declarationOf(p, f)
		if decl == nil || decl.Body == nil {
			continue // a method of an interface, or not written in Go
		}

		s.within = f.Name()
		at := s.at
		if !at.IsValid() {
			at = decl.Pos()
		}

		s.captures(p, decl, at)
		bare := *decl
		bare.Doc = nil
		s.texts = append(s.texts, f.FullName()+" "+s.print(&bare))
	}

	slices.Sort(s.texts)
	return slices.Compact(s.texts)
}

func declarationOf(p *load.Package, f *types.Func) *ast.FuncDecl {
	if p.Info == nil {
		return nil
	}

	for _, file := range p.Files {
		for _, d := range file.Decls {
			if d, ok := d.(*ast.FuncDecl); ok && p.Info.Defs[d.Name] == f {
				return d
			}
		}
	}

	return nil
}

func (s *sourceCollector) print(n ast.Node) string {
	var b strings.Builder

	// An empty file set takes the line breaks of the source away.
	if err := (&printer.Config{Mode: printer.RawFormat}).Fprint(&b, token.NewFileSet(), n); err != nil {
		return fmt.Sprint(err)
	}

	return strings.Join(strings.Fields(b.String()), " ")
}

// code returns the hash of the normal form of a package-level variable, node or index, by its name in Go. Fields must have
// their numbers. The hash does not cover upstream nodes: these are added at run time, when the graph is compiled.
func (c *checker) code(name string) uint64 {
	n := c.normalizer()
	if at := slices.IndexFunc(c.m.Nodes, func(n *Node) bool { return n.Name == name && n.Index != nil }); at >= 0 {
		x := c.m.Nodes[at].Index
		n.put("index %d %t %d", x.IndexedState.Number, x.IndexedState.Durable, x.Migrations())

		for _, step := range x.IndexedState.History.Steps {
			n.object(step.Func)
		}

		n.typ(c.m.Nodes[at].Elem.Go)
		for _, column := range x.Columns {
			n.put("%d %t", numberOf(x.IndexedState.Type, column.Field), column.Time)
		}

		return hash64([]byte(n.finish()))
	}

	v := c.p.Types.Scope().Lookup(name).(*types.Var)
	n.typ(v.Type())
	if at := slices.IndexFunc(c.m.Variables, func(v *Variable) bool { return v.Name == name }); at >= 0 {
		for _, step := range c.m.Variables[at].History.Steps {
			n.object(step.Func)
			n.object(step.Back)
		}
	}

	// Of an operator's arguments, only the functions are written.
	if call, ok := ast.Unparen(c.inits[v]).(*ast.CallExpr); ok && isNode(v.Type()) {
		for _, arg := range call.Args {
			if _, function := c.p.Info.TypeOf(arg).Underlying().(*types.Signature); function {
				n.node(arg)
			}
		}
	}

	return hash64([]byte(n.finish()))
}

// Migrations is how often the type of the indexed state was migrated. It is known once there are numbers.
func (x *Index) Migrations() uint64 {
	return uint64(max(x.IndexedState.History.Oldest, 1)-1) + uint64(len(x.IndexedState.History.Steps))
}

// fingerprints gives each node its fingerprint: a hash of the text of its functions, and of the shape of its elements. Silos
// and devices whose generated code has no codes compare these, so the same source must give the same fingerprint for ever.
func (c *checker) fingerprints() {
	for _, n := range c.m.Nodes {
		h := sha256.New()
		for _, f := range n.functions {
			fmt.Fprintf(h, "%q\n", f)
		}

		if n.Elem != nil {
			fmt.Fprintf(h, "%s\n", c.m.Types.deepShape(n.Elem, map[*Type]bool{}))
		}

		n.Fingerprint = binary.BigEndian.Uint64(h.Sum(nil))
	}
}

// deepShape is Shape with the fields of structs.
func (ts *Types) deepShape(t *Type, seen map[*Type]bool) string {
	text := ts.Shape(t)
	if seen[t] {
		return text
	}

	seen[t] = true
	var b strings.Builder
	b.WriteString(text)

	for _, f := range t.Fields {
		fmt.Fprintf(&b, ";%s %s", f.Name, ts.deepShape(f.Type, seen))
	}

	for _, part := range []*Type{t.Key, t.Elem} {
		if part != nil {
			fmt.Fprintf(&b, ";%s", ts.deepShape(part, seen))
		}
	}

	return b.String()
}
