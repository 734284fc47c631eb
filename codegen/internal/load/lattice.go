package load

import (
	"fmt"
	"go/ast"
	"go/types"
	"strings"
)

// This file lists what grainc generates for a struct marked //crdt:lattice: the methods that make it a CRDT, NewS and DecodeS. The
// stub, the in-memory substitute for the generated file, declares them with bodies that panic (latticeStub). Package emit prints
// the real methods from the same list, and package check reports clashes with it.

const crdtPath = Module + "/crdt"

// LatticeDirective marks a struct whose fields are lattices (CRDT types). grainc makes the struct a lattice too.
const LatticeDirective = "//crdt:lattice"

// latticeStructs returns the names of the structs that are marked as lattices, in the order of the source.
func latticeStructs(files []*ast.File) (names []string) {
	for _, f := range files {
		for _, d := range f.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok {
				continue
			}

			for _, s := range g.Specs {
				t, ok := s.(*ast.TypeSpec)
				if !ok || t.TypeParams != nil || t.Assign.IsValid() {
					continue
				}

				_, isStruct := t.Type.(*ast.StructType)
				if isStruct && (hasDirective(t.Doc, LatticeDirective) || len(g.Specs) == 1 && hasDirective(g.Doc, LatticeDirective)) {
					names = append(names, t.Name.Name)
				}
			}
		}
	}

	return names
}

func hasDirective(doc *ast.CommentGroup, directive string) bool {
	if doc == nil {
		return false
	}

	for _, line := range doc.List {
		if strings.TrimSpace(line.Text) == directive {
			return true
		}
	}

	return false
}

// LatticeMethod is a generated method of a lattice struct. Signature is the text that follows the method's name. Its body calls a
// method of crdt.Layout with Args. Doc is the text of its doc comment after the name, or "" for a default comment.
type LatticeMethod struct {
	Name, Signature, Args string
	Doc                   string
	// Overridable is set if the package may declare the method itself. It is then not generated.
	Overridable bool
}

// LatticeMethods returns the methods of a struct called s. crdt is the name under which the file imports package crdt.
func LatticeMethods(s, crdt string) []LatticeMethod {
	expand := func(signature string) string {
		return strings.NewReplacer("$S", "*"+s, "$crdt", crdt).Replace(signature)
	}
	return []LatticeMethod{
		{Name: "Join", Signature: expand("(delta $S) $S"), Args: "s, delta", Doc: "joins delta into s and returns the novelty."},
		{Name: "LessOrEqual", Signature: expand("(o $S) bool"), Args: "s, o"},
		{Name: "Equal", Signature: expand("(o $S) bool"), Args: "s, o"},
		{Name: "Clone", Signature: expand("() $S"), Args: "s"},
		{Name: "IsEmpty", Signature: "() bool", Args: "s", Doc: "reports whether all fields are empty."},
		{Name: "Size", Signature: "() int", Args: "s", Doc: "returns the sum of the fields' sizes."},
		{Name: "Hash", Signature: "() uint64", Args: "s"},
		{Name: "Digest", Signature: "() []byte", Args: "s"},
		{Name: "Since", Signature: expand("(digest []byte) ($S, error)"), Args: "s, digest", Doc: "returns what a replica with that Digest lacks."},
		{Name: "Parts", Signature: expand("() []$S"), Args: "s"},
		{Name: "String", Signature: "() string", Args: "s", Overridable: true},
		{Name: "MarshalJSON", Signature: "() ([]byte, error)", Args: "s", Overridable: true, Doc: "is for display only, and cannot be unmarshalled."},
		{Name: "Append", Signature: "(b []byte) []byte", Args: "b, s", Doc: "appends the canonical encoding."},
		{Name: "EncodedSize", Signature: "() int", Args: "s"},
		{Name: "Observe", Signature: expand("(draft $S, now int64) $S"), Args: "s, draft, now"},
		{Name: "Effect", Signature: expand("(m *$crdt.Minter, own $S) ($S, error)"), Args: "s, m, own"},
	}
}

// latticeStub returns the methods of the marked structs, for the stub. It passes their functions to declare, which adds a
// function unless the package already declares that name. qualify imports a path, and returns its name in the stub.
func latticeStub(p *Package, firstPass *types.Package, qualify func(string) string, declare func(name, rest string)) string {
	var b strings.Builder
	for _, name := range latticeStructs(p.Files) {
		t, ok := firstPass.Scope().Lookup(name).(*types.TypeName)
		if !ok {
			continue
		}

		for _, m := range LatticeMethods(name, qualify(crdtPath)) {
			if !hasMethod(t, m.Name) {
				fmt.Fprintf(&b, "func (s *%s) %s%s { panic(0) }\n", name, m.Name, m.Signature)
			}
		}

		declare("New"+Upper(name), fmt.Sprintf("() *%s { panic(0) }", name))
		declare("Decode"+Upper(name), fmt.Sprintf("(b []byte) (*%s, error) { panic(0) }", name))
	}

	return b.String()
}
