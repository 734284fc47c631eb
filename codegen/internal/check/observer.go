package check

import (
	"fmt"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file handles observer interfaces: interfaces that embed grains.Observer, whose methods are callbacks that nobody waits
// for. Check calls readObserver for each type of the package. Model.Number calls numberObserver. An observer is an Interface of
// the model without a key, and its methods have no results.

// readObserver reads one observer interface.
func (c *checker) readObserver(t *types.TypeName) {
	if !types.IsInterface(t.Type()) || !load.IsObserver(t.Type()) {
		return
	}

	named, ok := t.Type().(*types.Named)
	if !ok {
		return
	}

	if named.TypeParams().Len() > 0 {
		c.report(t.Pos(), "observer interface %s is generic: declare an interface for each instance", t.Name())
		return
	}

	if _, isGrainInterface := load.KeyOf(t.Type()); isGrainInterface {
		c.report(t.Pos(),
			"%s embeds both grains.Keyed and grains.Observer: a grain replies to calls, but an observer only receives notifications; "+
				"declare two interfaces", t.Name())
		return
	}

	o := &Interface{Name: t.Name(), Was: c.directives.formerName(t.Pos()), Type: t.Type(), Pos: t.Pos()}
	for _, f := range c.interfaceMethods(named) {
		if m := c.readObserverMethod(o, f); m != nil {
			o.Methods = append(o.Methods, m)
		}
	}

	c.m.Observers = append(c.m.Observers, o)
}

func (c *checker) readObserverMethod(o *Interface, f *types.Func) *Method {
	fullName, pos := o.Name+"."+f.Name(), f.Pos()
	if f.Pkg() != c.p.Types {
		pos = o.Pos
	}

	problemsBefore, sig := len(c.problems), f.Signature()
	if !f.Exported() {
		c.report(pos, "method %s is not exported, so no other package could implement it: rename it to %s", fullName, load.Upper(f.Name()))
	}
	if f.Name() == "ObserverRef" || f.Name() == "String" || f.Name() == "IsZero" {
		c.report(pos, "method %s has the name of something that each reference has: rename it, say to On%s", fullName, f.Name())
	}
	if sig.Params().Len() == 0 || !isContext(sig.Params().At(0).Type()) {
		c.report(pos, "method %s must take a context first: %s(ctx context.Context, …)", fullName, f.Name())
	}
	if sig.Results().Len() > 0 {
		c.report(pos, "method %s returns something, and nobody waits for an observer: remove the results, errors too", fullName)
	}
	if sig.Variadic() {
		c.report(pos, "method %s is variadic: take a slice", fullName)
	}

	if len(c.problems) > problemsBefore {
		return nil
	}

	m := &Method{Name: f.Name(), Was: c.directives.formerName(f.Pos()), Pos: pos}
	for n := 1; n < sig.Params().Len(); n++ {
		v := sig.Params().At(n)
		m.Params = append(m.Params, Param{v.Name(), c.typeOf(pos, fmt.Sprintf("argument %s of %s", argName(v, n), fullName), v.Type())})
	}

	if len(c.problems) > problemsBefore {
		return nil
	}

	return m
}

// numberObserver numbers the methods of an observer interface.
func (n *lockFileUpdater) numberObserver(o *Interface) {
	s := n.f.Section("observer " + o.Name)
	n.assignNumbers(s, "method "+o.Name+".", n.methodSpecs(o))
	n.assignJSONParams(s, o.Methods)

	if s.Kind == "" { // Clients refer to the interface by its kind when they observe, so a rename keeps the kind.
		var taken []string
		for _, title := range n.f.Titles("observer ") {
			taken = append(taken, n.f.Peek(title).Kind)
		}
		s.Kind = uniqueName(n.m.Prefix+"."+o.Name, taken)
	}

	o.Kind = s.Kind
}

// Observer returns the observer interface if t is the generated reference type of one, and nil otherwise.
func (t *Type) Observer() *types.TypeName {
	ref, ok := t.Go.(*types.Named)
	if !ok || t.Class != Struct {
		return nil
	}

	name, isRef := strings.CutSuffix(ref.Obj().Name(), "Ref")
	if o, ok := ref.Obj().Pkg().Scope().Lookup(name).(*types.TypeName); isRef && ok && load.IsObserver(o.Type()) {
		return o
	}

	return nil
}
