package wire

import (
	"cmp"
	"context"

	"github.com/martinelli-go/martinelli/crdt/flow"
)

// This file has two things that let a reader look grains up. An Index turns the stored states of a kind of grain into a
// source of a dataflow graph. A Query asks for one page of an ordered view. Queries that are written at run time are in
// package query.

// Index specifies which state of which grains feeds a source. Each grain that has stored the state is one element, its row.
type Index struct {
	Grain   string // the kind
	State   uint32
	Durable bool // true for a grains.State, false for a txn.State
	// Row returns the encoded row of a grain's key and encoded state.
	Row func(key string, state []byte) ([]byte, error)
}

// NewIndex returns the kind of an index, for generated code. If the grain's interface is in another package, methods holds its
// methods, which supply the name of its kind.
func NewIndex[K, E comparable, T any](n flow.Node[E], rows Codec[E], fingerprint uint64, x Index, states Codec[T], row func(K, T) E, methods ...Handler) Kind {
	if len(methods) > 0 && methods[0].Info().Of != nil {
		x.Grain = cmp.Or(methods[0].Info().Of.Kind, x.Grain)
	}

	keys := MustKeyCodec[K]()
	x.Row = func(key string, state []byte) ([]byte, error) {
		k, err := keys.Parse(key)
		if err != nil {
			return nil, err
		}

		v, err := states.Decode(state)
		if err != nil {
			return nil, err
		}

		return rows.Append(nil, row(k, v)), nil
	}

	kind := NewNode(n, rows, fingerprint)
	kind.node.Index = &x
	return kind
}

// NodeCodec returns the codec of the elements of a dataflow operator or variable. ok is false if k is neither, or if its elements
// are not of type E.
func NodeCodec[E any](k Kind) (c Codec[E], ok bool) {
	if n := k.Node(); n != nil {
		c, ok = n.codec.(Codec[E])
	}
	return c, ok
}

// Query asks an operator that sorts its rows for one page of the rows of one key; see flow.Operator.Page. From is an encoded
// entry (a key and a row) that selects the key. If After is set, the page begins after that entry. Size is the maximum number of
// rows. If its context has a Query, Engine.Follow fills in the answer, and returns no copy of the view.
type Query struct {
	From  []byte
	After bool
	Size  int

	// The answer: the encoded entries of the page, the number of rows that the key has, and whether more rows follow.
	Entries [][]byte
	Total   int
	More    bool
}

type queryKey struct{}

// WithQuery returns a context that carries q.
func WithQuery(ctx context.Context, q *Query) context.Context {
	return context.WithValue(ctx, queryKey{}, q)
}

// QueryOf returns the query that ctx carries, or nil.
func QueryOf(ctx context.Context) *Query {
	q, _ := ctx.Value(queryKey{}).(*Query)
	return q
}
