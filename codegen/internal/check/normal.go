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

// This file writes Go code in a normal form: text that stays the same when the code is only renamed, moved or reformatted.
// Only hashes of that text are used. checker.code makes one for each variable and node, so that different builds
// can tell whether they compute the same. checker.folds makes one for each journal. A caller writes the roots with typ,
// object and node. finish then adds all functions and package-level variables of the module that the roots lead to.

// normalizer writes code in a form without the names that the module has chosen. Functions, types and variables are numbered in the
// order in which they are met, fields go by their position and their number, and constants by their value. What other modules declare
// keeps its name. Where the code can see names after all, they are added: see exposure.
//
// Devices compare hashes of this form with those of silos that are generated years later. Do not change it without need.
type normalizer struct {
	c    *checker
	text strings.Builder
	info *types.Info // of the code that is being written

	objects map[token.Pos]int  // functions, variables and labels, by where they are declared
	pending []types.Object     // functions and package-level variables that are still to be written
	types   typeutil.Map       // of named types and type parameters to their numbers
	named   []*types.Named     // of the module, in the order in which they were met
	fields  map[*types.Var]int // the position of each field in its struct

	exposure
}

func (c *checker) normalizer() *normalizer {
	return &normalizer{c: c, info: c.p.Info, objects: map[token.Pos]int{}, fields: map[*types.Var]int{}, exposure: newExposure()}
}

func (n *normalizer) put(format string, args ...any) { fmt.Fprintf(&n.text, format+" ", args...) }

// finish writes all that was referred to, and returns the whole form. writeExposed (exposure.go) adds the methods that may
// be called through interfaces. Their bodies may refer to more, so both steps repeat until nothing is pending.
func (n *normalizer) finish() string {
	for n.writeExposed(); len(n.pending) > 0; n.writeExposed() {
		for len(n.pending) > 0 {
			o := n.pending[0]
			n.pending = n.pending[1:]
			n.declaration(o)
		}
	}

	return n.text.String()
}

// ours says whether the source of a package is a part of the form. The framework is not, also in its own module.
func (n *normalizer) ours(p *types.Package) bool {
	if p == nil || n.c.program.Source[p.Path()] == nil {
		return false
	}

	path, framework := strings.CutPrefix(p.Path(), load.Module+"/")
	top, _, _ := strings.Cut(path, "/")
	return p == n.c.p.Types || !framework || top != "crdt" && top != "grains" && top != "txn"
}

// number returns the number of what is declared at pos, and whether it is met for the first time.
func (n *normalizer) number(pos token.Pos) (number int, first bool) {
	number, met := n.objects[pos]
	if !met {
		number = len(n.objects)
		n.objects[pos] = number
	}

	return number, !met
}

// declaration writes a function or a package-level variable.
func (n *normalizer) declaration(o types.Object) {
	p := n.c.program.Source[o.Pkg().Path()]
	n.info = p.Info
	n.put("\ndeclare %d", n.objects[o.Pos()])

	if f, ok := o.(*types.Func); ok {
		if decl := declarationOf(p, f); decl != nil && decl.Body != nil {
			n.function(f.Signature(), decl.Body)
		} else {
			n.put("%s", f.Name()) // it is generated, or not written in Go
		}

		return
	}

	n.typ(o.Type())
	for _, init := range p.Info.InitOrder {
		for i, v := range init.Lhs {
			if v == o {
				n.put("%d", i)
				n.node(init.Rhs)
			}
		}
	}
}

func (n *normalizer) function(sig *types.Signature, body *ast.BlockStmt) {
	if recv := sig.Recv(); recv != nil {
		n.typ(recv.Type())
		n.number(recv.Pos())
	}

	for t := range sig.TypeParams().TypeParams() {
		n.typ(t)
	}

	n.typ(sig)
	for _, list := range []*types.Tuple{sig.Params(), sig.Results()} {
		for v := range list.Variables() {
			number, _ := n.number(v.Pos())
			n.put("%d", number)
		}
	}

	n.node(body)
}

// formerNames undoes moves within the standard library, so that a new version of Go changes no code. The old names are now aliases.
var formerNames = strings.NewReplacer(
	"encoding/json/jsontext.Value", "encoding/json.RawMessage",
	"encoding/json/v2.Marshaler", "encoding/json.Marshaler",
	"encoding/json/v2.Unmarshaler", "encoding/json.Unmarshaler",
)

// object writes a use of something that has a name. A function or a package-level variable of the module is queued for
// finish.
func (n *normalizer) object(o types.Object) {
	if f, ok := o.(*types.Func); ok {
		if recv := f.Signature().Recv(); recv != nil && types.IsInterface(recv.Type()) {
			n.dispatched[f.Name()] = true
			n.put("method %s", f.Name())
			return
		}

		o = f.Origin()
		if !n.ours(o.Pkg()) {
			n.put("%s", formerNames.Replace(f.Origin().FullName()))
			return
		}
	}

	switch v, _ := o.(*types.Var); {
	case o.Pkg() == nil:
		n.put("%s", o.Name())
	case !n.ours(o.Pkg()):
		n.put("%s", formerNames.Replace(o.Pkg().Path()+"."+o.Name()))
	case v != nil && v.IsField():
		n.put("field %d", n.fields[v.Origin()])
	default:
		_, function := o.(*types.Func)
		number, first := n.number(o.Pos())
		n.put("#%d", number)

		if first && (function || o.Parent() == o.Pkg().Scope()) {
			n.pending = append(n.pending, o)
		}
	}
}

