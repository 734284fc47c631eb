package check

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"reflect"
	"strings"

	"golang.org/x/tools/go/types/typeutil"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file writes Go code in a normal form: text that stays the same when the code is only renamed, moved or reformatted. Only
// hashes of that text are used. checker.codeHash computes a hash for each variable and dataflow operator, so that different builds
// can tell whether they compute the same result. checker.fingerprintFolds computes one for each journal. A caller writes the roots
// with writeType, writeObject and writeNode. finish then adds all functions and package-level variables of the module that are
// reachable from the roots.

// normalizer writes code in a form without the names that the module has chosen. Functions, types and variables are numbered in
// the order in which they are encountered, fields are identified by their position and their number in the lock file, and
// constants by their value. Declarations of other modules keep their names. Where the code can observe names at run time, those
// names are added: see escapeAnalysis.
//
// Devices compare hashes of this form with those of silos whose code is generated years later. Do not change it without need.
type normalizer struct {
	c    *checker
	text strings.Builder
	info *types.Info // the type information of the code that is being written

	objects map[token.Pos]int  // the numbers of functions, variables and labels, by the position of their declaration
	pending []types.Object     // functions and package-level variables that are still to be written
	types   typeutil.Map       // maps named types and type parameters to their numbers
	named   []*types.Named     // the module's named types, in the order in which they were encountered
	fields  map[*types.Var]int // the position of each field in its struct

	escapeAnalysis
}

func (c *checker) newNormalizer() *normalizer {
	return &normalizer{c: c, info: c.p.Info, objects: map[token.Pos]int{}, fields: map[*types.Var]int{}, escapeAnalysis: newEscapeAnalysis()}
}

func (n *normalizer) put(format string, args ...any) { fmt.Fprintf(&n.text, format+" ", args...) }

// finish writes every declaration that was referred to, and returns the whole form. writeEscaped (escape.go) adds the methods
// that may be called through interfaces. Their bodies may refer to more, so both steps repeat until nothing is pending.
func (n *normalizer) finish() string {
	for n.writeEscaped(); len(n.pending) > 0; n.writeEscaped() {
		for len(n.pending) > 0 {
			o := n.pending[0]
			n.pending = n.pending[1:]
			n.writeDeclaration(o)
		}
	}

	return n.text.String()
}

// includes reports whether the source of a package is part of the normal form. The source of Martinelli's own API packages is
// not, even for an application in Martinelli's module.
func (n *normalizer) includes(p *types.Package) bool {
	if p == nil || n.c.program.Source[p.Path()] == nil {
		return false
	}

	path, framework := strings.CutPrefix(p.Path(), load.Module+"/")
	top, _, _ := strings.Cut(path, "/")
	return p == n.c.p.Types || !framework || top != "crdt" && top != "grains" && top != "txn"
}

// number returns the number of the object that is declared at pos, and whether this is its first occurrence.
func (n *normalizer) number(pos token.Pos) (number int, first bool) {
	number, seen := n.objects[pos]
	if !seen {
		number = len(n.objects)
		n.objects[pos] = number
	}

	return number, !seen
}

// writeDeclaration writes a function or a package-level variable.
func (n *normalizer) writeDeclaration(o types.Object) {
	p := n.c.program.Source[o.Pkg().Path()]
	n.info = p.Info
	n.put("\ndeclare %d", n.objects[o.Pos()])

	if f, ok := o.(*types.Func); ok {
		if decl := declarationOf(p, f); decl != nil && decl.Body != nil {
			n.writeFunction(f.Signature(), decl.Body)
		} else {
			n.put("%s", f.Name()) // it is generated, or not written in Go
		}

		return
	}

	n.writeType(o.Type())
	for _, init := range p.Info.InitOrder {
		for i, v := range init.Lhs {
			if v == o {
				n.put("%d", i)
				n.writeNode(init.Rhs)
			}
		}
	}
}

func (n *normalizer) writeFunction(sig *types.Signature, body *ast.BlockStmt) {
	if recv := sig.Recv(); recv != nil {
		n.writeType(recv.Type())
		n.number(recv.Pos())
	}

	for t := range sig.TypeParams().TypeParams() {
		n.writeType(t)
	}

	n.writeType(sig)
	for _, list := range []*types.Tuple{sig.Params(), sig.Results()} {
		for v := range list.Variables() {
			number, _ := n.number(v.Pos())
			n.put("%d", number)
		}
	}

	n.writeNode(body)
}

// formerNames undoes moves within the standard library, so that a new version of Go changes no code hash. The old names are now
// aliases.
var formerNames = strings.NewReplacer(
	"encoding/json/jsontext.Value", "encoding/json.RawMessage",
	"encoding/json/v2.Marshaler", "encoding/json.Marshaler",
	"encoding/json/v2.Unmarshaler", "encoding/json.Unmarshaler",
)

