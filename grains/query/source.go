package query

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A Source evaluates a query at the caller, in three steps. open compiles the query against the schema (origin.go). The rows of
// the variable or view are read, and applied to the eval.Result in encoded form. The rows of the page are then decoded. Watch
// applies each later change to the same Result. The queries of a variable share the node's copy of its rows (origin.go).

// Source is a set, a map or a view at a place, whose rows have type E. The rows of a map are its entries. Its methods may be
// called from any goroutine.
//
// Their errors are those of reading the source, [ErrInvalid], and grains.ErrTooLarge for a query or a source beyond the limits
// of docs/queries.md.
type Source[E any] struct {
	origin
	codec func(wire.Kind) (wire.Codec[E], bool)
	all   func(context.Context) (iter.Seq[E], error)                                  // nil for a variable
	watch func(ctx context.Context, changed func(added, removed []E, err error) bool) // nil for a variable
	local bool
}

// Collection is the handle of a set or a map.
type Collection[E any] interface {
	ID() grains.ID
	Watch(context.Context, *variable.Cursor) iter.Seq2[variable.Change[E], error]
}

// On returns a set or a map at p as a source. Like the other functions that return a source, it makes no remote call.
func On[H Collection[E], E any](p variable.Place, v variable.Var[H]) *Source[E] {
	return ofVariable(p, Collection[E](v.On(p)), wire.NodeCodec[E])
}

// At returns the set or the map that a family has for a key.
func At[K comparable, H Collection[E], E any](p variable.Place, f variable.Family[K, H], key K) *Source[E] {
	return ofVariable(p, Collection[E](f.At(p, key)), codecUnder[K, E](key))
}

// View returns a whole view. At the place that edge.Node.Local returns, the device computes it.
func View[E any](p variable.Place, n flow.Node[E]) *Source[E] {
	return ofView(origin{engine: wire.Of(p), id: wire.NewID(n.Spec().Name, "")}, dataflow.On(p, n), wire.NodeCodec[E])
}

// In returns the rows of one key of a view. It requires only the permission to read those rows.
func In[K comparable, E any](p variable.Place, n flow.Node[flow.Entry[K, E]], key K) *Source[E] {
	o := origin{engine: wire.Of(p), id: wire.NewID(n.Spec().Name, ""), grouped: true}
	return ofView(o, dataflow.In(p, n, key), codecUnder[K, E](key))
}

func ofVariable[E any](p variable.Place, h Collection[E], codec func(wire.Kind) (wire.Codec[E], bool)) *Source[E] {
	return &Source[E]{origin: origin{engine: wire.Of(p), id: h.ID()}, codec: codec}
}

// viewHandle is a dataflow.View or a dataflow.Group.
type viewHandle[E any] interface {
	All(context.Context) (iter.Seq[E], error)
	Watch(context.Context) iter.Seq2[dataflow.Change[E], error]
	Local() bool
}

func ofView[E any](o origin, h viewHandle[E], codec func(wire.Kind) (wire.Codec[E], bool)) *Source[E] {
	watch := func(ctx context.Context, changed func(added, removed []E, err error) bool) {
		h.Watch(ctx)(func(c dataflow.Change[E], err error) bool { return changed(c.Born, c.Died, err) })
	}
	return &Source[E]{origin: o, codec: codec, all: h.All, watch: watch, local: h.Local()}
}

// codecUnder derives the codec of the rows under a key. A kind has only the codec of whole entries.
func codecUnder[K, E any](key K) func(wire.Kind) (wire.Codec[E], bool) {
	return func(k wire.Kind) (wire.Codec[E], bool) {
		entries, ok := wire.NodeCodec[flow.Entry[K, E]](k)
		if !ok {
			return wire.Codec[E]{}, false
		}

		encodedKey := wire.KeyOfEntry(entries.Append(nil, flow.Entry[K, E]{Key: key}))
		return wire.Codec[E]{
			Append: func(b []byte, row E) []byte {
				return append(b, eval.ValueOfEntry(entries.Append(nil, flow.Entry[K, E]{Key: key, Value: row}))...)
			},
			Decode: func(row []byte) (E, error) {
				e, err := entries.Decode(entryOf(encodedKey, row))
				return e.Value, err
			},
		}, true
	}
}

