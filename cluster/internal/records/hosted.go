package records

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file runs on a silo, and does the work that needs the application's types: it converts and renders variables, reads views
// and queries, and puts variables. It goes through package front, as the API does. For a put, Judge computes the difference
// between the record and the variable's state, and Correct (correction.go) writes that difference.
//
// To put a record (a stored value as JSON) is to store it in place of the current value. A tag is a hash of a stored value, like an
// ETag. Type.Through returns a type that first passes each of a variable's values to the function Recode, which is normally the
// application's codec.

// Hosted is a variable or a view as a silo's own build defines it. It performs the administrative operations that need the
// application's code.
type Hosted struct {
	*Kind
	data   front.Data
	values *wire.VariableValues // nil unless it is a map, a register or a list
	global bool
}

// HostedAt returns nil unless the engine has a variable or a view of that name, with a schema.
func HostedAt(e wire.Engine, name string) *Hosted {
	kind, _ := e.Hosted(name)
	s, described := schema.Of(kind)
	if !described || s.Is != wire.IsVariable && s.Is != wire.IsView {
		return nil
	}

	table := transcode.New(&wire.Schema{Kinds: []wire.KindSchema{s.KindSchema}, Types: withHiddenFields(s.Types)})
	h := &Hosted{Kind: NewKind(s), data: front.Data{Engine: e, Table: table, Shapes: front.AllShapes(), MaxSize: MostJSON}}
	h.data.Follow = h.follow

	if v := kind.Variable(); v != nil {
		h.values = v.Values
		h.global = v.Global
	}

	return h
}

// Version returns the current version of the variable's values.
func (h *Hosted) Version() uint32 { return h.findPart(isValue).Version() }

func (h *Hosted) typeOf(version uint32) *transcode.Type { return h.findPart(isValue).types[version] }

// Convert returns the join of the given states of the variable as JSON. problem is not empty if the JSON omits a value.
func (h *Hosted) Convert(states ...[]byte) (rendered []byte, problem string, err error) {
	t := h.typeOf(h.Version())
	if h.values != nil {
		recorder := *h.values
		recorder.Recode = func(stored []byte) ([]byte, error) {
			converted, err := h.values.Recode(stored)
			if err != nil {
				problem = fmt.Sprintf("the JSON leaves out what this build cannot read: %.300v", err)
			}
			return converted, err
		}

		t = t.Through(&recorder)
	}

	rendered, err = front.Show(t, states...)
	return rendered, problem, err
}

// Judge compares a record with the state of its variable. It parses both into the type contents (variable.go) in the current
// version, and lets the Rule (put.go) decide by their tags. If the record is to be stored, the returned Correction has the changes
// that turn the state into the record.
func (h *Hosted) Judge(rule Rule, r Record, state []byte) (c Correction, err error) {
	e, err := h.Encode(r)
	if err != nil {
		return c, err
	}

	rendered, _, err := h.Convert(state)
	if err != nil {
		return c, err
	}

	varType := h.typeOf(h.Version()).Through(h.values)
	before, err := readContents(varType, varType, rendered)
	if err != nil {
		return c, err
	}

	after, err := readContents(h.typeOf(e.version).Through(h.values), varType, r.Value)
	if err != nil {
		return c, err
	}

	c.Tag = variableTag(rendered)
	c.Outcome, err = rule.outcomeFor(e, r.Tag, c.Tag, maps.Equal(before.entries, after.entries))
	if c.Outcome != Created && c.Outcome != Replaced {
		return c, err
	}

	c.changes, err = before.difference(varType.Lattice, after)
	if err != nil && !rule.Strict { // checking the imported record by itself cannot reveal this error
		return Correction{Outcome: Kept, Tag: c.Tag}, nil
	}

	if err == nil && !rule.DropUnknown && h.omitsData(state) {
		err = errOmitsData
	}

	for i := 0; err == nil && i < len(c.changes); i++ {
		ch := &c.changes[i]
		if stored, found := before.entries[ch.key]; found && !ch.removes && rule.updatesFields(varType) {
			ch.narrowToChangedFields(stored)
		}
		err = h.measure(varType, ch)
	}

	sortByOperation(c.changes)
	return c, err
}

var errOmitsData = errors.New("the variable has a value that this silo's build cannot read, or has no fields for, and the write could lose that. " +
	"Wait until all silos have the newest build, with a migration that works, or give --drop-unknown")