// writeObject writes a use of something that has a name. A function or a package-level variable of the module is queued for
// finish.
func (n *normalizer) writeObject(o types.Object) {
	if f, ok := o.(*types.Func); ok {
		if recv := f.Signature().Recv(); recv != nil && types.IsInterface(recv.Type()) {
			n.interfaceMethodNames[f.Name()] = true
			n.put("method %s", f.Name())
			return
		}

		o = f.Origin()
		if !n.includes(o.Pkg()) {
			n.put("%s", formerNames.Replace(f.Origin().FullName()))
			return
		}
	}

	switch v, _ := o.(*types.Var); {
	case o.Pkg() == nil:
		n.put("%s", o.Name())
	case !n.includes(o.Pkg()):
		n.put("%s", formerNames.Replace(o.Pkg().Path()+"."+o.Name()))
	case v != nil && v.IsField():
		n.put("field %d", n.fields[v.Origin()])
	default:
		_, isFunc := o.(*types.Func)
		number, first := n.number(o.Pos())
		n.put("#%d", number)

		if first && (isFunc || o.Parent() == o.Pkg().Scope()) {
			n.pending = append(n.pending, o)
		}
	}
}

// writeNode writes a node of the syntax tree. A constant expression is written as its value, and a type expression as its type.
func (n *normalizer) writeNode(x ast.Node) {
	if e, ok := x.(ast.Expr); ok {
		switch tv := n.info.Types[e]; {
		case tv.Value != nil:
			n.put("const %s", tv.Value.ExactString())
			n.writeType(tv.Type)
			return
		case tv.IsType():
			n.writeType(tv.Type)
			return
		}
	}

	switch x := x.(type) {
	case *ast.ParenExpr:
		n.writeNode(x.X)
	case *ast.Ident:
		n.writeIdent(x)
	case *ast.SelectorExpr:
		if s := n.info.Selections[x]; s != nil {
			// The path through embedded fields. Writing the receiver's type fills n.fields, so it must come before the
			// field.
			n.put("select %v", s.Index()[:len(s.Index())-1])
			n.writeNode(x.X)
			n.writeType(s.Recv())
		}

		n.writeIdent(x.Sel)
	case *ast.FuncLit:
		if sig, ok := n.info.TypeOf(x).(*types.Signature); ok {
			n.writeFunction(sig, x.Body)
		}
	case *ast.CompositeLit:
		n.writeType(n.info.TypeOf(x))
		n.writePromotedKeys(x)
		n.writeParts(reflect.ValueOf(x.Elts))
	case *ast.CallExpr:
		n.noteCall(x)
		n.put("call %t", x.Ellipsis.IsValid())
		n.writeParts(reflect.ValueOf(x).Elem())
	default:
		n.put("%T", x)
		n.writeParts(reflect.ValueOf(x).Elem())
	}
}

// writePromotedKeys writes the path through embedded fields for each key of a struct literal that names a promoted field. The key
// itself is written as an index into the struct that declares the field. Other keys write nothing, so that their code hashes stay
// unchanged.
func (n *normalizer) writePromotedKeys(literal *ast.CompositeLit) {
	fields := structOf(n.info.TypeOf(literal))
	if fields == nil {
		return
	}

	for i, element := range literal.Elts {
		pair, ok := element.(*ast.KeyValueExpr)
		if !ok {
			continue
		}

		key, _ := pair.Key.(*ast.Ident)
		field, _ := n.info.Uses[key].(*types.Var)
		if field == nil || !field.IsField() {
			continue
		}

		_, path, _ := types.LookupFieldOrMethod(fields, false, field.Pkg(), field.Name())
		if len(path) > 1 {
			n.put("key %d %v", i, path[:len(path)-1])
		}
	}
}

// structOf returns the struct of a literal, whose type may be a type parameter, or a pointer if the source omits it.
// It returns nil if there is none.
func structOf(t types.Type) types.Type {
	if t == nil { // the package has errors
		return nil
	}

	switch t := t.Underlying().(type) {
	case *types.Struct:
		return t
	case *types.Pointer:
		return structOf(t.Elem())
	case *types.Union:
		return structOf(t.Term(0).Type())
	case *types.Interface:
		for embedded := range t.EmbeddedTypes() {
			if found := structOf(embedded); found != nil {
				return found
			}
		}
	}

	return nil
}

func (n *normalizer) writeIdent(id *ast.Ident) {
	o := n.info.ObjectOf(id)
	switch {
	case id.Name == "_":
		n.put("_")
	case o == nil: // the variable of a type switch
		number, _ := n.number(id.Pos())
		n.put("#%d", number)
	default:
		n.noteReference(id, o)
		n.writeObject(o)
		for t := range n.info.Instances[id].TypeArgs.Types() {
			n.writeType(t)
		}
	}
}

