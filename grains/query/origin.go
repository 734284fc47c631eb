package query

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file has the parts of a Source that do not depend on the type of its rows, and so are compiled once for all row types. A
// copy here is an in-memory copy of the rows of a set or a map, which package copies keeps up to date. The queries on a node
// usually share one copy. A private copy has a single reader.

// ErrInvalid is the error of a query that is malformed, or that names a field or an operator which this build lacks. The text
// says where.
var ErrInvalid = errors.New("the query does not fit its source")

var (
	errNotHosted = fmt.Errorf("%w: add its package to this node's Config.Grains", wire.ErrNoSuchKind)
	errNoSchema  = fmt.Errorf("%w: this node lacks its schema. Import package query in the package that declares it, and run go generate",
		wire.ErrUnsupported)
	errNoView = fmt.Errorf("%w: this is a variable and not a view. Use query.On or query.At", ErrInvalid)
)

// origin is where the rows of a source come from.
type origin struct {
	engine  wire.Engine
	id      wire.ID
	grouped bool // the rows are those of one key of a view
}

func (o origin) wrapError(err error) error { return fmt.Errorf("query of %.300v: %w", o.id, err) }

// compile checks the JSON of a query against the schema of the source.
func (o origin) compile(kind wire.Kind, json string) (*eval.Query, error) {
	described, types := kind.Schema()
	if described == nil || kind.Table().Package == "" {
		return nil, o.wrapError(errNoSchema)
	}

	table := transcode.New(&wire.Schema{Package: kind.Table().Package, Kinds: []wire.KindSchema{*described}, Types: types})
	q, err := eval.CompileHosted(table.Kind(kind.Name()), kind, o.grouped, []byte(json))
	switch {
	case errors.Is(err, wire.ErrTooLarge):
		return nil, o.wrapError(err)
	case err != nil:
		return nil, o.wrapError(fmt.Errorf("%w: %v", ErrInvalid, err))
	}

	return q, nil
}

// copyFor returns the request for the in-memory copy of the rows of a set or a map.
func (o origin) copyFor(q *eval.Query) copies.Request {
	kind, _ := o.engine.Hosted(o.id.Kind())
	return q.Copy(kind.Variable(), o.id, false)
}

// variablePage evaluates a query of a set or a map: from the node's copy if ctx allows that, and else from a read of the whole
// state.
func (o origin) variablePage(ctx context.Context, q *eval.Query) (eval.Page, error) {
	live := q.NewLive(false)
	if shared := copies.Of(ctx, o.engine); shared != nil {
		r, _, err := shared.Open(ctx, o.copyFor(q))
		if err == nil {
			_, err = live.Update(ctx, r)
			r.Close()
		}

		if err == nil {
			return live.Page(), nil
		}
		if !errors.Is(err, wire.ErrDeleted) { // A deleted variable has no copy, but a read shows it as empty.
			return eval.Page{}, err
		}
	}

	var state []byte
	if err := o.engine.Read(ctx, o.id, func(object wire.Object) { state = object.State() }); err != nil {
		return eval.Page{}, err
	}

	decoded, release, err := o.copyFor(q).Decode(state)
	if err != nil {
		return eval.Page{}, err
	}
	defer release()

	if err := live.Scan(ctx, decoded); err != nil {
		return eval.Page{}, err
	}

	return live.Page(), nil
}

// watchVariable calls emit after each update of a query of a set or a map, until emit returns false. An update includes all
// changes since the previous update.
func (o origin) watchVariable(ctx context.Context, q *eval.Query, w *watcher, emit func(changed bool, err error) bool) {
	r, err := o.follow(ctx, q)
	if err != nil {
		emit(false, err)
		return
	}
	defer r.Close()

	for live := q.NewLive(false); err == nil; {
		var affected bool
		affected, err = live.Update(ctx, r)
		if err != nil {
			break
		}

		w.result = live.Result
		if w.result != nil && !emit(w.refreshPage(affected), nil) {
			return
		}

		wire.AwaitNext(ctx, func(leaving <-chan struct{}) (left bool) {
			select {
			case <-r.Woken(): // the copy may have changed
				err = ctx.Err()
			case <-ctx.Done():
				err = ctx.Err()
			case <-leaving: // the calling grain is leaving its silo
				err = wire.ErrStreamLost
				left = true
			}

			return left
		})
	}

	emit(false, err)
}

// follow returns a reader of the node's copy. It starts a private copy if the node has no shared copy for ctx, or if no replica
// answers now. A method that returns an iterator also gets a private copy, because it must not keep its turn while the copy
// loads.
func (o origin) follow(ctx context.Context, q *eval.Query) (*copies.Reader, error) {
	if wire.BlockOf(ctx) != nil {
		return nil, fmt.Errorf("waiting in a transaction: %w: wait before the transaction", wire.ErrUnsupported)
	}

	if shared := copies.Of(ctx, o.engine); shared != nil && ctx.Value(wire.StreamKey{}) == nil {
		if r, _, err := shared.Open(ctx, o.copyFor(q)); !copies.IsTransient(err) || errors.Is(err, wire.ErrOverloaded) {
			return r, err
		}
	}

	return copies.Private(context.WithValue(ctx, wire.StreamKey{}, nil), o.engine.Read).Follow(o.copyFor(q)), nil
}

// entryOf returns the encoding of a flow.Entry.
func entryOf(key, value []byte) []byte {
	entry := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), key)
	return protowire.AppendBytes(protowire.AppendTag(entry, 2, protowire.BytesType), value)
}

// watcher remembers the page that a watch has yielded last.
type watcher struct {
	result      *eval.Result
	lastPage    eval.Page
	hasLastPage bool
}

// applyChange applies a change of the source, and reports whether there is a new page to yield.
func (w *watcher) applyChange(change []eval.Row) (changed bool, err error) {
	affected, err := w.result.Apply(change, nil)
	return err == nil && w.refreshPage(affected), err
}

// refreshPage fetches the page of the result after a change, and reports whether it differs from the page that was yielded last.
// affected is false if the change touched no matching row.
func (w *watcher) refreshPage(affected bool) (changed bool) {
	if w.hasLastPage && !affected {
		return false
	}

	page := w.result.Page()
	changed = !w.hasLastPage || !page.Equal(w.lastPage)
	w.lastPage = page
	w.hasLastPage = true

	return changed
}
