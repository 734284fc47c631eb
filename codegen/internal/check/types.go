package check

import (
	"fmt"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"golang.org/x/tools/go/types/typeutil"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file decides how each Go type is encoded, or why it cannot be. The checker calls Types.Of for every type that is sent or
// stored. Of classifies the type and, recursively, its parts, and keeps one *Type for each, so pointers can be compared. Check
// calls finish at the end, which marks the recursive and the mutable types (see Type.Mutable). The file also gives each type a
// unique name, from which package emit derives names such as appendSliceOfOrder.

// Types is the set of types that need codecs.
type Types struct {
	pkg        *types.Package
	known      typeutil.Map      // types.Type to *Type
	names      map[string]string // the generated names that are taken, each mapped to what it identifies
	All        []*Type
	formerName func(token.Pos) string // returns the old name of the declaration at a position
	// entries are the flow.Entry and flow.Pair types among the elements of views, which package flow encodes.
	entries map[string]*Type
}

// encodingError explains why a type cannot be encoded, and what to do. path lists the fields that lead to the offending part.
type encodingError struct {
	path string
	text string
}

func (e *encodingError) Error() string {
	if e.path == "" {
		return e.text
	}
	return e.path + ": " + e.text
}

// inField returns the error with step before its path.
func (e *encodingError) inField(step string) *encodingError {
	if e == nil {
		return nil
	}
	if e.path == "" {
		return &encodingError{step, e.text}
	}

	return &encodingError{step + "." + strings.TrimPrefix(e.path, "."), e.text}
}

func encodingErrorf(format string, args ...any) *encodingError {
	return &encodingError{text: fmt.Sprintf(format, args...)}
}

// Of returns the type, or why it cannot be encoded.
func (ts *Types) Of(t types.Type) (*Type, *encodingError) {
	t = types.Unalias(t)
	if typ, ok := ts.known.At(t).(*Type); ok {
		return typ, nil
	}

	typ := &Type{Go: t, Pos: token.NoPos}

	// Register the type before filling it in, so that a recursive type finds itself.
	ts.known.Set(t, typ)
	if encErr := ts.fill(typ); encErr != nil {
		ts.known.Delete(t)
		return nil, encErr
	}

	typ.Name = ts.uniqueTypeName(t)
	ts.All = append(ts.All, typ)
	return typ, nil
}

// fill determines how typ is encoded.
func (ts *Types) fill(typ *Type) *encodingError {
	if n, ok := typ.Go.(*types.Named); ok {
		typ.Pos = n.Obj().Pos()
		if n.Obj().Pkg() == nil { // error, comparable
			if n.Obj().Name() == "error" {
				typ.Class = Error
				return nil
			}
		} else if encErr, done := ts.fillNamed(typ, n); done {
			return encErr
		}

		return ts.fillDeclared(typ, n)
	}

	return ts.fillUnderlying(typ)
}

// fillNamed handles the named types that are special or rejected. Its second result is false if the underlying type decides.
func (ts *Types) fillNamed(typ *Type, n *types.Named) (*encodingError, bool) {
	pkg := n.Obj().Pkg()
	name := n.Obj().Name()
	typeName := ts.typeString(n)

	if pkg.Path() == "time" && name == "Time" {
		typ.Class = Time
		return nil, true
	}

	if isUnknown(n) {
		return encodingErrorf("a grains.Unknown keeps the unknown fields of the struct that contains it: embed it in a struct"), true
	}
	if pkg != ts.pkg && !n.Obj().Exported() {
		return encodingErrorf("type %s of another package is not exported, so generated code cannot name it: export it, or use a type of your own",
			typeName), true
	}
	if isProto(types.NewPointer(n)) {
		return encodingErrorf("%s is a protobuf message, which must not be copied: use *%s", typeName, typeName), true
	}

	return nil, false
}

func (ts *Types) fillUnderlying(typ *Type) *encodingError {
	typeName := ts.typeString(typ.Go)
	switch u := typ.Go.Underlying().(type) {
	case *types.Basic:
		return fillBasic(typ, u, typeName)
	case *types.Slice:
		if types.Identical(types.Unalias(u.Elem()), types.Typ[types.Byte]) {
			typ.Class = Bytes
			typ.Mutable = true
			return nil
		}

		typ.Class = Slice
		typ.Mutable = true
		return ts.fillElem(typ, u.Elem())
	case *types.Array:
		typ.Len = u.Len()
		if types.Identical(types.Unalias(u.Elem()), types.Typ[types.Byte]) {
			typ.Class = ByteArray
			return nil
		}

		typ.Class = Array
		encErr := ts.fillElem(typ, u.Elem())
		if encErr == nil {
			typ.Mutable = typ.Elem.Mutable
		}

		return encErr
	case *types.Map:
		typ.Class = Map
		typ.Mutable = true
		if reason, fix := elementTypeProblem(u.Key(), nil); reason != "" {
			return encodingErrorf("the key of %s %s: %s", typeName, reason, fix)
		}

		var encErr *encodingError
		typ.Key, encErr = ts.Of(u.Key())
		if encErr != nil {
			return encErr.inField("[key]")
		}
		if marshaled := typ.Key.marshaledPart(); marshaled != nil {
			return encodingErrorf("the key of %s contains a %s, %s", typeName, ts.typeString(marshaled.Go), notComparedByEncoding)
		}

		return ts.fillElem(typ, u.Elem())
	case *types.Pointer:
		typ.Mutable = true
		if isProto(typ.Go) {
			typ.Class = Proto
			return nil
		}

		typ.Class = Pointer
		return ts.fillElem(typ, u.Elem())
	case *types.Struct:
		return ts.fillStruct(typ, u, typeName)
	case *types.Chan:
		return encodingErrorf("a channel (%s) cannot be sent: return an iterator, iter.Seq2[T, error], or share a variable", typeName)
	case *types.Signature:
		if isIterSeq(typ.Go) {
			return encodingErrorf("an iterator (%s) is what a method returns, alone: return it from a method, or send a slice", typeName)
		}
		return encodingErrorf("a function (%s) cannot be sent: send what it decides on as data, or call back a grain", typeName)
	case *types.Interface:
		if _, ok := load.KeyOf(typ.Go); ok {
			return ts.fillReference(typ)
		}
		return encodingErrorf("an interface (%s) has no encoding, since what is in it is not known: "+
			"use a struct with a field for each case, or a protobuf message",
			typeName)
	}

	return encodingErrorf("%s cannot be encoded", typeName)
}

// getterName returns the name of the generated function GetX for a grain interface, given its name as typeString formats it.
func getterName(typeName string) string {
	if i := strings.LastIndexByte(typeName, '.'); i >= 0 {
		return typeName[:i+1] + "Get" + load.Upper(typeName[i+1:])
	}
	return "Get" + load.Upper(typeName)
}

func fillBasic(typ *Type, u *types.Basic, typeName string) *encodingError {
	switch {
	case u.Info()&types.IsBoolean != 0:
		typ.Class = Bool
	case u.Kind() == types.Uintptr || u.Kind() == types.UnsafePointer:
		return encodingErrorf("%s is an address, which means nothing elsewhere: send the value", typeName)
	case u.Info()&types.IsUnsigned != 0:
		typ.Class = Uint
	case u.Info()&types.IsInteger != 0:
		typ.Class = Int
	case u.Kind() == types.Float32:
		typ.Class = Float32
	case u.Kind() == types.Float64:
		typ.Class = Float64
	case u.Kind() == types.String:
		typ.Class = String
	case u.Info()&types.IsComplex != 0:
		return encodingErrorf("complex numbers (%s) have no encoding: use a struct of two floats", typeName)
	default:
		return encodingErrorf("%s cannot be encoded", typeName)
	}

	return nil
}

func (ts *Types) fillElem(typ *Type, t types.Type) *encodingError {
	var encErr *encodingError
	typ.Elem, encErr = ts.Of(t)
	return encErr
}

func (ts *Types) fillStruct(typ *Type, u *types.Struct, typeName string) *encodingError {
	typ.Class = Struct
	if _, ok := typ.Go.(*types.Named); !ok && u.NumFields() > 0 {
		return encodingErrorf("a struct without a name has no place for its numbers in the lock file: declare a type for it")
	}
	if name, ok := mustNotCopy(typ.Go); ok {
		return encodingErrorf("%s holds a %s, which must not be copied: leave it out of what is sent or stored", typeName, name)
	}

	if n, ok := typ.Go.(*types.Named); ok {
		typ.Was = ts.formerName(n.Obj().Pos())
	}

	for n := range u.NumFields() {
		f := u.Field(n)
		if f.Name() == "_" {
			continue
		}

		if isUnknown(f.Type()) && (f.Exported() || f.Pkg() == ts.pkg) {
			if typ.Unknown != "" {
				return encodingErrorf("%s has two fields of type grains.Unknown, %s and %s: keep only one", typeName, typ.Unknown, f.Name())
			}
			typ.Unknown = f.Name()
			continue
		}

		if !f.Exported() {
			return encodingErrorf("field %s of %s is not exported, so it would be lost: export it, "+
				"or keep it out of what is sent or stored (a type with an encoding of its own needs MarshalText and UnmarshalText, "+
				"or MarshalBinary and UnmarshalBinary)", f.Name(), typeName)
		}

		t, encErr := ts.Of(f.Type())
		if encErr != nil {
			return encErr.inField(f.Name())
		}

		typ.Fields = append(typ.Fields, &Field{Name: f.Name(), Was: ts.formerName(f.Pos()), Pos: f.Pos(), Type: t, JSON: jsonTag(u.Tag(n))})
	}

	return nil
}

// isUnknown reports whether t is grains.Unknown.
func isUnknown(t types.Type) bool {
	_, ok := load.Is(t, wirePath, "Unknown")
	return ok
}

// mustNotCopy reports whether t is a lock or an atomic of the standard library, and returns its name if so.
func mustNotCopy(t types.Type) (string, bool) {
	n, ok := t.(*types.Named)
	if !ok || n.Obj().Pkg() == nil {
		return "", false
	}
	if p := n.Obj().Pkg().Path(); p == "sync" || p == "sync/atomic" {
		return n.Obj().Pkg().Name() + "." + n.Obj().Name(), true
	}

	return "", false
}

// isProto reports whether t is a pointer to a generated protobuf message.
func isProto(t types.Type) bool {
	p, ok := t.(*types.Pointer)
	if !ok {
		return false
	}

	n, ok := types.Unalias(p.Elem()).(*types.Named)
	if !ok {
		return false
	}

	o, _, _ := types.LookupFieldOrMethod(t, false, n.Obj().Pkg(), "ProtoReflect")
	f, ok := o.(*types.Func)
	if !ok || f.Signature().Results().Len() != 1 {
		return false
	}

	_, ok = load.Is(f.Signature().Results().At(0).Type(), "google.golang.org/protobuf/reflect/protoreflect", "Message")
	return ok
}

// Element returns the type of an element of a set or a view. It is like Of, except that package flow encodes a flow.Pair or a
// flow.Entry.
func (ts *Types) Element(t types.Type) (*Type, *encodingError) {
	t = types.Unalias(t)
	args, isEntry := load.Is(t, flowPath, "Entry")
	class := Entry
	if !isEntry {
		args, isEntry = load.Is(t, flowPath, "Pair")
		if !isEntry {
			return ts.Of(t)
		}
		class = Pair
	}

	id := types.TypeString(t, nil)
	if typ := ts.entries[id]; typ != nil {
		return typ, nil
	}

	key, encErr := ts.Element(args[0])
	if encErr != nil {
		return nil, encErr
	}

	elem, encErr := ts.Element(args[1])
	if encErr != nil {
		return nil, encErr
	}

	typ := &Type{Go: t, Class: class, Key: key, Elem: elem, Name: "Element" + ts.uniqueTypeName(t)}
	ts.entries[id] = typ
	return typ, nil
}

// elementTypeProblem returns the reason why t cannot be (part of) an element of a set or a key of a map, and the fix. Both are ""
// if it can.
func elementTypeProblem(t types.Type, seen []types.Type) (reason, fix string) {
	t = types.Unalias(t)
	if slices.ContainsFunc(seen, func(s types.Type) bool { return types.Identical(s, t) }) {
		return "", ""
	}

	seen = append(seen, t)
	if _, ok := load.Is(t, "time", "Time"); ok {
		return "contains a time.Time, whose == compares location and clock reading", "keep t.Unix(), or t.UnixMicro(), which hold for the zero time too"
	}

	switch u := t.Underlying().(type) {
	case *types.Basic:
		switch {
		case u.Info()&types.IsFloat != 0:
			return "contains a " + u.Name() + ", and a NaN never equals itself", "use an integer (cents, micrometres)"
		case u.Info()&types.IsComplex != 0:
			return "contains a " + u.Name() + ", and a NaN never equals itself", "use integers"
		}
	case *types.Pointer:
		return "contains a pointer, which compares by address", "use the value that it points to"
	case *types.Interface:
		if key, ok := load.KeyOf(t); ok {
			return "contains a reference to a grain, which is bound to its recipient", "use its key (" + types.TypeString(key, (*types.Package).Name) + ")"
		}
		return "contains an interface, whose values are of no known type", "use a struct or a string"
	case *types.Chan:
		return "contains a channel", "use a value"
	case *types.Array:
		return elementTypeProblem(u.Elem(), seen)
	case *types.Struct:
		for f := range u.Fields() {
			reason, fix := elementTypeProblem(f.Type(), seen)
			if reason != "" && !f.Exported() && marshalerOf(t) != 0 {
				return "contains a " + types.TypeString(t, (*types.Package).Name) + ", which encodes itself", "use a string with its text"
			}
			if reason != "" {
				return reason + " (" + f.Name() + ")", fix
			}
		}
	case *types.Slice, *types.Map, *types.Signature:
		return "contains a " + u.String() + ", which cannot be compared", "use a string, an array or a struct of such"
	}

	return "", ""
}

// finish marks the recursive types, and the types that are mutable through their parts.
func (ts *Types) finish() {
	for _, t := range ts.All {
		t.Recursive = isReachable(t, t, map[*Type]bool{})
	}

	// A struct or an array is mutable if a part is. Types may contain each other, so this repeats until nothing changes.
	for changed := true; changed; {
		changed = false
		for _, t := range ts.All {
			if t.Mutable {
				continue
			}

			mutable := t.Class == Array && t.Elem.Mutable
			for _, f := range t.Fields {
				mutable = mutable || f.Type.Mutable
			}

			if mutable {
				t.Mutable = true
				changed = true
			}
		}
	}

	for _, t := range ts.entries {
		t.Mutable = t.Key.Mutable || t.Elem.Mutable
	}
}

// isReachable reports whether to is a part of from, at any depth.
func isReachable(from, to *Type, seen map[*Type]bool) bool {
	for _, next := range parts(from) {
		if next == to {
			return true
		}

		if !seen[next] {
			seen[next] = true
			if isReachable(next, to, seen) {
				return true
			}
		}
	}

	return false
}

// parts returns the types that t is directly made of.
func parts(t *Type) []*Type {
	var all []*Type
	if t.Key != nil {
		all = append(all, t.Key)
	}
	if t.Elem != nil {
		all = append(all, t.Elem)
	}

	for _, f := range t.Fields {
		all = append(all, f.Type)
	}

	return all
}

// typeString formats a type as it would be written in the checked package.
func (ts *Types) typeString(t types.Type) string {
	if i, ok := t.(*types.Interface); ok && i.Empty() {
		return "any"
	}

	return types.TypeString(t, func(p *types.Package) string {
		if p == ts.pkg {
			return ""
		}
		return p.Name()
	})
}

// uniqueTypeName returns a name for t that no other type in the package has.
func (ts *Types) uniqueTypeName(t types.Type) string {
	return ts.reserveName(ts.mangle(t), types.TypeString(t, nil))
}

// reserveName reserves a name for the thing that id identifies: base, or base with a number if base is taken by something else.
func (ts *Types) reserveName(base, id string) string {
	name := base
	for i := 2; ts.names[name] != "" && ts.names[name] != id; i++ {
		name = fmt.Sprintf("%s_%d", base, i)
	}

	ts.names[name] = id
	return name
}

// MethodName returns a name for the method m of i, which package emit appends to "args" and "method". The results clash with no
// other method, with no type, and with no stub (generated reference type) of the interfaces in all. The stub of Empty is emptyRef,
// for example.
func (ts *Types) MethodName(all []*Interface, i *Interface, m *Method) string {
	for _, other := range all {
		ts.reserveName(load.Upper(other.Name)+"Ref", "stub "+other.Name)
	}

	id, base := "method "+i.Name+"."+m.Name, load.Upper(i.Name)+load.Upper(m.Name)
	isFree := func(name string) bool { return ts.names[name] == "" || ts.names[name] == id }
	name := base
	for n := 2; !isFree("Args"+name) || !isFree("Method"+name); n++ {
		name = fmt.Sprintf("%s_%d", base, n)
	}

	ts.names["Args"+name], ts.names["Method"+name] = id, id
	return name
}

// mangle turns a type into an identifier, such as MapOfStringToOrder. The result may not be unique.
func (ts *Types) mangle(t types.Type) string {
	switch t := types.Unalias(t).(type) {
	case *types.Basic:
		if t.Kind() == types.Byte {
			return "Byte"
		}
		return load.Upper(t.Name())
	case *types.Named:
		name := load.Upper(t.Obj().Name())
		if p := t.Obj().Pkg(); p != nil && p != ts.pkg {
			name = load.Upper(p.Name()) + name
		}

		var args []string
		for a := range t.TypeArgs().Types() {
			args = append(args, ts.mangle(a))
		}

		if len(args) > 0 {
			name += "Of" + strings.Join(args, "And")
		}

		return name
	case *types.Slice:
		if types.Identical(types.Unalias(t.Elem()), types.Typ[types.Byte]) {
			return "Bytes"
		}
		return "SliceOf" + ts.mangle(t.Elem())
	case *types.Array:
		return fmt.Sprintf("Array%dOf%s", t.Len(), ts.mangle(t.Elem()))
	case *types.Pointer:
		return "PointerTo" + ts.mangle(t.Elem())
	case *types.Map:
		return "MapOf" + ts.mangle(t.Key()) + "To" + ts.mangle(t.Elem())
	case *types.Struct:
		return "Empty"
	}

	return "Other"
}
