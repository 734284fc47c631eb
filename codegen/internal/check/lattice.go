package check

import (
	"fmt"
	"go/token"
	"go/types"
	"reflect"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file checks lattices (CRDT types), and works out how generated code creates their codecs. A lattice is one of three
// things: a type of package crdt, a struct marked //crdt:lattice whose methods grainc generates, or a handwritten type that has
// all methods of crdt.Lattice and a decoder. Check calls readLatticeStructs for the marked structs. checker.readVariable calls
// readLattice and readDotStore for the type arguments of variables. Functions that return a *Lattice return nil after reporting
// an error.

const crdtPath = load.Module + "/crdt"

// Lattice describes how to create the codec of a lattice, or of a dot store, which is what an ORMap holds under each key.
type Lattice struct {
	Go types.Type
	// Maker is the function of package crdt that creates the codec. It is "" for a lattice that needs only a decoder.
	Maker string
	// Decoder is the name of the function that decodes the lattice, in the package From.
	Decoder string
	From    *types.Package
	// Args are the arguments of Maker. Each is a *Type or a *Lattice.
	Args       []any
	name       string // the name in the lock file
	formerName string // the old name of a handwritten type
	// Struct is set for a struct of this package that is marked as a lattice.
	Struct *LatticeStruct
}

// LatticeStruct is a struct that is marked //crdt:lattice.
type LatticeStruct struct {
	Name, Was string
	Type      *types.TypeName
	Fields    []*LatticeField
	// Handwritten are the methods of load.LatticeMethods that the package declares itself.
	Handwritten map[string]bool
}

// LatticeField is a field of a LatticeStruct.
type LatticeField struct {
	Name, Was string
	Var       *types.Var
	Lattice   *Lattice
	Number    uint32
	JSON      string // see Field.JSON
}

// The types of package crdt, with one letter per type argument: e for an element or key, v for a value, o for an ordered value, l
// for a lattice, and s for a dot store.
var (
	crdtLattices = map[string]string{
		"Counter": "", "GCounter": "", "LexCounter": "", "BoundedCounter": "", "ResetCounter": "",
		"EWFlag": "", "DWFlag": "", "GFlag": "",
		"Register": "v", "MVRegister": "v", "IVar": "v", "MaxRegister": "o", "MinRegister": "o",
		"Set": "e", "RWSet": "e", "GSet": "e", "TwoPhaseSet": "e",
		"RegisterMap": "ev", "ORMap": "es", "GMap": "el",
		"Graph": "e", "TwoPhaseGraph": "e", "PartialOrder": "e",
		"Text": "", "List": "v", "MovableList": "v",
		"Pair": "ll", "LexPair": "ll",
	}
	crdtStores = map[string]string{"SetStore": "e", "ValueStore": "v", "CounterStore": "", "FlagStore": "", "MapStore": "es"}
)

// readLatticeStructs reads the structs that are marked as lattices.
func (c *checker) readLatticeStructs() {
	for _, t := range load.TypeNames(c.program.Fset, c.p.Types) {
		if !c.directives.isLattice(t.Pos()) {
			continue
		}

		s, isStruct := t.Type().Underlying().(*types.Struct)
		named, _ := t.Type().(*types.Named)
		switch {
		case !isStruct:
			c.report(t.Pos(),
				"%s is marked //crdt:lattice and is not a struct: mark a struct whose fields are lattices, or write the methods of crdt.Lattice by hand",
				t.Name())
			continue
		case named.TypeParams().Len() > 0:
			c.report(t.Pos(), "%s is marked //crdt:lattice and is generic: declare a struct for each instance", t.Name())
			continue
		case s.NumFields() == 0:
			c.report(t.Pos(), "%s is marked //crdt:lattice and has no fields: give it some, such as Name *crdt.Register[string]", t.Name())
			continue
		}

		m := &LatticeStruct{Name: t.Name(), Was: c.directives.formerName(t.Pos()), Type: t, Handwritten: map[string]bool{}}
		c.recordHandwrittenMethods(m, named)
		c.m.Lattices = append(c.m.Lattices, m)
		c.structs[named] = m
	}

	for _, m := range c.m.Lattices {
		c.readLatticeFields(m, m.Type.Type().Underlying().(*types.Struct))
	}

	for _, m := range c.m.Lattices {
		if path := m.pathTo(m, map[*LatticeStruct]bool{}); path != "" {
			c.report(m.Type.Pos(), "the lattice %s contains itself, by %s: nothing would ever be its empty state; hold the keys of others, "+
				"and a family of variables for them", m.Name, path)
		}
	}
}

// readLatticeFields reads the fields of a marked struct.
func (c *checker) readLatticeFields(m *LatticeStruct, s *types.Struct) {
	for i := range s.NumFields() {
		f := s.Field(i)
		if f.Name() == "_" || f.Embedded() {
			c.report(f.Pos(), "a field of the lattice %s has no name of its own: give it one, by which it keeps its number", m.Name)
			continue
		}

		for _, method := range load.LatticeMethods(m.Name, "crdt") {
			if method.Name == f.Name() {
				c.report(f.Pos(), "field %s of the lattice %s has the name of a method that grainc writes for it: give the field another name",
					f.Name(), m.Name)
			}
		}

		if tag, ok := reflect.StructTag(s.Tag(i)).Lookup("crdt"); ok {
			c.report(f.Pos(), "the tag crdt:%q of field %s of the lattice %s means nothing: remove it; "+
				"fields have their numbers from the lock file, and keep them over a rename by //grain:was", tag, f.Name(), m.Name)
		}
		if l := c.readNestedLattice(f.Pos(), fmt.Sprintf("field %s of the lattice %s", f.Name(), m.Name), f.Type()); l != nil {
			m.Fields = append(m.Fields, &LatticeField{Name: f.Name(), Was: c.directives.formerName(f.Pos()), Var: f, Lattice: l, JSON: jsonTag(s.Tag(i))})
		}
	}
}

// readNestedLattice is like readLattice, for a lattice inside another one. The nested lattice must also have the method Effect
// (crdt.Operation), which makes a change take effect under another replica's id, because its changes are made on behalf of
// whoever changes the outer lattice. A lattice that is a variable by itself needs no Effect, because it is changed directly.
func (c *checker) readNestedLattice(pos token.Pos, subject string, t types.Type) *Lattice {
	l := c.readLattice(pos, subject, t)
	if l == nil || l.Struct != nil || hasEffect(types.Unalias(t)) {
		return l
	}

	typeName := c.typeString(t)
	c.report(pos, "%s (%s) does not define how its changes take effect under another replica's id, so it could not be changed: "+
		"add func (%s) Effect(m *crdt.Minter, own %s) (%s, error), which may return the receiver if its deltas need no identity",
		subject, typeName, typeName, typeName, typeName)

	return nil
}

// hasEffect reports whether t is a crdt.Operation[t].
func hasEffect(t types.Type) bool {
	o, _, _ := types.LookupFieldOrMethod(t, false, nil, "Effect")
	f, ok := o.(*types.Func)
	if !ok || f.Signature().Params().Len() != 2 {
		return false
	}

	_, minter := pointerToNamed(types.Unalias(f.Signature().Params().At(0).Type()))
	if minter == nil || minter.Obj().Pkg().Path() != crdtPath || minter.Obj().Name() != "Minter" {
		return false
	}

	return types.Identical(f.Signature().Params().At(1).Type(), t) &&
		tupleMatches(f.Signature().Results(), []types.Type{t, types.Universe.Lookup("error").Type()})
}

// recordHandwrittenMethods records the methods of a marked struct that grainc would generate but the package already declares. It
// reports those that the package may not override.
func (c *checker) recordHandwrittenMethods(m *LatticeStruct, named *types.Named) {
	for _, method := range load.LatticeMethods(m.Name, "crdt") {
		for f := range named.Methods() {
			if f.Name() != method.Name || c.isGenerated(f.Pos()) {
				continue
			}

			m.Handwritten[method.Name] = true
			if !method.Overridable {
				c.report(f.Pos(), "method %s of %s is one that grainc writes for a struct marked //crdt:lattice: remove it, "+
					"or the mark and write all of crdt.Lattice by hand", f.Name(), m.Name)
			}
		}
	}
}

// pathTo returns the path of fields through which m contains target, or "" if there is none.
func (m *LatticeStruct) pathTo(target *LatticeStruct, seen map[*LatticeStruct]bool) string {
	if seen[m] {
		return ""
	}

	seen[m] = true
	for _, f := range m.Fields {
		for _, next := range f.Lattice.appendStructs(nil) {
			if next == target {
				return m.Name + "." + f.Name
			}
			if path := next.pathTo(target, seen); path != "" {
				return m.Name + "." + f.Name + ", " + path
			}
		}
	}

	return ""
}

// appendStructs appends to a list the structs marked //crdt:lattice that l is, or has as type arguments.
func (l *Lattice) appendStructs(all []*LatticeStruct) []*LatticeStruct {
	if l.Struct != nil {
		all = append(all, l.Struct)
	}

	for _, a := range l.Args {
		if part, ok := a.(*Lattice); ok {
			all = part.appendStructs(all)
		}
	}

	return all
}

// readLattice checks that t is a lattice, of package crdt or of the application, and returns how its codec is created.
func (c *checker) readLattice(pos token.Pos, subject string, t types.Type) *Lattice {
	t = types.Unalias(t)
	if b, ok := t.Underlying().(*types.Basic); ok && b.Kind() == types.Invalid {
		c.unresolvedPos = pos // see reportImportErrors
		return nil
	}

	p, n := pointerToNamed(t)
	if n == nil {
		c.report(pos, "%s (%s) is not a lattice: %s", subject, c.typeString(t), c.latticeFix(t))
		return nil
	}

	if args, known := crdtLattices[n.Obj().Name()]; known && n.Obj().Pkg().Path() == crdtPath {
		return c.readCRDTLattice(pos, subject, t, n, args)
	}

	return c.readUserLattice(pos, subject, p, n)
}

// readDotStore is like readLattice, for a dot store, which is what an ORMap holds under each key.
func (c *checker) readDotStore(pos token.Pos, subject string, t types.Type) *Lattice {
	t = types.Unalias(t)
	if _, n := pointerToNamed(t); n != nil && n.Obj().Pkg().Path() == crdtPath {
		if args, known := crdtStores[n.Obj().Name()]; known {
			return c.readCRDTLattice(pos, subject, t, n, args)
		}
	}

	c.report(pos, "%s (%s) is not a dot store that grainc has a codec for: use *crdt.SetStore, *crdt.ValueStore, *crdt.CounterStore, "+
		"*crdt.FlagStore or a *crdt.MapStore of them", subject, c.typeString(t))
	return nil
}

// pointerToNamed returns t and its element type if t is a pointer to a named type. Otherwise both results are nil.
func pointerToNamed(t types.Type) (*types.Pointer, *types.Named) {
	p, ok := t.(*types.Pointer)
	if !ok {
		return nil, nil
	}

	n, ok := types.Unalias(p.Elem()).(*types.Named)
	if !ok || n.Obj().Pkg() == nil {
		return nil, nil
	}

	return p, n
}

// latticeFix returns advice on what to use instead of t, which is not a lattice.
func (c *checker) latticeFix(t types.Type) string {
	if n, ok := t.(*types.Named); ok && n.Obj().Pkg() != nil {
		_, isCRDT := crdtLattices[n.Obj().Name()]
		if isCRDT && n.Obj().Pkg().Path() == crdtPath || c.structs[n] != nil {
			return "a lattice is a pointer, so make it *" + c.typeString(t)
		}
	}

	switch u := t.Underlying().(type) {
	case *types.Slice:
		return fmt.Sprintf("use a set, *crdt.Set[%s], or *crdt.Register of what is always written as a whole", c.typeString(u.Elem()))
	case *types.Map:
		return fmt.Sprintf("use *crdt.RegisterMap[%s, %s], or *crdt.ORMap for values that are changed in part", c.typeString(u.Key()), c.typeString(u.Elem()))
	case *types.Basic:
		if u.Info()&types.IsInteger != 0 {
			return fmt.Sprintf("use *crdt.Counter for what is counted, or *crdt.Register[%s] for what is written as a whole", c.typeString(t))
		}
	}

	return fmt.Sprintf("use *crdt.Register[%s] for what is written as a whole, or another type of package crdt", c.typeString(t))
}

// readCRDTLattice reads t, a pointer to the type n of package crdt. args holds its type-argument letters from crdtLattices or
// crdtStores.
func (c *checker) readCRDTLattice(pos token.Pos, subject string, t types.Type, n *types.Named, args string) *Lattice {
	name := n.Obj().Name()
	l := &Lattice{Go: t, Maker: name + "Codec", name: name}

	// A lattice without type arguments needs only its decoder, such as crdt.DecodeCounter. A dot store always has a Maker.
	if _, isLattice := crdtLattices[name]; args == "" && isLattice {
		l.Maker, l.Decoder, l.From = "", "Decode"+name, n.Obj().Pkg()
		return l
	}

	for i, kind := range args {
		typeArg := n.TypeArgs().At(i)
		argSubject := fmt.Sprintf("%s, in %s", subject, c.typeString(n))
		switch kind {
		case 'l', 's':
			read := c.readNestedLattice
			if kind == 's' {
				read = c.readDotStore
			}

			part := read(pos, argSubject, typeArg)
			if part == nil {
				return nil
			}

			l.Args = append(l.Args, part)
			continue
		case 'o':
			if b, ok := typeArg.Underlying().(*types.Basic); !ok || b.Info()&types.IsOrdered == 0 {
				c.report(pos, "%s: %s has no order that replicas could share by cmp.Compare: use an integer or a string, "+
					"or a lattice of your own that holds the register and its order", argSubject, c.typeString(typeArg))
				return nil
			}
		}

		var part *Type
		if kind == 'e' {
			part = c.elementType(pos, argSubject, typeArg)
		} else {
			part = c.checkReplicable(pos, argSubject, c.storedType(pos, argSubject, typeArg))
		}

		if part == nil {
			return nil
		}

		l.Args = append(l.Args, part)
	}

	return l
}

// LatticeShape returns the text that the lock file records for a lattice, as Shape does for a type. renamedTypes is usually nil.
// Otherwise, a lattice of Martinelli's own whose name is a key of that map gets the new name: see entrySpec.misrenamedShape.
func (ts *Types) LatticeShape(l *Lattice, renamedTypes map[string]string) string {
	name := l.name
	if newName, renamed := renamedTypes[name]; renamed && !l.isUserDefined() {
		name = newName
	}

	var shapes []string
	for _, a := range l.Args {
		switch a := a.(type) {
		case *Type:
			shapes = append(shapes, ts.Shape(a))
		case *Lattice:
			shapes = append(shapes, ts.LatticeShape(a, renamedTypes))
		}
	}

	if len(shapes) == 0 {
		return name
	}

	return name + "[" + strings.Join(shapes, ",") + "]"
}

// Class returns the name of one of the framework's lattices, such as "Set". It is "" for a lattice that the application declares.
func (l *Lattice) Class() string {
	if l.isUserDefined() {
		return ""
	}
	if l.name == mergingMap {
		return "Map"
	}

	return l.name
}

// isUserDefined reports whether the application has declared the lattice.
func (l *Lattice) isUserDefined() bool { return l.From != nil && l.From.Path() != crdtPath }

// readUserLattice reads a lattice of the application. It is a marked struct, or it has the methods of crdt.Lattice and its
// package has a function DecodeT for it.
func (c *checker) readUserLattice(pos token.Pos, subject string, t *types.Pointer, n *types.Named) *Lattice {
	l := &Lattice{Go: t, Decoder: "Decode" + load.Upper(n.Obj().Name()), From: n.Obj().Pkg(), Struct: c.structs[n]}
	l.name = strings.ReplaceAll(types.TypeString(n, func(p *types.Package) string {
		if p == c.p.Types {
			return ""
		}
		return p.Path()
	}), " ", "")

	if l.Struct != nil {
		return l
	}

	l.formerName = c.directives.formerName(n.Obj().Pos())
	if missing := missingMethod(t); missing != "" {
		fix := fmt.Sprintf("it lacks func (%s) %s", c.typeString(t), missing)
		_, isStruct := n.Underlying().(*types.Struct)
		if isStruct && n.Obj().Pkg() == c.p.Types && n.TypeArgs().Len() == 0 && strings.HasPrefix(missing, "Join(") {
			fix += "; if all its fields are lattices, mark it //crdt:lattice"
		}

		c.report(pos, "%s (%s) is not a lattice: %s", subject, c.typeString(t), fix)
		return nil
	}

	if n.TypeArgs().Len() > 0 {
		c.report(pos, "%s (%s) is a lattice with type parameters, whose codec cannot be found by name: declare a type without", subject, c.typeString(t))
		return nil
	}

	if f, ok := n.Obj().Pkg().Scope().Lookup(l.Decoder).(*types.Func); !ok || !isDecoder(f.Signature(), t) {
		c.report(pos, "%s (%s) cannot be decoded: declare func %s(b []byte) (%s, error) beside it", subject, c.typeString(t), l.Decoder, c.typeString(t))
		return nil
	}

	return l
}

// missingMethod returns the name and signature of a required method that t lacks, or "". The required methods are those of
// crdt.Lattice, and Append.
func missingMethod(t *types.Pointer) string {
	bytes := types.NewSlice(types.Typ[types.Byte])
	errorType := types.Universe.Lookup("error").Type()
	basic := func(k types.BasicKind) types.Type { return types.Typ[k] }
	for _, m := range []struct {
		name            string
		params, results []types.Type
		text            string
	}{
		{"Join", []types.Type{t}, []types.Type{t}, "(delta L) (novelty L)"},
		{"LessOrEqual", []types.Type{t}, []types.Type{basic(types.Bool)}, "(o L) bool"},
		{"Equal", []types.Type{t}, []types.Type{basic(types.Bool)}, "(o L) bool"},
		{"Clone", nil, []types.Type{t}, "() L"},
		{"IsEmpty", nil, []types.Type{basic(types.Bool)}, "() bool"},
		{"Size", nil, []types.Type{basic(types.Int)}, "() int"},
		{"Hash", nil, []types.Type{basic(types.Uint64)}, "() uint64"},
		{"Digest", nil, []types.Type{bytes}, "() []byte"},
		{"Since", []types.Type{bytes}, []types.Type{t, errorType}, "(digest []byte) (L, error)"},
		{"Parts", nil, []types.Type{types.NewSlice(t)}, "() []L"},
		{"String", nil, []types.Type{basic(types.String)}, "() string"},
		{"Append", []types.Type{bytes}, []types.Type{bytes}, "(b []byte) []byte"},
	} {
		o, _, _ := types.LookupFieldOrMethod(t, false, nil, m.name)
		f, ok := o.(*types.Func)
		if !ok || !tupleMatches(f.Signature().Params(), m.params) || !tupleMatches(f.Signature().Results(), m.results) {
			return m.name + strings.ReplaceAll(m.text, "L", "*"+t.Elem().(*types.Named).Obj().Name())
		}
	}

	return ""
}

func tupleMatches(tuple *types.Tuple, want []types.Type) bool {
	if tuple.Len() != len(want) {
		return false
	}

	for i, t := range want {
		if !types.Identical(tuple.At(i).Type(), t) {
			return false
		}
	}

	return true
}

// isDecoder reports whether s is func([]byte) (t, error).
func isDecoder(s *types.Signature, t types.Type) bool {
	return s.TypeParams().Len() == 0 && tupleMatches(s.Params(), []types.Type{types.NewSlice(types.Typ[types.Byte])}) &&
		tupleMatches(s.Results(), []types.Type{t, types.Universe.Lookup("error").Type()})
}