// Page is a part of the rows that match a query.
type Page[E any] struct {
	Items []E
	// Total is how many rows match, on all pages.
	Total int
	// Next is the cursor to pass to [Query.After], and "" on the last page. It is safe to use in a URL. It contains the last
	// row's fields that decide the order, unencrypted.
	Next string
	// Local is true if the source is a view which a device has computed: see dataflow.View.Local.
	Local bool
}

// Check returns an error if a query does not fit the source in this build. It reads nothing. Call it before you store a query for
// others.
func (s *Source[E]) Check(q Query[E]) error {
	_, _, err := s.open(q)
	return err
}

// Page evaluates a query. It reads the whole source, and works wherever such a read works. A row that keeps its position is on
// exactly one page, whatever else changes meanwhile.
func (s *Source[E]) Page(ctx context.Context, q Query[E]) (Page[E], error) {
	compiled, codec, err := s.open(q)
	if err != nil {
		return Page[E]{}, err
	}

	var page eval.Page
	if s.all == nil {
		page, err = s.variablePage(ctx, compiled)
	} else {
		page, err = s.viewPage(ctx, compiled, codec)
	}

	if err != nil {
		return Page[E]{}, s.wrapError(err)
	}

	return s.decodePage(codec, page)
}

// Watch yields the page of a query, and yields it again whenever it has changed. After the first page, a change costs O(log n)
// plus the size of the page. A slow reader skips the pages that are out of date. The sequence ends with an error, as a Watch of
// the source does. Transactions and processes cannot watch.
func (s *Source[E]) Watch(ctx context.Context, q Query[E]) iter.Seq2[Page[E], error] {
	return func(yield func(Page[E], error) bool) {
		compiled, codec, err := s.open(q)
		if err != nil {
			yield(Page[E]{}, err)
			return
		}

		var w watcher
		emit := func(changed bool, err error) bool {
			var page Page[E]
			if changed {
				page, err = s.decodePage(codec, w.lastPage)
			}

			if err != nil {
				yield(Page[E]{}, s.wrapError(err))
				return false
			}

			return !changed || yield(page, nil)
		}

		if s.all == nil {
			s.watchVariable(ctx, compiled, &w, emit)
			return
		}

		w.result = compiled.NewResult()
		s.watch(ctx, func(added, removed []E, err error) bool {
			if err != nil {
				return emit(false, err)
			}
			return emit(w.applyChange(appendRows(appendRows(nil, codec, removed, -1), codec, added, +1)))
		})
	}
}

func (s *Source[E]) open(q Query[E]) (*eval.Query, wire.Codec[E], error) {
	kind, _ := s.engine.Hosted(s.id.Kind())
	codec, hosted := s.codec(kind)
	if !hosted {
		return nil, codec, s.wrapError(errNotHosted)
	}
	if s.all != nil && kind.Variable() != nil { // flow.From or flow.Each, whose elements need not be the rows of the schema
		return nil, codec, s.wrapError(errNoView)
	}

	compiled, err := s.compile(kind, string(q))
	return compiled, codec, err
}

func (s *Source[E]) viewPage(ctx context.Context, q *eval.Query, codec wire.Codec[E]) (eval.Page, error) {
	all, err := s.all(ctx)
	if err != nil {
		return eval.Page{}, err
	}

	var rows []eval.Row
	for e := range all {
		rows = append(rows, eval.Row{Elem: string(codec.Append(nil, e)), Weight: 1})
	}

	result := q.NewResult()
	_, err = result.Apply(rows, nil)
	return result.Page(), err
}

func appendRows[E any](rows []eval.Row, codec wire.Codec[E], elements []E, weight int64) []eval.Row {
	for _, e := range elements {
		rows = append(rows, eval.Row{Elem: string(codec.Append(nil, e)), Weight: weight})
	}
	return rows
}

func (s *Source[E]) decodePage(codec wire.Codec[E], encoded eval.Page) (page Page[E], err error) {
	page = Page[E]{Items: make([]E, len(encoded.Rows)), Total: encoded.Total, Next: encoded.Next, Local: s.local}
	for i, row := range encoded.Rows {
		page.Items[i], err = codec.Decode([]byte(row))
		if err != nil {
			return Page[E]{}, err
		}
	}

	return page, nil
}
