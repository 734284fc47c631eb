package emit

import (
	"fmt"
	"go/types"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file prints the code that lets references to grains be arguments, results and states. Each interface X gets the function
// ParseX and a wire.RefType. The latter encodes a reference as the grain's key, plus the grain's kind if that differs from the
// kind of X. A received reference must make its calls through the receiver's wire.Engine. So each type that contains references
// gets a function bindT, which walks a value and binds them to that engine. needBind queues such a function, and File calls
// writeBinders to print them.

// writeRefType writes the wire.RefType of i and ParseX. For an exported interface it adds XRefType, for other packages.
func (e *emitter) writeRefType(i *check.Interface) {
	ref := e.declare("ref" + load.Upper(i.Name))
	parse := e.declare("Parse" + load.Upper(i.Name))
	e.p("var %s = %s.RefType[%s]{", ref, e.wire(), i.Name)
	e.p("Kind: %q,", i.Kind)
	e.p("Make: func(r %s.Ref) %s { return %s },", e.wire(), i.Name, stubOf(e, i.Type, "r"))

	if check := e.keyCheck(i.Key); check != "" {
		e.p("Check: func(key string) error {\n_, err := %s\nreturn err\n},", check)
	}
	if others := e.localStubs(i.Type); others != "" {
		e.p("Others: []%s.Stub{\n%s},", e.wire(), others)
	}

	e.p("}\n")
	e.p("// %s is the opposite of what a reference prints as: %q and the text of the key.", parse, i.Kind+"/")
	e.p("// It makes no call. The error is a *wire.RefError, which says what is wrong with the text.")
	e.p("func %s(c %s.Caller, text string) (%s, error) { return %s.Parse(c, text) }\n", parse, e.grains(), i.Name, ref)

	if load.Upper(i.Name) != i.Name {
		return
	}

	typ := e.declare(i.Name + "RefType")
	e.p("// %s is for the generated code of packages that pass references to %s on.", typ, i.Name)
	e.p("func %s() *%s.RefType[%s] { return &%s }\n", typ, e.wire(), i.Name, ref)
}

// localStubs returns the elements of a []wire.Stub, for the package's interfaces that embed the given interface. A stub is the
// generated struct that implements a grain interface by making calls.
func (e *emitter) localStubs(declared types.Type) (elements string) {
	for _, i := range e.m.Interfaces {
		if check.Embeds(i.Type, declared) {
			elements += fmt.Sprintf("{Kind: %q, Make: %s},\n", i.Kind, e.stubFactory(i.Type))
		}
	}

	return elements
}

// stubFactory returns a function literal that creates references for a grain interface.
func (e *emitter) stubFactory(iface types.Type) string {
	name := types.Unalias(iface).(*types.Named).Obj()
	stub := stubOf(e, iface, "r")
	if name.Pkg() != e.m.Package.Types {
		stub = e.foreignRefType(name) + ".Make(r)"
	}

	return fmt.Sprintf("func(r %s.Ref) %[1]s.Referrer { return %s }", e.wire(), stub)
}

// foreignRefType returns the expression for the wire.RefType that another package has for its interface.
func (e *emitter) foreignRefType(name *types.TypeName) string {
	return fmt.Sprintf("%s.%sRefType()", e.use(name.Pkg().Path(), name.Pkg().Name()), name.Name())
}

// embeddingCall returns the call that lets the grains of an implementation be called through embedded interfaces, or "" if there are none.
func (e *emitter) embeddingCall(impl *check.Impl) string {
	embedded := check.EmbeddedIn(impl.Iface)
	if len(embedded) == 0 {
		return ""
	}

	arguments := []string{e.stubFactory(impl.Iface)}
	for _, i := range e.m.Interfaces {
		if check.Embeds(impl.Iface, i.Type) {
			arguments = append(arguments, fmt.Sprintf("[]%s.Handler{%s}", e.wire(), e.handlerList(i)))
		}
	}
	for _, name := range embedded {
		if e.m.CanImportGenerated(name) {
			arguments = append(arguments, fmt.Sprintf("%s.%sMethods()", e.use(name.Pkg().Path(), name.Pkg().Name()), name.Name()))
		}
	}

	return ".Embedding(\n" + strings.Join(arguments, ",\n") + ",\n)"
}

// keyCheck returns an expression that parses the text of a key. It returns "" for a string key, for which every text is
// valid.
func (e *emitter) keyCheck(k types.Type) string {
	switch u := k.Underlying().(type) {
	case *types.Basic:
		if u.Kind() == types.String {
			return ""
		}
		return e.wire() + ".ParseInt64Key(key)"
	case *types.Array:
		return e.wire() + ".ParseBytesKey(key)"
	}

	return e.keyCodec(k) + ".Parse(key)"
}

// refTypeVar returns the name of the variable that holds the wire.RefType of t.
func (e *emitter) refTypeVar(t *check.Type) string {
	n := types.Unalias(t.Go).(*types.Named)
	if n.Obj().Pkg() == e.m.Package.Types {
		return "ref" + load.Upper(n.Obj().Name())
	}
	if name := e.foreignRefVars[n]; name != "" {
		return name
	}

	name := "ref" + t.Name
	for i := 2; e.declared[name]; i++ {
		name = fmt.Sprintf("ref%s%d", t.Name, i)
	}

	e.foreignRefVars[n] = e.declare(name)
	return name
}

// writeForeignRefTypes writes the variables that refTypeVar has named for the interfaces of other packages.
func (e *emitter) writeForeignRefTypes() {
	byName := map[string]*types.Named{}
	for n, name := range e.foreignRefVars {
		byName[name] = n
	}
	names := slices.Sorted(maps.Keys(byName))

	for _, name := range names {
		declared := byName[name]
		refType := e.foreignRefType(declared.Obj())

		others := e.localStubs(declared)
		for _, otherName := range names {
			other := byName[otherName]
			if other.Obj().Pkg() != declared.Obj().Pkg() && check.Embeds(other, declared) {
				others += fmt.Sprintf("{Kind: %s.Kind, Make: %s},\n", e.foreignRefType(other.Obj()), e.stubFactory(other))
			}
		}
		if others == "" {
			e.p("var %s = %s\n", name, refType)
			continue
		}

		// This package knows more kinds than the package that declares the interface.
		e.p("var %s = &%s.RefType[%s]{", name, e.wire(), e.typ(declared))
		e.p("Kind: %s.Kind,\nMake: %[1]s.Make,\nCheck: %[1]s.Check,", refType)
		e.p("Others: append([]%s.Stub{\n%s}, %s.Others...),\n}\n", e.wire(), others, refType)
	}
}

// needBind returns the name of bindT, and queues that function. It returns "" if t contains no references.
func (e *emitter) needBind(t *check.Type) string {
	if !t.HoldsRef() {
		return ""
	}

	if !e.binds[t] {
		e.binds[t] = true
		e.bindQueue = append(e.bindQueue, t)
		e.declare("bind" + t.Name)
	}

	return "bind" + t.Name
}

// bindingCodec returns codec, the codec of a state of type t. If t holds references, the codec is wrapped so that they make their
// calls on behalf of the grain, which is called "at" in the generated code.
func (e *emitter) bindingCodec(t *check.Type, codec string) string {
	if !t.HoldsRef() {
		return codec
	}

	return fmt.Sprintf("%s.Binding(at, %s, %s)", e.wire(), codec, e.needBind(t))
}

// writeBinders writes the functions that needBind has queued.
func (e *emitter) writeBinders() {
	for len(e.bindQueue) > 0 {
		t := e.bindQueue[0]
		e.bindQueue = e.bindQueue[1:]
		e.writeBinder(t, e.typ(t.Go), false)
	}
}

// writeBinder writes bindT. isArgs is true if t is the struct of a method's arguments.
func (e *emitter) writeBinder(t *check.Type, typ string, isArgs bool) {
	e.p("func bind%s(e %s.Engine, v %s) %s {", t.Name, e.wire(), typ, typ)
	switch t.Class {
	case check.Ref:
		e.p("return %s.Bind(e, v)\n}\n", e.refTypeVar(t))
		return
	case check.Struct:
		for _, f := range t.Fields {
			if bind := e.needBind(f.Type); bind != "" {
				name := "v." + goName(t, f, isArgs)
				e.p("%s = %s(e, %s)", name, bind, name)
			}
		}
	case check.Pointer:
		e.p("if v != nil {\n*v = %s(e, *v)\n}", e.needBind(t.Elem))
	case check.Slice, check.Array, check.Map:
		if t.Class == check.Array && t.Len == 0 {
			break
		}
		e.p("for i := range v {\nv[i] = %s(e, v[i])\n}", e.needBind(t.Elem))
	}

	e.p("return v\n}\n")
}
