package front

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file reads and watches one variable. All its readers on a silo or a device share one decoded copy (a copies.Form), of the
// type jsonCopy: the variable's Shape (its JSON adapter) joins each delta into a contents value (contents.go), which holds the
// variable as JSON. A change is encoded once, and all watchers send the same bytes.

// variable is one variable that a request has named.
type variable struct {
	*Data
	id      wire.ID
	shape   Shape
	lattice wire.Lattice
	class   string            // the name of the lattice in the schema
	types   []*transcode.Type // the type of its elements, or the types of its keys and values

	mergesFields bool // it is a map whose records merge by field
}

func (d *Data) variable(r *Request) (*variable, error) {
	k, err := d.Kind(r.Name, wire.IsVariable)
	if err != nil {
		return nil, err
	}

	shape := d.Shapes[k.Value.Lattice]
	if k.Value.MergesFields {
		shape = d.Shapes["MergingMap"]
	}

	hosted, _ := d.Engine.Hosted(k.Name)
	if shape == nil || hosted.Variable() == nil {
		return nil, Refuse(Unsupported, "this node cannot show variable %s. Ask a silo", k.Name)
	}

	// Through makes the type pass the variable's values through the application's codec, which migrates them.
	types := k.Value.Through(hosted.Variable().Values).Of
	return &variable{d, wire.NewID(k.Name, r.Key), shape, hosted.Variable().Lattice, k.Value.Lattice, types, k.Value.MergesFields}, CheckKey(k, r.Key)
}

func (v *variable) target() wire.ID { return v.id }

// element returns an element as JSON. It returns "" for an element that only another build can decode, which Go code does not see
// either.
func (v *variable) element(encoded string) string {
	json, err := v.types[0].ToJSON(nil, []byte(encoded))
	if err != nil {
		return ""
	}
	return string(json)
}

// entry is like element, for an entry of a map.
func (v *variable) entry(key, value string) string {
	json, err := v.types[1].ToJSON(nil, []byte(value))
	key = v.element(key)
	if key == "" || err != nil {
		return ""
	}

	return string(Object{}.Raw("key", []byte(key)).Raw("value", json).End())
}

// state returns the encoded state.
func (v *variable) state(ctx context.Context) (state []byte, err error) {
	err = v.Engine.Read(ctx, v.id, func(o wire.Object) { state = o.State() })
	return state, err
}

func (v *variable) read(ctx context.Context) (json []byte, err error) {
	err = v.readOnce(ctx, v.jsonCopy(), smallReadBytes, func(r *copies.Reader) error {
		return r.Next(func(f copies.Form, _ []any, _ bool) { json = slices.Clone(f.(*jsonCopy).json()) })
	}, func(f copies.Form) error {
		json = f.(*jsonCopy).all()
		return nil
	})
	if err != nil {
		return nil, err
	}

	return json, nil
}

func (v *variable) watch(ctx context.Context, emit Emit) error {
	w, err := v.newWatcher(ctx)
	if err != nil {
		return err
	}
	defer w.close()

	for ; err == nil; err = w.wait(ctx, nil) {
		update, changed, err := w.next(ctx, nil)
		if err == nil && changed {
			err = emit(update)
		}

		if err != nil {
			return err
		}
	}

	return err
}

// watcher is the guardedReader of a jsonCopy.
type watcher struct {
	*guardedReader
	position string // Update.Position of the last update: a hash of the whole value
}

func (v *variable) newWatcher(ctx context.Context) (*watcher, error) {
	f, err := v.openReader(ctx, v.jsonCopy())
	if err != nil {
		return nil, err
	}
	return &watcher{guardedReader: f}, nil
}

// next returns all changes since the last call as one update, and whether a reader would notice them. The first update has the
// whole value. If whole is not nil, next also sets it to the whole value after the update. The rules are evaluated only if
// something has changed, or if whole is not nil.
func (w *watcher) next(ctx context.Context, whole *Update) (update Update, changed bool, err error) {
	err = w.Next(func(f copies.Form, changes []any, complete bool) {
		c := f.(*jsonCopy)
		update = c.mergeChanges(changes, complete)
		changed = (len(changes) > 0 || !complete) && update.Position != w.position

		if whole != nil {
			*whole = c.wholeUpdate()
		}
	})
	if err == nil && (changed || whole != nil) {
		err = w.check(ctx)
	}

	w.position = update.Position
	return update, changed, err
}

// jsonCopy is the copies.Form of reads and watches without a query. Its changes are of type *change.
type jsonCopy struct {
	contents
	variable   *variable
	join       joiner
	tombstones copies.Tombstones
	cached     Update // the whole value; zero if it has changed since it was last needed
}

func (v *variable) jsonCopy() copies.Request {
	return copies.Request{Key: copies.Key{Variable: v.id, Form: "JSON"}, New: func() copies.Form {
		detached := *v
		detached.Data = nil // The copy outlives the caller.
		return &jsonCopy{contents: newContents(), variable: &detached}
	}}
}

// Weigh implements copies.Form. It estimates the memory that a state decodes to.
func (c *jsonCopy) Weigh(size int, state []byte) (int, error) {
	if _, isSequence := c.variable.shape.(sequenceShape); isSequence {
		return memoryPerEncodedByte * size, nil
	}
	live, removed := copies.Count(c.variable.class, state)
	return 2*size + copies.EntryBytes*(live+removed), nil
}

// Join implements copies.Form.
func (c *jsonCopy) Join(delta []byte, replace bool) error {
	if replace || c.join == nil { // replace means that a device has rolled a change back, or renamed its dots.
		c.clear()
		c.join = c.variable.shape.open(c.variable, &c.contents)
		c.tombstones = copies.Tombstones{}
	}

	c.cached = Update{}
	c.tombstones.Note(c.variable.class, delta)
	return c.join(delta)
}

// Flush implements copies.Form.
func (c *jsonCopy) Flush() (_ any, bytes int) {
	if flushed := c.flush(); flushed != nil {
		return flushed, 2 * len(flushed.update.JSON)
	}
	return nil, 0
}

// Bytes implements copies.Form.
func (c *jsonCopy) Bytes() int { return c.size() + c.tombstones.Bytes() }

func (c *jsonCopy) wholeUpdate() Update {
	if c.cached.JSON == nil {
		c.cached = c.whole()
	}
	return c.cached
}

// json returns the value of the variable, which the caller must not change.
func (c *jsonCopy) json() []byte {
	json := c.wholeUpdate().JSON
	return json[len(`{"value":`) : len(json)-len(`}`)]
}

// mergeChanges combines the changes that lead to the current contents into one update.
func (c *jsonCopy) mergeChanges(changes []any, complete bool) Update {
	if !complete || c.value != "" || slices.ContainsFunc(changes, func(item any) bool { return item.(*change).whole }) {
		return c.wholeUpdate()
	}
	if len(changes) == 1 {
		return changes[0].(*change).update
	}

	var splices []string
	net := map[string]int{}
	for _, item := range changes {
		item := item.(*change)
		splices = append(splices, item.splices...)

		for _, e := range item.added {
			net[e]++
		}

		for _, e := range item.removed {
			net[e]--
		}
	}

	if c.sequence != nil {
		return c.spliceChange(splices).update
	}

	return netChange(net).withUpdate(c.sum).update
}
