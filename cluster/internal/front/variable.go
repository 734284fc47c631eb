package front

import (
	"context"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file reads and watches one variable. A follower (follower.go) brings its deltas, and the variable's shape joins them
// into a contents. That has the variable as JSON, and each flush returns the update since the last one.

// variable is one variable that a request has named.
type variable struct {
	*Data
	id      wire.ID
	shape   Shape
	lattice wire.Lattice
	types   []*transcode.Type // of its elements, or of its keys and values
}

func (d *Data) variable(r *Request) (*variable, error) {
	k, err := d.Kind(r.Name, wire.IsVariable)
	if err != nil {
		return nil, err
	}
	shape := d.Shapes[k.Value.Lattice]
	hosted, _ := d.Engine.Hosted(k.Name)
	if shape == nil || hosted.Variable() == nil {
		return nil, Refuse(Unsupported, "this node cannot show variable %s. Ask a silo", k.Name)
	}
	types := k.Value.Through(hosted.Variable().Values).Of
	return &variable{d, wire.NewID(k.Name, r.Key), shape, hosted.Variable().Lattice, types}, CheckKey(k, r.Key)
}

func (v *variable) target() wire.ID { return v.id }

// element returns an element as JSON. It is "" for one that only another build can read, which Go code does not see either.
func (v *variable) element(encoded string) string {
	json, err := v.types[0].ToJSON(nil, []byte(encoded))
	if err != nil {
		return ""
	}
	return string(json)
}

// entry is element for a map.
func (v *variable) entry(key, value string) string {
	json, err := v.types[1].ToJSON(nil, []byte(value))
	if key = v.element(key); key == "" || err != nil {
		return ""
	}
	return string(Object{}.Raw("key", []byte(key)).Raw("value", json).End())
}

// state returns the encoded state. It is nil if a wire.Tail in ctx has got novelties instead.
func (v *variable) state(ctx context.Context) (state []byte, err error) {
	err = v.Engine.Read(ctx, v.id, func(o wire.Object) { state = o.State() })
	return state, err
}

func (v *variable) read(ctx context.Context) ([]byte, error) {
	f := v.follow(ctx)
	defer f.close()
	state, err := v.state(ctx)
	if err := f.take(readResult{state: state, err: err}); err != nil {
		return nil, err
	}
	return f.all(), nil
}

func (v *variable) watch(ctx context.Context, emit Emit) error {
	f := v.follow(ctx)
	defer f.close()
	if err := f.refresh(); err != nil {
		return err
	}
	f.flush()
	for update, changed := f.whole(), true; ; update, changed = f.flush() {
		if changed {
			if err := emit(update); err != nil {
				return err
			}
		}
		if err := f.take(<-f.next()); err != nil {
			return err
		}
	}
}

// contents is a variable as JSON, and how it has changed since the last flush. It has a value, a sequence or elements.
type contents struct {
	value, flushed string

	sequence sequenceContents
	replaced bool // the sequence is not that of the last flush

	counts map[string]int  // of each element: several dots or encodings may look alike
	had    map[string]bool // of those that were touched, whether they were there at the last flush
	sum    digest
	hasKey func(encoded string) bool // only of a map

	bytes   int
	release func() // the memory that was charged
}

func newContents() contents {
	return contents{counts: map[string]int{}, had: map[string]bool{}, release: func() {}}
}

// charge counts the present size against the memory of the reader.
func (c *contents) charge(d *Data) error {
	c.release()
	c.release = func() {}
	release, err := d.hold(c.bytes + 2*len(c.value))
	if err == nil {
		c.release = release
	}
	return err
}

// clear removes all elements.
func (c *contents) clear() {
	for e, count := range c.counts {
		c.add(e, -count)
	}
}

// elementBytes is about what an element takes in memory, besides its text and its encoding.
const elementBytes = 128

// add counts an element n times more. It ignores "".
func (c *contents) add(element string, n int) {
	if element == "" {
		return
	}
	before := c.counts[element]
	if _, touched := c.had[element]; !touched {
		c.had[element] = before > 0
	}
	if c.counts[element] += n; before+n == 0 {
		delete(c.counts, element)
	}
	c.bytes += n * (elementBytes + 2*len(element))
}

// all returns the value, or the elements in the order of their texts.
func (c *contents) all() []byte {
	if c.sequence != nil {
		return c.sequence.all()
	}
	if c.value != "" {
		return []byte(c.value)
	}
	return array(slices.Sorted(maps.Keys(c.counts)))
}

// whole returns the first update of a watcher. The contents must be flushed.
func (c *contents) whole() Update { return c.sum.whole(c.all()) }

// flush returns what has changed since the last flush.
func (c *contents) flush() (_ Update, changed bool) {
	if c.sequence != nil {
		var splices []string
		if splices, c.sum = c.sequence.flush(); c.replaced {
			c.replaced = false
			return c.whole(), true
		}
		return c.sum.update(Object{}.Raw("splices", array(splices))), len(splices) > 0
	}
	if c.value != "" {
		changed, c.flushed, c.sum = c.value != c.flushed, c.value, digestOf(c.value)
		return c.whole(), changed
	}
	var added, removed []string
	for _, e := range slices.Sorted(maps.Keys(c.had)) {
		if has := c.counts[e] > 0; has && !c.had[e] {
			added = append(added, e)
		} else if !has && c.had[e] {
			removed = append(removed, e)
		}
	}
	c.had = map[string]bool{}
	c.sum += digestOf(added...) - digestOf(removed...)
	return c.sum.change(added, removed), len(added)+len(removed) > 0
}

// shows says whether the contents agree with write.expected.
func (c *contents) shows(expected map[string]bool) bool {
	for e, present := range expected {
		has := c.counts[e] > 0 || c.sequence != nil && c.sequence.has(e) // For a sequence, e is the operation.
		if !present && c.hasKey != nil {                                 // A deletion from a map names only the key.
			has = c.hasKey(e)
		}
		if has != present {
			return false
		}
	}
	return true
}
