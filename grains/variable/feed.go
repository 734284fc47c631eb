package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Dataflow graphs read variables as collections. A flow.Feed turns the deltas of a variable into changes of that collection. The
// functions that generated code calls, such as SetKind and SetKindBy, use sourceKind and sourceKindBy to create a wire.Kind with
// the lattice, the graph's source node (the vertex that reads the variable), and a constructor of feeds. Types that graphs cannot
// read use kindOf and kindBy (of.go).

// sourceLattice is a lattice that graphs can read, with the constructors of its feeds: single for one variable, family for a
// family.
type sourceLattice struct {
	lattice wire.Lattice
	values  *wire.VariableValues
	single  func() flow.Feed
	// family takes a function that validates the text of a key.
	family func(check func(key string) error) flow.Feed
}

// asSource makes a lattice readable by graphs. elements maps a state to its collection.
func asSource[L crdt.Lattice[L], E comparable](l wire.Lattice, elements flow.Elements[L, E]) sourceLattice {
	return sourceLattice{
		lattice: l,
		single:  func() flow.Feed { return flow.NewFeed(elements) },
		family:  func(check func(string) error) flow.Feed { return flow.NewFeedBy(textKeyCodec(check), elements) },
	}
}

func (f sourceLattice) withValues(values *wire.VariableValues) sourceLattice {
	f.values = values
	return f
}

// textKeyCodec is keyCodec for keys that are kept as text. Each key has exactly one text.
//
//go:noinline
func textKeyCodec(check func(string) error) wire.Codec[string] {
	return wire.Codec[string]{Append: verbatim.Append, Decode: func(b []byte) (string, error) { return string(b), check(string(b)) }}
}

// sourceKind returns the kind of a variable that graphs read. elem encodes the elements as the feed does. The source node
// contains no application function, so its fingerprint, the hash of such code that wire.BindNode takes, is 0.
//
//go:noinline
func sourceKind[H flow.Collection[E], E any](v Var[H], elem wire.Codec[E], source sourceLattice) wire.Kind {
	return v.options.kind(v.Name, wire.VariableKind{
		Lattice: source.lattice, Values: source.values,
		Source: wire.BindNode(flow.From[H, E](v), elem, 0), NewFeed: source.single,
	})
}

// sourceKindBy is sourceKind for a family of variables.
//
//go:noinline
func sourceKindBy[K comparable, H flow.Collection[E], E any](f Family[K, H], elem wire.Codec[E], source sourceLattice) wire.Kind {
	keys, check := keyCodec(f.keys.KeyCodec)
	return f.options.kind(f.Name, wire.VariableKind{
		Lattice: source.lattice, Values: source.values, Family: true, Parts: f.options.parts, Problem: f.keys.declarationErr,
		Source: wire.BindNode(flow.Each[K, H, E](f), flow.EntryCodec(keys, elem), 0), NewFeed: source.familyFeed(check),
	})
}

//go:noinline
func (f sourceLattice) familyFeed(check func(string) error) func() flow.Feed {
	return func() flow.Feed { return f.family(check) }
}

// keyCodec encodes keys as elements of graphs, by their text. check returns an error if a text is not a valid key.
//
//go:noinline
func keyCodec[K comparable](keys wire.KeyCodec[K]) (_ wire.Codec[K], check func(string) error) {
	codec := wire.Codec[K]{
		Append: func(b []byte, k K) []byte { return append(b, keys.Text(k)...) },
		Decode: func(b []byte) (K, error) { return keys.Parse(string(b)) },
	}

	return codec, func(text string) error {
		_, err := keys.Parse(text)
		return err
	}
}
