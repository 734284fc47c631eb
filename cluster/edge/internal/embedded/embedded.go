// Package embedded is what the worker of a web page needs of its edge node, beyond what applications use.
package embedded

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Prefix begins the keys of the store that the node leaves to its worker.
const Prefix = "x"

// Node is implemented by the engine of an edge node.
type Node interface {
	wire.Engine
	// Persist waits until the store has all that the node shows.
	Persist(ctx context.Context) error
	// Overtake waits until the node shows all that any replica of a variable has now. If a replica is out of reach, it asks a
	// majority, and without one the nearest.
	Overtake(ctx context.Context, id wire.ID) error
	// Pull is a read with a wire.Tail that does not wait. It returns the encoded state, unless at gets novelties.
	Pull(id wire.ID, at *wire.Tail) (state []byte, err error)
	// NameOf returns a name of an *edge.Refusal that stays the same in all openings of the store.
	NameOf(refusal error) string
	// Prefix is edge.Prefix for a family whose type of keys is not known.
	Prefix(family, text string) Range
}

// Range is an edge.Range with the texts of its keys.
type Range interface {
	ID() wire.ID
	Keys(ctx context.Context) ([]string, error)
	Watch(ctx context.Context) iter.Seq2[[]string, error]
}

// A Rider lets the next opening of a store find out whether a write was made. It is in the write's context, under [RiderKey].
type Rider struct {
	// Record is stored with the change, or not at all.
	Record device.Record
	// BeforeSilo is called if a silo has to make the change. After an error the change is not sent.
	BeforeSilo func() error
}

type (
	// RiderKey is the key of a [Rider].
	RiderKey struct{}
	// PrincipalKey is the key of a string in the context of edge.Open. The node then takes no session as another principal, not
	// even its first.
	PrincipalKey struct{}
)
