package dataflow

import (
	"context"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Group is the entries of a view that have one key. Its methods may be called from any goroutine.
//
// A device, and a client with a session (a connection through Silo.Edges or Silo.API), subscribe only to the group, so they need
// only permission for the group. A device stores its copy, and reads it offline. Silos, and clients at the silos' port, subscribe
// to the whole view for All and Watch.
type Group[K comparable, E any] struct {
	engine wire.Engine
	spec   *flow.Spec
	key    K
}

// In returns the group of a key for use at p. It makes no call.
func In[K comparable, E any](p variable.Place, n flow.Node[flow.Entry[K, E]], key K) *Group[K, E] {
	return &Group[K, E]{wire.Of(p), n.Spec(), key}
}

// ID returns the ID by which a device holds the group.
func (g *Group[K, E]) ID() wire.ID {
	kind, _ := g.engine.Hosted(g.spec.Name)
	codec, hosted := wire.NodeCodec[flow.Entry[K, E]](kind)
	var key []byte
	if hosted { // otherwise reading the group reports the error
		key = wire.KeyOfEntry(codec.Append(nil, flow.Entry[K, E]{Key: g.key}))
	}

	return wire.NewID(wire.GroupName(g.spec.Name, key), "")
}

// Local is [View.Local] for the group.
func (g *Group[K, E]) Local() bool { return isLocal(g.engine) }

// view returns a view that contains the group, and the context to read it with. With that context, a node with a session
// subscribes only to the group. Other nodes return the whole view, so callers must filter by the key.
func (g *Group[K, E]) view(ctx context.Context) (context.Context, *View[flow.Entry[K, E]]) {
	_, requireComplete := g.engine.(completeReader)
	return wire.WithGroup(ctx, g.ID().Kind()), &View[flow.Entry[K, E]]{g.engine, g.spec.Name, requireComplete}
}

// valuesOf returns the values of the entries that have the group's key.
func (g *Group[K, E]) valuesOf(entries []flow.Entry[K, E]) (values []E) {
	for _, e := range entries {
		if e.Key == g.key {
			values = append(values, e.Value)
		}
	}

	return values
}

// All returns the values of the group, in no particular order. It waits and fails as [View.All] does.
func (g *Group[K, E]) All(ctx context.Context) (iter.Seq[E], error) {
	var all []E
	_, key := wire.SplitGroup(g.ID().Kind())

	// An encoded entry begins with its key, as field 1. The method Narrowed of the copy may skip entries without that prefix, but
	// need not.
	prefix := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), key)
	ctx, view := g.view(ctx)
	err := view.use(ctx, func(m viewCopy) {
		for boxed := range m.Narrowed(string(prefix)) {
			if e := boxed.(flow.Entry[K, E]); e.Key == g.key {
				all = append(all, e.Value)
			}
		}
	})

	return slices.Values(all), err
}

// Watch is [View.Watch] for the values of the group.
func (g *Group[K, E]) Watch(ctx context.Context) iter.Seq2[Change[E], error] {
	return func(yield func(Change[E], error) bool) {
		ctx, view := g.view(ctx)
		first := true
		for viewChange, err := range view.Watch(ctx) {
			c := Change[E]{g.valuesOf(viewChange.Born), g.valuesOf(viewChange.Died), viewChange.Reset, viewChange.Local}
			if (first || err != nil || c.Reset || len(c.Born)+len(c.Died) > 0) && !yield(c, err) {
				return
			}
			first = false
		}
	}
}

// GroupOf returns the key of the group of n that Config.AuthorizeRead is asked about. Pass it the hook's context. It returns
// false if the whole view is read, or if the request is for something else.
func GroupOf[K comparable, E any](ctx context.Context, n flow.Node[flow.Entry[K, E]]) (key K, ok bool) {
	request := wire.AskedOf(ctx) // the request that is being authorized
	if request == nil || request.Group == nil || request.View != n.Spec().Name {
		return key, false
	}

	kind, _ := request.Place.Hosted(request.View)
	codec, hosted := wire.NodeCodec[flow.Entry[K, E]](kind)
	if !hosted {
		return key, false
	}

	// request.Group is an encoded key, and the codec decodes only whole entries. An entry is a tag of one byte, the key with its
	// length, and the value. So take the zero entry, and replace its key.
	zero := codec.Append(nil, flow.Entry[K, E]{})
	value := zero[1+protowire.SizeBytes(len(wire.KeyOfEntry(zero))):]
	e, err := codec.Decode(append(protowire.AppendBytes(zero[:1:1], request.Group), value...))

	return e.Key, err == nil
}