// writeParts writes the children of a syntax node, except for positions and comments. An absent child is written as a
// placeholder.
func (n *normalizer) writeParts(v reflect.Value) {
	switch x := v.Interface().(type) {
	case token.Pos, *ast.CommentGroup:
	case token.Token, bool:
		n.put("%v", x)
	case ast.Node:
		if d, ok := x.(*ast.DeclStmt); ok && d.Decl.(*ast.GenDecl).Tok != token.VAR {
			return // constants and types are written where they are used
		}

		if reflect.ValueOf(x).IsNil() {
			n.put("-")
		} else {
			n.writeNode(x)
		}
	default:
		n.put("(")
		switch v.Kind() {
		case reflect.Slice:
			for i := range v.Len() {
				n.writeParts(v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				n.writeParts(v.Field(i))
			}
		}

		n.put(")")
	}
}

// writeType writes a type. Two named types with the same structure get different numbers.
func (n *normalizer) writeType(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		n.put("%s", types.Typ[t.Kind()].Name())
	case *types.Named:
		n.writeNamedType(t)
	case *types.TypeParam:
		n.put("parameter %d", t.Index())
		if n.writeTypeNumber(t) {
			n.writeType(t.Constraint())
		}
	case *types.Struct:
		n.writeStruct(t, nil)
	case *types.Interface:
		n.put("interface %d %d", t.NumMethods(), t.NumEmbeddeds())
		for m := range t.Methods() {
			n.writeObject(m)
			n.writeType(m.Type())
		}

		for e := range t.EmbeddedTypes() {
			n.writeType(e)
		}
	case *types.Union:
		n.put("union %d", t.Len())
		for term := range t.Terms() {
			n.put("%t", term.Tilde())
		}
		n.writeComponents(t)
	case *types.Signature:
		n.put("func %d %d %t", t.Params().Len(), t.Results().Len(), t.Variadic())
		n.writeComponents(t)
	case *types.Array:
		n.put("array %d", t.Len())
		n.writeComponents(t)
	default:
		n.put("%T", t)
		n.writeComponents(t)
	}
}

func (n *normalizer) writeComponents(t types.Type) {
	for _, part := range componentsOf(t) {
		n.writeType(part)
	}
}

// componentsOf returns the component types of an unnamed type. For an interface it returns none.
func componentsOf(t types.Type) (all []types.Type) {
	switch t := t.(type) {
	case *types.Map:
		return []types.Type{t.Key(), t.Elem()}
	case interface{ Elem() types.Type }:
		return []types.Type{t.Elem()}
	case *types.Struct:
		for f := range t.Fields() {
			all = append(all, f.Type())
		}
	case *types.Signature:
		return append(componentsOf(t.Params()), componentsOf(t.Results())...)
	case *types.Tuple:
		for v := range t.Variables() {
			all = append(all, v.Type())
		}
	case *types.Union:
		for term := range t.Terms() {
			all = append(all, term.Type())
		}
	}

	return all
}

// writeTypeNumber writes the number of a type, and reports whether this is its first occurrence.
func (n *normalizer) writeTypeNumber(t types.Type) (first bool) {
	number, seen := n.types.At(t).(int)
	if !seen {
		number = n.types.Len()
		n.types.Set(t, number)
	}

	n.put("type %d", number)
	return !seen
}

func (n *normalizer) writeNamedType(t *types.Named) {
	if !n.writeTypeNumber(t) {
		return
	}

	for arg := range t.TypeArgs().Types() {
		n.writeType(arg)
	}

	s, isStruct := t.Underlying().(*types.Struct)

	// known is nil unless this package has a codec for t. It has the numbers of the fields.
	known, _ := n.c.m.Types.known.At(t).(*Type)
	if !n.includes(t.Obj().Pkg()) {
		n.writeObject(t.Obj())
		// For a type of another module, the structure is part of the normal form only if this module stores it or may implement
		// it.
		if !types.IsInterface(t) && (known == nil || !isStruct || len(known.Fields) == 0 || isFlowType(t)) {
			return
		}
	} else {
		n.named = append(n.named, t)
	}

	if isStruct {
		n.writeStruct(s, known)
	} else {
		n.writeType(t.Underlying())
	}
}

// isFlowType reports whether package flow declares a type. Whether the fields of such a type have numbers in the lock file
// depends on which other types the package sends.
func isFlowType(t *types.Named) bool { return t.Obj().Pkg().Path() == flowPath }

// writeStruct writes a struct. known has the numbers of its fields, if it is stored or sent.
func (n *normalizer) writeStruct(s *types.Struct, known *Type) {
	n.put("struct %d", s.NumFields())
	for i := range s.NumFields() {
		f := s.Field(i)
		n.fields[f.Origin()] = i
		n.put("%d %t", numberOf(known, f), f.Embedded())
		n.writeType(f.Type())
	}
}

// numberOf returns the number of a field in the lock file, 0 if it has none. t may be nil.
func numberOf(t *Type, f *types.Var) uint32 {
	for i := 0; t != nil && i < len(t.Fields); i++ {
		if t.Fields[i].Name == f.Name() {
			return t.Fields[i].Number
		}
	}

	return 0
}