// node writes a node of the syntax tree. A constant expression is written as its value, and a type expression as its type.
func (n *normalizer) node(x ast.Node) {
	if e, ok := x.(ast.Expr); ok {
		switch tv := n.info.Types[e]; {
		case tv.Value != nil:
			n.put("const %s", tv.Value.ExactString())
			n.typ(tv.Type)
			return
		case tv.IsType():
			n.typ(tv.Type)
			return
		}
	}

	switch x := x.(type) {
	case *ast.ParenExpr:
		n.node(x.X)
	case *ast.Ident:
		n.ident(x)
	case *ast.SelectorExpr:
		if s := n.info.Selections[x]; s != nil {
			// The path through embedded fields. Writing the receiver's type fills n.fields, so it must come before the
			// field.
			n.put("select %v", s.Index()[:len(s.Index())-1])
			n.node(x.X)
			n.typ(s.Recv())
		}

		n.ident(x.Sel)
	case *ast.FuncLit:
		if sig, ok := n.info.TypeOf(x).(*types.Signature); ok {
			n.function(sig, x.Body)
		}
	case *ast.CompositeLit:
		n.typ(n.info.TypeOf(x))
		n.promotedKeys(x)
		n.parts(reflect.ValueOf(x.Elts))
	case *ast.CallExpr:
		n.noteCall(x)
		n.put("call %t", x.Ellipsis.IsValid())
		n.parts(reflect.ValueOf(x).Elem())
	default:
		n.put("%T", x)
		n.parts(reflect.ValueOf(x).Elem())
	}
}

// promotedKeys writes the path through embedded fields for each key of a struct literal that names a promoted field. The key itself is
// written as an index into the struct that declares the field. Other keys write nothing, so that their codes stay as they were.
func (n *normalizer) promotedKeys(literal *ast.CompositeLit) {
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

func (n *normalizer) ident(id *ast.Ident) {
	o := n.info.ObjectOf(id)
	switch {
	case id.Name == "_":
		n.put("_")
	case o == nil: // the variable of a type switch
		number, _ := n.number(id.Pos())
		n.put("#%d", number)
	default:
		n.noteReference(id, o)
		n.object(o)
		for t := range n.info.Instances[id].TypeArgs.Types() {
			n.typ(t)
		}
	}
}

// parts writes what a piece of syntax consists of, but for positions and comments. A part that is absent leaves a mark.
func (n *normalizer) parts(v reflect.Value) {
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
			n.node(x)
		}
	default:
		n.put("(")
		switch v.Kind() {
		case reflect.Slice:
			for i := range v.Len() {
				n.parts(v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				n.parts(v.Field(i))
			}
		}

		n.put(")")
	}
}

// typ writes a type. Two named types with the same structure get different numbers.
func (n *normalizer) typ(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		n.put("%s", types.Typ[t.Kind()].Name())
	case *types.Named:
		n.namedType(t)
	case *types.TypeParam:
		n.put("parameter %d", t.Index())
		if n.meet(t) {
			n.typ(t.Constraint())
		}
	case *types.Struct:
		n.structType(t, nil)
	case *types.Interface:
		n.put("interface %d %d", t.NumMethods(), t.NumEmbeddeds())
		for m := range t.Methods() {
			n.object(m)
			n.typ(m.Type())
		}

		for e := range t.EmbeddedTypes() {
			n.typ(e)
		}
	case *types.Union:
		n.put("union %d", t.Len())
		for term := range t.Terms() {
			n.put("%t", term.Tilde())
		}
		n.components(t)
	case *types.Signature:
		n.put("func %d %d %t", t.Params().Len(), t.Results().Len(), t.Variadic())
		n.components(t)
	case *types.Array:
		n.put("array %d", t.Len())
		n.components(t)
	default:
		n.put("%T", t)
		n.components(t)
	}
}

func (n *normalizer) components(t types.Type) {
	for _, part := range componentsOf(t) {
		n.typ(part)
	}
}

// componentsOf returns the types that a type without a name is made of. Of an interface it returns none.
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

// meet writes the number of a type, and says whether it is met for the first time.
func (n *normalizer) meet(t types.Type) (first bool) {
	number, met := n.types.At(t).(int)
	if !met {
		number = n.types.Len()
		n.types.Set(t, number)
	}

	n.put("type %d", number)
	return !met
}

func (n *normalizer) namedType(t *types.Named) {
	if !n.meet(t) {
		return
	}

	for arg := range t.TypeArgs().Types() {
		n.typ(arg)
	}

	s, isStruct := t.Underlying().(*types.Struct)

	// known is nil unless this package has a codec for t. It has the numbers of the fields.
	known, _ := n.c.m.Types.known.At(t).(*Type)
	if !n.ours(t.Obj().Pkg()) {
		n.object(t.Obj())
		// Of a type of another module, only what this one stores and what it may implement are a part of the form.
		if !types.IsInterface(t) && (known == nil || !isStruct || len(known.Fields) == 0 || isFlowType(t)) {
			return
		}
	} else {
		n.named = append(n.named, t)
	}

	if isStruct {
		n.structType(s, known)
	} else {
		n.typ(t.Underlying())
	}
}

// isFlowType says whether package flow declares a type. Whether such a type has numbers depends on what else is sent.
func isFlowType(t *types.Named) bool { return t.Obj().Pkg().Path() == flowPath }

// structType writes a struct. known has the numbers of its fields, if it is stored or sent.
func (n *normalizer) structType(s *types.Struct, known *Type) {
	n.put("struct %d", s.NumFields())
	for i := range s.NumFields() {
		f := s.Field(i)
		n.fields[f.Origin()] = i
		n.put("%d %t", numberOf(known, f), f.Embedded())
		n.typ(f.Type())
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
