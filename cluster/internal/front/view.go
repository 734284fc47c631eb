package front

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file reads and watches views: a whole view, a group (the rows of one key), or a page of a group. The engine, or
// Data.Follow, reports the encoded elements that were added and removed, and this file turns them into JSON.

// Change is a change of a view, with encoded elements. Born are the added elements, and Died are the removed ones. If Whole is
// set, Born replaces all elements. Whole is set in the first change.
type Change struct {
	Born, Died []string
	Whole      bool
}

// view is a view, or a group of one.
type view struct {
	*Data
	kind       *transcode.Kind
	groupEntry []byte // an encoded entry with the group's key and the zero value; nil for a whole view
}

// edgeNode is implemented by the engine of a device.
type edgeNode interface {
	// LocalEngine returns an engine that computes views from the variables that the node holds.
	LocalEngine() wire.Engine
}

func (d *Data) view(k *transcode.Kind, r *Request) (*view, error) {
	if node, ok := d.Engine.(edgeNode); ok && r.Local {
		d = new(*d)
		d.Engine = node.LocalEngine()
		d.Follow = nil
	}

	v := &view{Data: d, kind: k}
	if r.Group == nil {
		return v, nil
	}
	if k.Value.Class != transcode.Entry {
		return nil, Wrong("group", "view %s has no groups, because its elements are not entries", k.Name)
	}

	key, err := k.Value.Of[0].FromJSON(nil, r.Group, transcode.Options{Path: "group", MaxSize: maxGroupKeyBytes})
	v.groupEntry = entry(key, zero(k.Value.Of[1]))
	return v, err
}

func entry(key, value []byte) []byte {
	return flow.EntryCodec(verbatim, verbatim).Append(nil, flow.Entry[string, string]{Key: string(key), Value: string(value)})
}

// zero returns an encoding of a type's zero value. Only entries and pairs require their fields.
func zero(t *transcode.Type) []byte {
	if t.Class != transcode.Entry {
		return nil
	}
	return entry(zero(t.Of[0]), zero(t.Of[1]))
}

// maxGroupKeyBytes bounds the key of a group, in bytes.
const maxGroupKeyBytes = 4 << 10

func (v *view) target() wire.ID {
	if v.groupEntry == nil {
		return wire.NewID(v.kind.Name, "")
	}
	return wire.NewID(wire.GroupName(v.kind.Name, wire.KeyOfEntry(v.groupEntry)), "")
}

func (v *view) has(element []byte) bool {
	return v.groupEntry == nil || bytes.Equal(wire.KeyOfEntry(element), wire.KeyOfEntry(v.groupEntry))
}

// follow calls changed for each change of the view, until changed returns false.
func (v *view) follow(ctx context.Context, changed func(Change) bool) error {
	name := v.target().Kind()
	if v.Follow != nil {
		return v.Follow(ctx, name, changed)
	}

	if v.groupEntry != nil {
		ctx = wire.WithGroup(ctx, name)
	}

	followed, err := v.Engine.Follow(ctx, v.kind.Name)
	if err != nil {
		return err
	}

	hosted, _ := v.Engine.Hosted(v.kind.Name)
	encode := func(elements any) (all []string) {
		for e := range hosted.Node().Encode(elements) {
			if v.has(e) {
				all = append(all, string(e))
			}
		}

		return all
	}

	whole, more := true, true
	err = followed.Watch(ctx, func(added, removed any, _ bool) bool {
		more = changed(Change{encode(added), encode(removed), whole})
		whole = false
		return more
	})

	if !more {
		return nil
	}

	return err
}

// render returns elements as JSON. A group shows the values of its entries.
func (v *view) render(elements []string) ([]string, error) {
	texts := make([]string, len(elements))
	entries := flow.EntryCodec(verbatim, verbatim)
	for i, e := range elements {
		typ := v.kind.Value
		if v.groupEntry != nil {
			entry, err := entries.Decode([]byte(e))
			if err != nil {
				return nil, err
			}

			typ = typ.Of[1]
			e = entry.Value
		}

		json, err := typ.ToJSON(nil, []byte(e))
		if err != nil {
			return nil, fmt.Errorf("an element of view %s: %v", v.kind.Name, err) // The request is not at fault.
		}

		texts[i] = string(json)
	}

	return texts, nil
}

func (v *view) read(ctx context.Context) ([]byte, error) {
	var all []string
	err := v.follow(ctx, func(c Change) bool {
		all = c.Born
		return false
	})
	if err == nil {
		all, err = v.render(all)
	}

	slices.Sort(all)
	return array(slices.Compact(all)), err
}

// each is like follow, for a callback that stops the watch by returning an error.
func (v *view) each(ctx context.Context, changed func(Change) error) error {
	var failure error
	err := v.follow(ctx, func(c Change) bool {
		if c.Whole || len(c.Born)+len(c.Died) > 0 {
			failure = changed(c)
		}
		return failure == nil
	})

	return cmp.Or(failure, err)
}

// FollowView calls changed once the view or the group of a request can be read, and after each change to it. It returns only with
// an error.
func (d *Data) FollowView(ctx context.Context, k *transcode.Kind, r *Request, changed func()) error {
	v, err := d.view(k, r)
	if err != nil {
		return err
	}

	return v.each(ctx, func(Change) error {
		changed()
		return nil
	})
}

