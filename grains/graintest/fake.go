package graintest

import (
	"reflect"
	"slices"
	"testing"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Fake returns a copy of kinds in which a fake stands in for the grains of the interface T. It needs no generated code, so a test
// file can declare it.
//
//	type fakeBank struct{ grains.Implements[Bank] }
//
//	func (*fakeBank) Charge(ctx context.Context, cents int64) error { return ErrDeclined }
//
//	kinds := graintest.Fake(t, Grains(), func() Bank { return &fakeBank{} })
//
// newFake must return a pointer to a new struct that embeds grains.Implements[T]. It is called for each activation, and when a silo
// starts. Calls, durable calls and reminders reach the fake as they would reach the real grain, under the same directives. It can
// call other grains, and have hooks and timers. It gets no events of streams, and cannot have fields of stored state.
// GrainID().Key() returns the text of its key.
//
// The test fails if kinds lacks the real kind.
func Fake[T any](t testing.TB, kinds []grains.Kind, newFake func() T) []grains.Kind {
	t.Helper()

	faked := reflect.TypeFor[T]()
	i := slices.IndexFunc(kinds, func(k grains.Kind) bool { return hasInterface(k, faked) })
	if i < 0 {
		t.Fatalf("graintest.Fake: no grain has the interface %v. Pass the Grains() of the package that implements it, "+
			"and let the function return that interface", faked)
	}

	sample := newFake()
	if embeddedIn[T](sample) == nil {
		t.Fatalf("graintest.Fake: %T must be a pointer to a struct that embeds grains.Implements[%v]", sample, faked)
	}

	// This kind serves only to connect a grains.Implements to its activation, which no exported function does.
	empty := wire.NewKind("", wire.KindOptions{}, func(*wire.Grain) *grains.Implements[T] { return new(grains.Implements[T]) })

	kinds = slices.Clone(kinds)
	kinds[i] = withConstructor(kinds[i], func(g *wire.Grain) any {
		fake := newFake()
		*embeddedIn[T](fake) = *empty.Grain().New(g).(*grains.Implements[T])

		return fake
	})

	return kinds
}

// embeddedIn returns the grains.Implements of a fake, or nil if it has none.
func embeddedIn[T any](fake T) *grains.Implements[T] {
	pointer := reflect.ValueOf(fake)
	if pointer.Kind() != reflect.Pointer || pointer.Elem().Kind() != reflect.Struct {
		return nil
	}

	field := pointer.Elem().FieldByName("Implements")
	if !field.IsValid() {
		return nil
	}

	embedded, _ := field.Addr().Interface().(*grains.Implements[T])
	return embedded
}

// hasInterface reports whether k is the kind of the grains with the interface wanted.
func hasInterface(k grains.Kind, wanted reflect.Type) bool {
	if k.Grain() == nil {
		return false
	}
	if k.Table() == nil { // Old generated code has no schema, so only the default name identifies the interface.
		return k.Name() == wanted.String()
	}

	isWanted := func(declared wire.InterfaceSchema) bool {
		return declared.Name == k.Name() && declared.Ref == wanted.Name()
	}
	for _, schema := range append([]*wire.Schema{k.Table()}, k.Table().Imports...) {
		if schema.Package == wanted.PkgPath() && slices.ContainsFunc(schema.Interfaces, isWanted) {
			return true
		}
	}

	return false
}

// withConstructor returns a kind whose instances come from newGrain. It has no subscriptions, because those are methods of the
// real implementation.
func withConstructor(k grains.Kind, newGrain func(*wire.Grain) any) grains.Kind {
	k = k.WithDelivery(wire.Delivery{}) // This copies the part that is changed below.
	k.Grain().Delivery = nil
	k.Grain().New = newGrain

	return k
}
