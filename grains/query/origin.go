package query

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/query/eval"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file has the parts of a Source that do not depend on the type of its rows, and so are compiled once.

// ErrInvalid is the error of a query that is malformed, or that names a field or an operator which this build lacks. The text
// says where.
var ErrInvalid = errors.New("the query does not fit its source")

var (
	errNotHosted = fmt.Errorf("%w: add its package to this node's Config.Grains", wire.ErrNoSuchKind)
	errNoSchema  = fmt.Errorf("%w: this node lacks its schema. Import package query in the package that declares it, and run go generate",
		wire.ErrUnsupported)
	errNoView = fmt.Errorf("%w: this is a variable and no view. Use query.On or query.At", ErrInvalid)
)

// origin is where the rows of a source come from.
type origin struct {
	engine  wire.Engine
	id      wire.ID
	grouped bool // the rows are those of one key of a view
}

func (o origin) named(err error) error { return fmt.Errorf("query of %.300v: %w", o.id, err) }

// compile checks the JSON of a query against the schema of the source, and returns its result over no rows.
func (o origin) compile(kind wire.Kind, json string) (*eval.Result, error) {
	described, types := kind.Schema()
	if described == nil || kind.Table().Package == "" {
		return nil, o.named(errNoSchema)
	}
	table := transcode.New(&wire.Schema{Package: kind.Table().Package, Kinds: []wire.KindSchema{*described}, Types: types})
	q, err := eval.CompileHosted(table.Kind(kind.Name()), kind, o.grouped, []byte(json))
	switch {
	case errors.Is(err, wire.ErrTooLarge):
		return nil, o.named(err)
	case err != nil:
		return nil, o.named(fmt.Errorf("%w: %v", ErrInvalid, err))
	}
	return q.NewResult(), nil
}

// variableRows reads the whole state of a set or a map, and returns its rows.
func (o origin) variableRows(ctx context.Context) ([]eval.Row, error) {
	var state []byte
	if err := o.engine.Read(ctx, o.id, func(object wire.Object) { state = object.State() }); err != nil {
		return nil, err
	}
	kind, _ := o.engine.Hosted(o.id.Kind())
	return eval.NewFeed(kind.Variable(), o.id.Key()).Join(state)
}

// entryOf returns the encoding of a flow.Entry.
func entryOf(key, value []byte) []byte {
	entry := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), key)
	return protowire.AppendBytes(protowire.AppendTag(entry, 2, protowire.BytesType), value)
}

// watcher knows the page that a watch has yielded last.
type watcher struct {
	result *eval.Result
	shown  eval.Page
	begun  bool
}

// take applies a change of the source, and says whether there is a new page to show.
func (w *watcher) take(change []eval.Row) (changed bool, err error) {
	concerns, err := w.result.Apply(change, nil)
	if err != nil || w.begun && !concerns {
		return false, err
	}
	page := w.result.Page()
	changed = !w.begun || !page.Equal(w.shown)
	w.shown, w.begun = page, true
	return changed, nil
}
