package variable

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has what all types of variables share. A declaration is a Var or a Family: a name, options, and a function that
// creates handles. Each handle embeds a base, which is the wire.Engine of a place and the variable's id. A handle has no state
// and no lattice. For each call it looks up the lattice that its node was started with, and fails if that lattice is of another
// type.

// Place is anything that holds variables: a client, a silo, a grain, the turn of a process.
type Place = wire.Place

// Option configures the declaration of a variable. If several options contradict each other, the last one wins.
type Option struct {
	replicas, parts int
	global          bool
	mergeFields     bool
}

// Everywhere keeps the variable on all silos: reads are always local, and every write is sent to every silo.
var Everywhere = Option{replicas: wire.Everywhere}

// Replicas keeps the variable on n silos, or on all if there are fewer. The default is 3: two may be lost without losing writes
// that were acknowledged and have been replicated. An n below 1 counts as 1; grainc refuses a constant below 1.
func Replicas(n int) Option { return Option{replicas: max(n, 1)} }

// Global shares the variable among all linked regions: see silo.Region. Each region reads and writes it without waiting for
// another region, and gets the writes of the other regions later. In every region, txn.ReadAtomic shows either all or none of the
// global writes of one transaction, and only together with everything that their region had seen before. Plain reads and views
// converge. Replicas and Everywhere apply within each region.
//
//   - Each write is an entry of the ledger, so it requires a majority of the region's silos. During an upgrade that adds the
//     variable, writes fail with a [*NotEverywhere]. One transaction changes at most 2 MiB of global variables.
//   - A read or a write above the level [One] is ordered after everything that the region has committed.
//   - Reads and writes wait while a new or restored region catches up, and while a region merges the states that it has fetched.
//     Shortly before their deadline they fail with grains.ErrNotExecuted.
//   - A write of a CRDT field that a linked region is known to lack fails with a [*NotEverywhere].
//   - A [Session] carries a caller's writes to another region. A caller that reads a state in one region, and joins a change of
//     it in another, needs a session too. Otherwise a third region may show a removal before the addition.
//   - Devices only read the variable, and write it through grains. A mesh refuses it.
//   - A bounded counter cannot be global, nor can a lattice that transactions refuse ([NotInBlock]).
//   - No invariant or trigger may watch the variable, and no process, dataflow.Bind or dataflow.Move may write it: each region
//     would run those.
//
// Only a new variable can be global, and it stays so. To drop it, stop writing it, replace its declaration by a
// //grain:dropped comment in all regions, and run siloctl drop-global. That deletes its data, and its name cannot be used again.
var Global = Option{global: true}

// MergeFields makes the values of a [Map] merge by field, and enables [MapHandle.Patch] and [MapHandle.Update]. The values must
// be structs. They can gain, lose and rename fields, but cannot have migrations. Only a new variable can have this option, and
// the option cannot be removed later.
var MergeFields = Option{mergeFields: true}

// Split divides a family by key into n parts for graphs, at most 64. Each part, and each Map, FlatMap and Filter of it, is an
// operator of its own, and its silo follows only the keys of that part. Split has no effect on a single variable.
//
// The first operator of any other kind reads all parts, and so joins them into one collection again. A later build may choose
// another n.
func Split(n int) Option { return Option{parts: min(max(n, 1), 64)} }

// mergeOptions merges the options of a declaration. A later one overrides an earlier one of the same kind.
func mergeOptions(options []Option) (all Option) {
	for _, o := range options {
		switch {
		case o.global:
			all.global = true
		case o.mergeFields:
			all.mergeFields = true
		case o.parts > 0:
			all.parts = o.parts
		default:
			all.replicas = o.replicas
		}
	}

	return all
}

// kind returns the kind of a variable with these options.
func (o Option) kind(name string, k wire.VariableKind) wire.Kind {
	k.Replicas = o.replicas
	k.Global = o.global
	if k.Global && k.Problem == nil {
		k.Problem = checkGlobal(k.Lattice)
	}
	if m, ok := k.Lattice.(interface{ mergesFields() bool }); o.mergeFields != (ok && m.mergesFields()) && k.Problem == nil {
		k.Problem = errMergeFields
	}

	return wire.NewVariable(name, k)
}

var errMergeFields = errors.New("its generated code does not agree with it about variable.MergeFields. " +
	"Write that option in the declaration of a Map, and run grainc")

// checkGlobal returns an error if a variable with this lattice cannot be global.
func checkGlobal(l wire.Lattice) error {
	if _, isBounded := l.(wire.LendingLattice); isBounded {
		return errors.New("a bounded counter cannot be global, because a region that is cut off could not borrow rights. Give each region its own")
	}
	if typed, ok := l.(interface{ lacksEffect() bool }); ok && typed.lacksEffect() {
		return errors.New("its type cannot be global, because the ledger makes all global changes. Give the type a method Effect: see crdt.Operation")
	}

	return nil
}

type (
	declared[H any]  = flow.Declared[H]
	family[K, H any] = flow.Family[K, H]
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[E any] = flow.Of[E]
)

// Var is one declared variable, whose handle is H.
type Var[H any] struct {
	declared[H]
	options Option
	bind    func(p Place, id wire.ID) H
}

func newVar[H any](name string, options []Option, bind func(Place, wire.ID) H) Var[H] {
	return Var[H]{declared[H]{Name: name}, mergeOptions(options), bind}
}

// On returns the variable's handle at p.
func (v Var[H]) On(p Place) H { return v.bind(p, wire.NewID(v.Name, "")) }