// omitsData reports whether the JSON of a state leaves out a value, or a field of a value. Data in a version that is newer than
// this build's does not count.
func (h *Hosted) omitsData(state []byte) (omitted bool) {
	if h.values == nil {
		return false
	}

	recorder := &wire.VariableValues{Floats: true, Recode: func(stored []byte) ([]byte, error) { // Floats forces every value through Recode
		omitted = omitted || h.omitsDataOfValue(stored)
		return stored, nil
	}}

	_, _ = front.Show(h.typeOf(h.Version()).Through(recorder), state) // Judge has already converted this state without an error
	return omitted
}

// omitsDataOfValue is like omitsData, for one stored value.
func (h *Hosted) omitsDataOfValue(stored []byte) bool {
	if h.values == nil {
		return false
	}

	stored = wire.UpTo(stored, h.Version()) // drops the data of later versions
	if _, err := h.values.Recode(stored); err != nil {
		return true
	}

	typeArgs := h.typeOf(wire.VersionOf(stored)).Of
	_, leftOut, _ := typeArgs[len(typeArgs)-1].ToJSONChecked(stored)
	return leftOut
}

// Tag returns the tag of a state of the variable.
func (h *Hosted) Tag(state []byte) (string, error) {
	rendered, _, err := h.Convert(state)
	return variableTag(rendered), err
}

// Query returns the page of a query of the variable.
func (h *Hosted) Query(ctx context.Context, key string, query []byte) ([]byte, error) {
	return h.data.Read(ctx, h.request(key, query))
}

// Rows returns the view as JSON, or only the rows of key if key is not empty. A key that is not a string is given as JSON. build
// selects which build's version of the view to read, because silos of different builds may compute it differently. With a query,
// Rows returns the query's page.
func (h *Hosted) Rows(ctx context.Context, build wire.Build, key string, query []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(wire.WithBuild(ctx, build)) // see wire.WithBuild: the silo keeps its copy of that build's view until ctx ends
	defer cancel()

	r := h.request(key, query)
	if h.Schema.Paged && key != "" && query == nil {
		return h.readAllPages(ctx, r)
	}

	return h.data.Read(ctx, r)
}

// request returns the request for a variable or a view, or for a query of it.
func (h *Hosted) request(key string, query []byte) *front.Request {
	r := &front.Request{Name: h.Schema.Name}
	if query != nil {
		r.Method = front.QueryMethod
		r.Body = query
	}

	switch t := h.typeOf(h.Version()); {
	case h.Schema.Is != wire.IsView:
		r.Key = key
	case key == "":
	case t.Class == transcode.Entry && t.Of[0].Class == transcode.String:
		r.Group = transcode.AppendText(nil, key)
	default:
		r.Group = []byte(key)
	}

	return r
}

// Watch emits the page of a query of the variable or the view, and each later version of that page, until emit fails or ctx ends.
// The key and the build of a view are as for Rows.
func (h *Hosted) Watch(ctx context.Context, build wire.Build, key string, query []byte, emit front.Emit) error {
	ctx, cancel := context.WithCancel(wire.WithBuild(ctx, build))
	defer cancel()
	return h.data.Watch(ctx, h.request(key, query), emit)
}

// follow is the front.Data.Follow of Rows and Watch. It follows the silo's copy of the view for the requested build
// (wire.WithBuild), whose elements stay encoded. A change has the added (Born) and the removed (Died) elements.
func (h *Hosted) follow(ctx context.Context, name string, changed func(front.Change) bool) error {
	view, key := wire.SplitGroup(name)
	followed, err := h.data.Engine.Follow(ctx, view)
	if err != nil {
		return err
	}

	inGroup := func(elements any) []string {
		all, _ := elements.([]string)
		return slices.DeleteFunc(slices.Clone(all), func(e string) bool { return key != nil && !bytes.Equal(wire.KeyOfEntry([]byte(e)), key) })
	}

	whole := true
	return followed.Watch(ctx, func(added, removed any, _ bool) bool {
		c := front.Change{Born: inGroup(added), Died: inGroup(removed), Whole: whole}
		whole = false
		return changed(c)
	})
}

// readAllPages returns the rows of an ordered view in their order.
func (h *Hosted) readAllPages(ctx context.Context, r *front.Request) ([]byte, error) {
	var rows [][]byte
	r.Size = dataflow.MaxPage

	for size := 0; size <= MostJSON; {
		var page struct {
			Items []json.RawMessage
			Next  string
		}

		b, err := h.data.Read(ctx, r)
		if err == nil {
			err = json.Unmarshal(b, &page)
		}

		if err != nil {
			return nil, err
		}

		for _, row := range page.Items {
			rows = append(rows, row)
			size = size + len(row)
		}

		r.After = page.Next
		if r.After == "" {
			return array(rows), nil
		}
	}

	return nil, fmt.Errorf("the rows have over %d MiB of JSON, so read them in pages with a client: %w", MostJSON>>20, wire.ErrTooLarge)
}
