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

// This file computes the two hashes by which silos and devices tell whether two builds compute the same view. The fingerprint
// hashes the text of the functions of a node (a dataflow operator), so it changes with every rename. sourceCollector gathers that
// text for checker.checkNodeArg, and Check calls fingerprintNodes. The code hash covers the normal form (normal.go), which
// survives renames. Package emit asks for it through Model.Code. At run time the code hashes are compared if both sides have one,
// and the fingerprints otherwise: see wire.Build.

// sourceCollector gathers the text of a function that is passed to a dataflow operator, and of all functions that it calls in the
// module, without comments and layout. On the way it reports the variables that they must not use: see checkCaptures.
type sourceCollector struct {
	c           *checker
	node        string    // the Go name of the node, for error messages
	currentFunc string    // the called function that is being read
	reportPos   token.Pos // where to report errors that are found in another package; may be NoPos
	seen        map[*types.Func]bool
	pending     []*types.Func
	texts       []string
}

// collectLiteral checks a function literal, and returns its text.
func (s *sourceCollector) collectLiteral(p *load.Package, lit *ast.FuncLit) string {
	s.checkCaptures(p, lit, token.NoPos)
	return s.print(lit)
}

// enqueue queues a function of the module for collectPending, unless it has been queued before.
func (s *sourceCollector) enqueue(f *types.Func) {
	f = f.Origin()
	if f.Pkg() == nil || s.seen[f] || s.c.program.Source[f.Pkg().Path()] == nil {
		return
	}

	s.seen[f] = true
	s.pending = append(s.pending, f)
}

// collectPending reads the queued functions and all that they call, and returns the collected texts, sorted.
func (s *sourceCollector) collectPending() []string {
	for len(s.pending) > 0 {
		f := s.pending[0]
		s.pending = s.pending[1:]
		p := s.c.program.Source[f.Pkg().Path()]
		decl := declarationOf(p, f)
		if decl == nil || decl.Body == nil {
			continue // a method of an interface, or not written in Go
		}

		s.currentFunc = f.Name()
		reportPos := s.reportPos
		if !reportPos.IsValid() {
			reportPos = decl.Pos()
		}

		s.checkCaptures(p, decl, reportPos)
		withoutDoc := *decl
		withoutDoc.Doc = nil
		s.texts = append(s.texts, f.FullName()+" "+s.print(&withoutDoc))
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

	// Printing with an empty file set discards the line breaks of the source.
	if err := (&printer.Config{Mode: printer.RawFormat}).Fprint(&b, token.NewFileSet(), n); err != nil {
		return fmt.Sprint(err)
	}

	return strings.Join(strings.Fields(b.String()), " ")
}

// codeHash returns the hash of the normal form of a package-level variable, node or index, by its name in Go. Fields must have
// their numbers. The hash does not cover upstream nodes: these are added at run time, when the graph is compiled.
func (c *checker) codeHash(name string) uint64 {
	n := c.newNormalizer()
	if i := slices.IndexFunc(c.m.Nodes, func(n *Node) bool { return n.Name == name && n.Index != nil }); i >= 0 {
		index := c.m.Nodes[i].Index
		n.put("index %d %t %d", index.IndexedState.Number, index.IndexedState.Durable, index.Migrations())

		for _, step := range index.IndexedState.History.Steps {
			n.writeObject(step.Func)
		}

		n.writeType(c.m.Nodes[i].Elem.Go)
		for _, column := range index.Columns {
			n.put("%d %t", numberOf(index.IndexedState.Type, column.Field), column.Time)
		}

		return hash64([]byte(n.finish()))
	}

	v := c.p.Types.Scope().Lookup(name).(*types.Var)
	n.writeType(v.Type())
	if i := slices.IndexFunc(c.m.Variables, func(v *Variable) bool { return v.Name == name }); i >= 0 {
		for _, step := range c.m.Variables[i].History.Steps {
			n.writeObject(step.Func)
			n.writeObject(step.Back)
		}
	}

	// Of an operator's arguments, only the functions are written.
	if call, ok := ast.Unparen(c.inits[v]).(*ast.CallExpr); ok && isNode(v.Type()) {
		for _, arg := range call.Args {
			if _, isFunc := c.p.Info.TypeOf(arg).Underlying().(*types.Signature); isFunc {
				n.writeNode(arg)
			}
		}
	}

	return hash64([]byte(n.finish()))
}

// Migrations returns how many times the type of the indexed state was migrated. Call it after Model.Number.
func (x *Index) Migrations() uint64 {
	return uint64(max(x.IndexedState.History.Oldest, 1)-1) + uint64(len(x.IndexedState.History.Steps))
}

// fingerprintNodes gives each node its fingerprint: a hash of the text of its functions, and of the encoding of its elements
// (deepShape). Silos and devices whose generated code has no code hashes compare these, so the same source must give the same
// fingerprint forever.
func (c *checker) fingerprintNodes() {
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

// deepShape is like Shape, but includes the fields of structs.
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
