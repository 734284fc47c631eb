package query

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains"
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
	errNoSchema  = fmt.Errorf("%w: this node lacks the schema. Run go generate, and put query.WithSchema(GrainSchema(), Shared()) of the package into Config.Grains",
		wire.ErrUnsupported)
)

// Schema is what a generated GrainSchema points to. Only grainc fills it.
//
//	Package    string                // the import path
//	Kinds      []KindSchema          // the package's kinds
//	Interfaces []InterfaceSchema     // its interfaces of grains and observers
//	Errors     []FieldSchema         // its errors that keep their identity
//	Imports    []*Schema             // the packages whose interfaces it implements or names
//	Types      map[string]TypeSchema // the types that these name
type Schema = wire.Schema

// WithSchema lets a client or a device query the variables and views of a package. Shared leaves the schema out, so that pages
// without queries stay small.
//
//	edge.Config{Grains: query.WithSchema(shop.GrainSchema(), shop.Shared())}
func WithSchema(schema *Schema, shared []grains.Kind) []grains.Kind {
	return wire.WithSchema(schema, shared)
}

// origin is where the rows of a source come from.
type origin struct {
	engine  wire.Engine
	id      wire.ID
	grouped bool // the rows are those of one key of a view
}

func (o origin) named(err error) error { return fmt.Errorf("query of %.300v: %w", o.id, err) }

func (o origin) compile(kind wire.Kind, json string) (*eval.Result, error) {
	described, types := kind.Schema()
	if described == nil || kind.Table().Package == "" {
		return nil, o.named(errNoSchema)
	}
	table := transcode.New(&wire.Schema{Package: kind.Table().Package, Kinds: []wire.KindSchema{*described}, Types: types})
	q, err := eval.Compile(table.Kind(kind.Name()), o.grouped, []byte(json))
	switch {
	case errors.Is(err, wire.ErrTooLarge):
		return nil, o.named(err)
	case err != nil:
		return nil, o.named(fmt.Errorf("%w: %v", ErrInvalid, err))
	}
	return q.NewResult(), nil
}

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
	concerns, err := w.result.Apply(change)
	if err != nil || w.begun && !concerns {
		return false, err
	}
	page := w.result.Page()
	changed = !w.begun || !page.Equal(w.shown)
	w.shown, w.begun = page, true
	return changed, nil
}