// Family is one variable of the same type for each key.
type Family[K comparable, H any] struct {
	family[K, H]
	options Option
	bind    func(p Place, id wire.ID) H
	keys    *keyType[K]
}

// keyType is the part of a family that does not depend on its handle, and so is compiled once for all families with such keys.
type keyType[K comparable] struct {
	wire.KeyCodec[K]
	declarationErr error
}

//go:noinline
func keyTypeOf[K comparable]() *keyType[K] {
	keys, err := wire.KeyCodecFor[K]()
	if err != nil {
		// No node accepts the kind, so every call of a handle is refused.
		keys.Text = func(k K) string { return fmt.Sprint(k) }
		keys.Parse = func(string) (none K, _ error) { return none, err }
	}

	return &keyType[K]{keys, err}
}

// By turns the declaration of one variable into that of a family. K is a string, an int64, a [16]byte, a type defined as one of
// them, or a struct of them. Nodes refuse a family with any other K.
func By[K comparable, H any](v Var[H]) Family[K, H] {
	return Family[K, H]{family[K, H]{Name: v.Name}, v.options, v.bind, keyTypeOf[K]()}
}

// At returns the handle of the variable of that key at p.
//
//go:noinline
func (f Family[K, H]) At(p Place, k K) H { return f.bind(p, wire.NewID(f.Name, f.keys.Text(k))) }

// Keys yields the keys of the variables that hold anything (a set with an element, a counter that is not 0, a register that was
// set), sorted by the text form of the keys. Before it yields the first key, it asks all silos that may have such variables, in
// parallel. An error ends the sequence. In a transaction the keys reflect its own writes, at the cost of one read per changed
// key. They are never a part of its conflict check.
func (f Family[K, H]) Keys(ctx context.Context, p Place) iter.Seq2[K, error] {
	return allKeys(ctx, p, f.Name, f.keys)
}

//go:noinline
func allKeys[K comparable](ctx context.Context, p Place, family string, keys *keyType[K]) iter.Seq2[K, error] {
	return func(yield func(K, error) bool) {
		var zero K
		var texts []string
		err := keys.declarationErr
		if err == nil {
			texts, err = wire.Of(p).Keys(ctx, family)
		}

		if err != nil {
			yield(zero, err)
			return
		}

		for _, text := range texts {
			k, err := keys.Parse(text)
			if err != nil {
				err = fmt.Errorf("key %q of %s: %w", text, family, err)
			}

			if !yield(k, err) || err != nil {
				return
			}
		}
	}
}

// ParseKey returns the key that has this text.
func (f Family[K, H]) ParseKey(text string) (k K, err error) {
	return f.keys.Parse(text)
}

// base is embedded in every handle.
type base struct {
	engine wire.Engine
	id     wire.ID
}

func newBase(p Place, id wire.ID) base { return base{wire.Of(p), id} }

// ID returns the variable's id: its declared name and the text of its key.
func (h base) ID() wire.ID { return h.id }

func (h base) String() string { return h.id.String() }

// hostedLattice returns the lattice that is registered for the variable on this node.
func hostedLattice(h base) (wire.Lattice, error) {
	kind, ok := h.engine.Hosted(h.id.Kind())

	// Unbound means that the place was not created by a silo, a client or a node.
	if !ok && wire.Unbound(h.engine) {
		return nil, fmt.Errorf("variable %s: %w: %w", h.id, wire.ErrNoSuchKind, wire.ErrUnbound)
	}
	if !ok || kind.Variable() == nil {
		return nil, fmt.Errorf("variable %s: %w: add the Shared() of its package to this node's Config.Grains", h.id, wire.ErrNoSuchKind)
	}
	if outer, wraps := kind.Variable().Lattice.(interface{ inner() wire.Lattice }); wraps {
		return outer.inner(), nil
	}

	return kind.Variable().Lattice, nil
}

// latticeOf is hostedLattice for a handle that requires an L.
func latticeOf[L wire.Lattice](h base) (L, error) {
	hosted, err := hostedLattice(h)
	l, ok := hosted.(L)
	if err == nil && !ok {
		wanted := reflect.New(reflect.TypeOf((*L)(nil)).Elem().Elem()).Interface()
		err = &typeMismatchError{h.id, stateType(wanted), stateType(hosted)}
	}

	return l, err
}

// typeMismatchError is the error of using a variable as one type while the node has another type under that name. The node does not
// host the kind that the caller means, so it is a wire.ErrNoSuchKind.
type typeMismatchError struct {
	variable       wire.ID
	wanted, actual string // the names of the state types
}

// Error names both types and explains what to do.
func (e *typeMismatchError) Error() string {
	return fmt.Sprintf("variable %s is used as %s, and this node declares it as %s: two declarations share the name %q: give one another name",
		e.variable, e.wanted, e.actual, e.variable.Kind())
}

// Unwrap returns wire.ErrNoSuchKind.
func (e *typeMismatchError) Unwrap() error { return wire.ErrNoSuchKind }

// stateType returns the name of the state type of a lattice or an object.
func stateType(v any) string {
	if t, ok := v.(interface{ stateType() string }); ok {
		return t.stateType()
	}
	return fmt.Sprintf("states of a %T", v)
}

// read calls use with the variable's state.
func read[L any](ctx context.Context, h base, use func(L)) error {
	var typeErr error
	err := h.engine.Read(ctx, h.id, func(o wire.Object) {
		typed, ok := o.(interface{ state() L })
		if !ok {
			var zero L
			typeErr = &typeMismatchError{h.id, fmt.Sprintf("%T", zero), stateType(o)}
			return
		}

		use(typed.state())
	})
	if err == nil {
		err = typeErr
	}

	return err
}
