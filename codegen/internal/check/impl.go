package check

import (
	"fmt"
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the implementations of grains: structs that embed grains.Implements[X]. Check calls readImpl for each type of
// the package, after it has read the interfaces. readImpl checks that the struct has the methods of X, reads its state fields,
// and calls the methods that read the other features, such as placement and subscriptions. Check calls readConstructors later.
// The parameters of all constructors become the parameters of the generated function Grains.

// readImpl adds t to the model if it implements a grain interface.
func (c *checker) readImpl(t *types.TypeName) {
	iface, ok := load.Implemented(t.Type())
	c.checkImplementsEmbedding(t)
	if !ok {
		return
	}

	if ptr, isPointer := types.Unalias(iface).(*types.Pointer); isPointer {
		if _, isGrainInterface := load.KeyOf(ptr.Elem()); isGrainInterface {
			c.report(t.Pos(), "%s embeds grains.Implements[%s], of a pointer: write grains.Implements[%s]",
				t.Name(), c.typeString(iface), c.typeString(ptr.Elem()))
			return
		}
	}

	named := t.Type().(*types.Named)
	if named.TypeParams().Len() > 0 {
		c.report(t.Pos(), "%s implements a grain and is generic: declare a struct for each instance", t.Name())
		return
	}

	key, ok := load.KeyOf(iface)
	if !ok {
		c.report(t.Pos(), "%s embeds grains.Implements[%s], which is not a grain interface: embed grains.Keyed[K] in %s",
			t.Name(), c.typeString(iface), c.typeString(iface))
		return
	}

	namedIface, ok := types.Unalias(iface).(*types.Named)
	if !ok || namedIface.TypeArgs().Len() > 0 {
		c.report(t.Pos(), "%s implements %s: declare that interface under a name of its own, without type parameters", t.Name(), c.typeString(iface))
		return
	}

	m := &Impl{
		Name: t.Name(), Pos: t.Pos(), Type: t.Type(), Iface: iface, Key: key, Constructor: load.Constructor(t),
		Kind: load.Prefix(namedIface.Obj().Pkg()) + "." + namedIface.Obj().Name(), IdleAfter: c.readIdle(t.Pos()), Workers: c.readWorkers(t.Pos()),
	}

	for _, i := range c.m.Interfaces {
		if i.Type == namedIface {
			m.Local, m.Kind = i, i.Kind // for another package's interface, the generated methods carry the kind
		}
	}

	m.ClusterKind = m.Kind
	if m.Local == nil {
		m.ClusterKind = c.readKind(namedIface.Obj())
	}
	if m.Local == nil && !namedIface.Obj().Exported() {
		c.report(t.Pos(), "%s implements %s of another package, which is not exported: export it there", t.Name(), c.typeString(iface))
	}

	for _, other := range c.m.Impls {
		if types.Identical(other.Iface, iface) {
			c.report(t.Pos(), "%s is implemented twice, by %s and by %s: a silo could not choose; remove one or move it to another package",
				c.typeString(iface), other.Name, t.Name())
			return
		}
	}

	c.checkMethodSet(t, namedIface)
	checkEmbedsUnimplemented(c, t, namedIface)
	c.checkKeyNameClash(t, named, namedIface)
	c.checkLifecycle(t, namedIface)
	c.checkHandOver(t, namedIface)
	c.readStates(m, named.Underlying().(*types.Struct))
	c.readIndexes(t, m)
	c.readPlacement(t, m)
	c.readGroup(t, m)
	c.checkStateless(t, m, namedIface)
	c.readSubscribedMethods(m, named)
	c.findPipelinedMethods(m, namedIface)
	c.analyzeReplies(m, namedIface)
	c.m.Impls = append(c.m.Impls, m)
}

// checkMethodSet reports each method of the interface that the implementation does not have.
func (c *checker) checkMethodSet(t *types.TypeName, iface *types.Named) {
	ptr := types.NewPointer(t.Type())
	for _, f := range c.interfaceMethods(iface) {
		o, _, _ := types.LookupFieldOrMethod(ptr, false, f.Pkg(), f.Name())
		have, ok := o.(*types.Func)
		want := fmt.Sprintf("func (*%s) %s%s", t.Name(), f.Name(), strings.TrimPrefix(c.typeString(f.Signature()), "func"))
		switch {
		case !ok:
			c.report(t.Pos(), "%s lacks method %s of %s: add %s", t.Name(), f.Name(), c.typeString(iface), want)
		case !types.Identical(have.Signature(), f.Signature()):
			pos := have.Pos()
			if have.Pkg() != c.p.Types {
				pos = t.Pos()
			}
			c.report(pos, "method %s of %s does not fit %s: it should be %s", f.Name(), t.Name(), c.typeString(iface), want)
		}
	}
}

// checkKeyNameClash reports a method or a field called Key, because grainc generates a method Key for each implementation.
func (c *checker) checkKeyNameClash(t *types.TypeName, named *types.Named, iface *types.Named) {
	if o, _, _ := types.LookupFieldOrMethod(iface, false, c.p.Types, "Key"); o != nil {
		return // the clash is reported at the interface
	}

	const reason = "has the name of the method Key, which grainc writes for it and which returns the key of the grain"
	for m := range named.Methods() {
		if m.Name() == "Key" && !c.isGenerated(m.Pos()) {
			c.report(m.Pos(), "method Key of %s %s: remove it, or rename it", t.Name(), reason)
		}
	}

	for f := range named.Underlying().(*types.Struct).Fields() {
		if f.Name() == "Key" {
			c.report(f.Pos(), "field Key of %s %s: rename it", t.Name(), reason)
		}
	}
}

func (c *checker) isGenerated(pos token.Pos) bool {
	return load.IsGenerated(c.program.Fset.Position(pos).Filename)
}

// readStates reads the fields of the struct s that are a txn.State, a grains.State or a grains.Journal.
func (c *checker) readStates(m *Impl, s *types.Struct) {
	for f := range s.Fields() {
		stateType, valueType, event := stateOf(f.Type())
		if valueType == nil {
			if nestedType := nestedStateType(f.Type(), map[types.Type]bool{}); nestedType != "" {
				c.report(f.Pos(), "field %s of %s holds a %s inside of another type, where no silo would find it: make the %s a field of %s itself",
					f.Name(), m.Name, nestedType, nestedType, m.Name)
			}
			continue
		}

		if f.Embedded() || f.Name() == "_" {
			c.report(f.Pos(), "the %s of %s has no name of its own: give the field a name", stateType, m.Name)
			continue
		}

		s := &State{Durable: stateType != transactionalState, Name: f.Name(), Was: c.directives.formerName(f.Pos()), Pos: f.Pos()}
		s.Type = c.typeOf(f.Pos(), "the state "+f.Name()+" of "+m.Name, valueType)
		if event != nil {
			s.Folded, s.Event = valueType, c.typeOf(f.Pos(), "the event of "+f.Name()+" of "+m.Name, event)
		} else {
			s.Expire = c.readExpire(f.Pos())
		}

		m.States = append(m.States, s)
	}
}

const (
	transactionalState = "txn.State"
	durableState       = "grains.State"
	journal            = "grains.Journal"
)

// stateOf returns which of the three state types above t is, by its name, and the type of its value. value is nil if t is not a
// state. event is set only for a journal.
func stateOf(t types.Type) (stateType string, value, event types.Type) {
	if args, ok := load.Is(t, txnPath, "State"); ok {
		return transactionalState, args[0], nil
	}
	if args, ok := load.Is(t, grainsPath, "State"); ok {
		return durableState, args[0], nil
	}
	if args, ok := load.Is(t, grainsPath, "Journal"); ok {
		return journal, args[0], args[1]
	}

	return "", nil, nil
}

// nestedStateType returns the type name, as in stateOf, of a state that is nested anywhere inside t, or "" if there is none.
func nestedStateType(t types.Type, seen map[types.Type]bool) string {
	t = types.Unalias(t)
	if stateType, value, _ := stateOf(t); value != nil {
		return stateType
	}
	if seen[t] {
		return ""
	}

	seen[t] = true
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		return nestedStateType(u.Elem(), seen)
	case *types.Slice:
		return nestedStateType(u.Elem(), seen)
	case *types.Array:
		return nestedStateType(u.Elem(), seen)
	case *types.Map:
		return nestedStateType(u.Elem(), seen)
	case *types.Struct:
		if n, ok := t.(*types.Named); ok && n.Obj().Pkg() != nil {
			if _, isImplements := load.Is(t, grainsPath, "Implements"); isImplements {
				return ""
			}
		}

		for f := range u.Fields() {
			if stateType := nestedStateType(f.Type(), seen); stateType != "" {
				return stateType
			}
		}
	}

	return ""
}