func (v *view) watch(ctx context.Context, emit Emit) error {
	hosted, _ := v.Engine.Hosted(v.kind.Name)
	if v.kind.Value.HidesFields() || viewKeepsUnknown(hosted.Node()) {
		return v.watchCounting(ctx, emit)
	}

	var sum digest
	return v.each(ctx, func(c Change) error {
		added, err := v.render(c.Born)
		if err != nil {
			return err
		}

		slices.Sort(added)
		if c.Whole {
			sum = digestOf(added...)
			return emit(sum.whole(array(added)))
		}

		removed, err := v.render(c.Died)
		if err != nil {
			return err
		}

		sum += digestOf(added...) - digestOf(removed...)
		return emit(sum.change(added, removed))
	})
}

// watchCounting is like watch, for elements that can have the same JSON. Such elements appear as one, until the last of them is
// removed. That requires keeping a copy of the view.
func (v *view) watchCounting(ctx context.Context, emit Emit) error {
	rendered := newContents()
	defer func() { rendered.release() }()

	return v.each(ctx, func(c Change) error {
		texts, err := v.render(slices.Concat(c.Born, c.Died))
		if err != nil {
			return err
		}

		if c.Whole {
			rendered.clear()
		}

		for _, text := range texts[:len(c.Born)] {
			rendered.add(text, +1)
		}

		for _, text := range texts[len(c.Born):] {
			rendered.add(text, -1)
		}

		if err := rendered.charge(v.Data); err != nil {
			return err
		}

		switch flushed := rendered.flush(); {
		case c.Whole:
			return emit(rendered.whole())
		case flushed != nil:
			return emit(flushed.update)
		}

		return nil
	})
}

// page is a page of a group. Its cursor ("next" in JSON) has the same format as the cursor of a dataflow.Page, unless Data.Sealer
// has encrypted it.
type page struct {
	*view
	query wire.Query
}

const plainCursorPrefix, encryptedCursorPrefix = "a", "s"

func (d *Data) page(k *transcode.Kind, r *Request) (*page, error) {
	v, err := d.view(k, r)
	switch {
	case err != nil:
		return nil, err
	case !k.Paged:
		return nil, Refuse(NotFound, "view %s has no pages. Apply a flow.OrderBy to it", k.Name)
	case r.Group == nil:
		return nil, Wrong("group", "a page requires the key of its group")
	case r.Size < 1 || r.Size > dataflow.MaxPage:
		return nil, Wrong("size", "ask for 1 to %d items", dataflow.MaxPage)
	case r.After == "":
		return &page{v, wire.Query{From: v.groupEntry, Size: int(r.Size)}}, nil
	}

	// A cursor consists of a one-letter prefix that shows whether it is encrypted, and the last row of the previous page. It comes
	// from the client, so check that the row decodes and belongs to this group.
	last, err := base64.RawURLEncoding.DecodeString(r.After[1:])
	readable := strings.HasPrefix(r.After, plainCursorPrefix)
	if err == nil && strings.HasPrefix(r.After, encryptedCursorPrefix) {
		if d.Sealer == nil {
			return nil, Refuse(Unsupported, "this node cannot read the cursor of a silo's page. Ask a silo, or start again with the first page")
		}

		last, readable, err = d.Sealer.Unseal(k.Name, last)
		if err != nil {
			return nil, err
		}
	}

	if err == nil {
		_, err = v.render([]string{string(last)})
	}

	if err != nil || !readable || !v.has(last) {
		return nil, Wrong("after", "this is not a cursor of this group. Start again with the first page")
	}

	return &page{v, wire.Query{From: last, After: true, Size: int(r.Size)}}, nil
}

func (p *page) read(ctx context.Context) ([]byte, error) {
	q := p.query
	if _, err := p.Engine.Follow(wire.WithQuery(ctx, &q), p.kind.Name); err != nil {
		return nil, err
	}

	next, err := p.next(q)
	if err != nil {
		return nil, err
	}

	entries := make([]string, len(q.Entries))
	for i, e := range q.Entries {
		entries[i] = string(e)
	}

	items, err := p.render(entries)
	return Object{}.Raw("items", array(items)).Int("total", int64(q.Total)).Text("next", next).End(), err
}

// next returns the cursor for the following page. The cursor contains the whole last row, because the order may depend on any
// field.
func (p *page) next(q wire.Query) (_ string, err error) {
	if !q.More || len(q.Entries) == 0 {
		return "", nil
	}

	prefix := plainCursorPrefix
	last := q.Entries[len(q.Entries)-1]
	if p.Sealer != nil && p.kind.Value.HidesFields() {
		prefix = encryptedCursorPrefix
		last, err = p.Sealer.Seal(p.kind.Name, last)
	}

	return prefix + base64.RawURLEncoding.EncodeToString(last), err
}

// watch reads the page again whenever its group has changed.
func (p *page) watch(ctx context.Context, emit Emit) error {
	var emitted digest
	return p.each(ctx, func(Change) error {
		json, err := p.read(ctx)
		current := digestOf(string(json))
		if err != nil || current == emitted {
			return err
		}

		emitted = current
		return emit(current.whole(json))
	})
}
