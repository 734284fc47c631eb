// Package embedded is what the worker of a web page needs of its edge node, beyond what applications use. Package edge implements
// it. Package worker uses it to serve the TypeScript client.
package embedded

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Prefix begins those keys in the device's database that belong to the worker. The node does not use them.
const Prefix = "x"

// Node is implemented by the engine of an edge node.
type Node interface {
	wire.Engine
	// Persist waits until the device's database has all that reads of the node return.
	Persist(ctx context.Context) error
	// Overtake waits until the node shows all that any replica of a variable has now. If a replica is out of reach, it asks a
	// majority, and without one the nearest.
	Overtake(ctx context.Context, id wire.ID) error
	// Pull reads a variable as a read with a wire.Tail does, but does not wait for a change. It returns the encoded state,
	// or nil if the changes since the last read went to at instead.
	Pull(id wire.ID, at *wire.Tail) (state []byte, err error)
	// Partial says whether the node has asked for an input of a local view, and lacks it.
	Partial(view string) bool
	// AwaitPartial waits until Partial returns want. It fails when ctx ends or the node is closed.
	AwaitPartial(ctx context.Context, view string, want bool) error
	// NameOf returns a name for an *edge.Refusal. The name stays the same when the node restarts.
	NameOf(refusal error) string
	// Prefix is edge.Prefix for a family whose key type is not known at compile time.
	Prefix(family, text string) Range
}

// Range is an edge.Range whose keys are strings.
type Range interface {
	ID() wire.ID
	Keys(ctx context.Context) ([]string, error)
	Watch(ctx context.Context) iter.Seq2[[]string, error]
}

// A Receipt lets the worker find out after a restart whether a write was made. The worker puts it into the write's context,
// under [ReceiptKey].
type Receipt struct {
	// Record is stored atomically with the change.
	Record device.Record
	// BeforeSilo is called before the change is sent, if a silo has to make it. Record is not stored then. If BeforeSilo
	// fails, the change is not sent.
	BeforeSilo func() error
}

type (
	// ReceiptKey is the context key of a [Receipt].
	ReceiptKey struct{}
	// PrincipalKey is the key of a string in the context of edge.Open: the principal that the node must have. The node then
	// refuses a session with a silo as any other principal, even its first session.
	PrincipalKey struct{}
)