// readConstructors reads the functions that create implementations.
func (c *checker) readConstructors() {
	var all []*types.Func
	for _, m := range c.m.Impls {
		f := m.Constructor
		want := types.NewPointer(c.p.Types.Scope().Lookup(m.Name).Type())
		if f == nil {
			c.warnOfExportedConstructor(m, want)
			continue
		}

		sig := f.Signature()
		if sig.Results().Len() != 1 || !types.Identical(sig.Results().At(0).Type(), want) {
			c.report(f.Pos(), "%s is taken for the constructor of %s and must return *%s alone: what can fail belongs into OnActivate(ctx) error",
				f.Name(), m.Name, m.Name)
			continue
		}

		if sig.Variadic() || sig.TypeParams().Len() > 0 {
			c.report(f.Pos(), "constructor %s is variadic or generic: its parameters become those of Grains, so give each a name and a type", f.Name())
			continue
		}

		for v := range sig.Params().Variables() {
			if v.Name() == "" || v.Name() == "_" {
				c.report(v.Pos(), "a parameter of constructor %s has no name: it becomes a parameter of Grains, so give it one", f.Name())
			}
		}

		all = append(all, f)
	}

	c.m.Deps = load.Dependencies(all, c.p.StepDependencies())
	params := load.Dependencies(all, nil)
	for n, d := range params {
		for _, other := range params[:n] {
			if other.Name == d.Name && d.Name != "" && d.Name != "_" {
				c.report(all[0].Pos(), "constructors take %s both as %s and as %s: they become one parameter of Grains, so rename one",
					d.Name, c.typeString(other.Type), c.typeString(d.Type))
			}
		}
	}
}

// warnOfExportedConstructor warns of a function that looks like a constructor but is never called.
func (c *checker) warnOfExportedConstructor(m *Impl, implType types.Type) {
	name := load.Upper(m.Name)
	f, ok := c.p.Types.Scope().Lookup("New" + name).(*types.Func)
	if ok && f.Signature().Results().Len() > 0 && types.Identical(f.Signature().Results().At(0).Type(), implType) {
		c.warn(f.Pos(), "%s is not called for grains: they are made by new(%s), since there is no new%s; call it new%s, or write that",
			f.Name(), m.Name, name, name)
	}
}
