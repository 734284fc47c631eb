package check

import (
	"fmt"
	"go/token"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the implementations of grains: structs that embed grains.Implements[X]. Check calls impl for each type of
// the package, after it has read the interfaces. impl checks that the struct has the methods of X, reads its state fields,
// and calls the readers of the other features, such as placement and subscriptions. Check calls constructors later. The
// parameters of all constructors become the parameters of the generated function Grains.

// impl adds t to the model if it implements a grain interface.
func (c *checker) impl(t *types.TypeName) {
	iface, ok := load.Implemented(t.Type())
	c.misplacedImplements(t)
	if !ok {
		return
	}

	if ptr, pointer := types.Unalias(iface).(*types.Pointer); pointer {
		if _, grain := load.KeyOf(ptr.Elem()); grain {
			c.report(t.Pos(), "%s embeds grains.Implements[%s], of a pointer: write grains.Implements[%s]", t.Name(), c.show(iface), c.show(ptr.Elem()))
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
		c.report(t.Pos(), "%s embeds grains.Implements[%s], which is no grain interface: embed grains.Keyed[K] in %s", t.Name(), c.show(iface), c.show(iface))
		return
	}

	of, ok := types.Unalias(iface).(*types.Named)
	if !ok || of.TypeArgs().Len() > 0 {
		c.report(t.Pos(), "%s implements %s: declare that interface under a name of its own, without type parameters", t.Name(), c.show(iface))
		return
	}

	m := &Impl{
		Name: t.Name(), Pos: t.Pos(), Type: t.Type(), Iface: iface, Key: key, Constructor: load.Constructor(t),
		Kind: load.Prefix(of.Obj().Pkg()) + "." + of.Obj().Name(), IdleAfter: c.idle(t.Pos()), Workers: c.workers(t.Pos()),
	}

	for _, i := range c.m.Interfaces {
		if i.Type == of {
			m.Local, m.Kind = i, i.Kind // for another package's interface, the generated methods carry the kind
		}
	}

	m.ClusterKind = m.Kind
	if m.Local == nil {
		m.ClusterKind = c.kind(of.Obj())
	}
	if m.Local == nil && !of.Obj().Exported() {
		c.report(t.Pos(), "%s implements %s of another package, which is not exported: export it there", t.Name(), c.show(iface))
	}

	for _, other := range c.m.Impls {
		if types.Identical(other.Iface, iface) {
			c.report(t.Pos(), "%s is implemented twice, by %s and by %s: a silo could not choose; remove one or move it to another package",
				c.show(iface), other.Name, t.Name())
			return
		}
	}

	c.lacking(t, of)
	lackingUnimplemented(c, t, of)
	c.ownKey(t, named, of)
	c.lifecycle(t, of)
	c.handsOver(t, of)
	c.states(m, named.Underlying().(*types.Struct))
	c.indexes(t, m)
	c.place(t, m)
	c.group(t, m)
	c.stateless(t, m, of)
	c.receivers(m, named)
	c.pipelined(m, of)
	c.replies(m, of)
	c.m.Impls = append(c.m.Impls, m)
}

// lacking reports each method of the interface that the implementation does not have.
func (c *checker) lacking(t *types.TypeName, of *types.Named) {
	ptr := types.NewPointer(t.Type())
	for _, f := range c.methods(of) {
		o, _, _ := types.LookupFieldOrMethod(ptr, false, f.Pkg(), f.Name())
		have, ok := o.(*types.Func)
		want := fmt.Sprintf("func (*%s) %s%s", t.Name(), f.Name(), strings.TrimPrefix(c.show(f.Signature()), "func"))
		switch {
		case !ok:
			c.report(t.Pos(), "%s lacks method %s of %s: add %s", t.Name(), f.Name(), c.show(of), want)
		case !types.Identical(have.Signature(), f.Signature()):
			pos := have.Pos()
			if have.Pkg() != c.p.Types {
				pos = t.Pos()
			}
			c.report(pos, "method %s of %s does not fit %s: it should be %s", f.Name(), t.Name(), c.show(of), want)
		}
	}
}

// ownKey reports a method or a field called Key, because grainc generates a method Key for each implementation.
func (c *checker) ownKey(t *types.TypeName, named *types.Named, of *types.Named) {
	if o, _, _ := types.LookupFieldOrMethod(of, false, c.p.Types, "Key"); o != nil {
		return // which is reported where the interface is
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

// states reads the fields of transactional and of durable state.
func (c *checker) states(m *Impl, s *types.Struct) {
	for f := range s.Fields() {
		what, of, event := stateOf(f.Type())
		if of == nil {
			if inside := holdsState(f.Type(), map[types.Type]bool{}); inside != "" {
				c.report(f.Pos(), "field %s of %s holds a %s inside of another type, where no silo would find it: make the %s a field of %s itself",
					f.Name(), m.Name, inside, inside, m.Name)
			}
			continue
		}

		if f.Embedded() || f.Name() == "_" {
			c.report(f.Pos(), "the %s of %s has no name of its own: give the field a name", what, m.Name)
			continue
		}

		s := &State{Durable: what != transactionalState, Name: f.Name(), Was: c.directives.was(f.Pos()), Pos: f.Pos()}
		s.Type = c.typeOf(f.Pos(), "the state "+f.Name()+" of "+m.Name, of)
		if event != nil {
			s.Folded, s.Event = of, c.typeOf(f.Pos(), "the event of "+f.Name()+" of "+m.Name, event)
		} else {
			s.Expire = c.expire(f.Pos())
		}

		m.States = append(m.States, s)
	}
}

const (
	transactionalState = "txn.State"
	durableState       = "grains.State"
	journal            = "grains.Journal"
)

// stateOf returns which sort of state t is, and the type of its value. of is nil if t is no state. event is set only for a
// journal.
func stateOf(t types.Type) (what string, of, event types.Type) {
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

// holdsState returns the sort of a state that lies anywhere inside of t; "" for none.
func holdsState(t types.Type, seen map[types.Type]bool) string {
	t = types.Unalias(t)
	if what, of, _ := stateOf(t); of != nil {
		return what
	}
	if seen[t] {
		return ""
	}

	seen[t] = true
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		return holdsState(u.Elem(), seen)
	case *types.Slice:
		return holdsState(u.Elem(), seen)
	case *types.Array:
		return holdsState(u.Elem(), seen)
	case *types.Map:
		return holdsState(u.Elem(), seen)
	case *types.Struct:
		if n, ok := t.(*types.Named); ok && n.Obj().Pkg() != nil {
			if _, grain := load.Is(t, grainsPath, "Implements"); grain {
				return ""
			}
		}

		for f := range u.Fields() {
			if what := holdsState(f.Type(), seen); what != "" {
				return what
			}
		}
	}

	return ""
}

// constructors reads the functions that make implementations.
func (c *checker) constructors() {
	var all []*types.Func
	for _, m := range c.m.Impls {
		f := m.Constructor
		want := types.NewPointer(c.p.Types.Scope().Lookup(m.Name).Type())
		if f == nil {
			c.exportedConstructor(m, want)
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
					d.Name, c.show(other.Type), c.show(d.Type))
			}
		}
	}
}

// exportedConstructor warns of a function that looks like a constructor, and is never called.
func (c *checker) exportedConstructor(m *Impl, made types.Type) {
	name := load.Upper(m.Name)
	f, ok := c.p.Types.Scope().Lookup("New" + name).(*types.Func)
	if ok && f.Signature().Results().Len() > 0 && types.Identical(f.Signature().Results().At(0).Type(), made) {
		c.warn(f.Pos(), "%s is not called for grains: they are made by new(%s), since there is no new%s; call it new%s, or write that",
			f.Name(), m.Name, name, name)
	}
}
