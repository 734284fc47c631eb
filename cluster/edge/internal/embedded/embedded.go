// Package embedded defines the interface that the worker of a web page needs from its edge node, beyond what applications use.
// Package edge implements it. Package worker uses it to serve the TypeScript client.
package embedded

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Prefix is the prefix of the keys in the device's database that belong to the worker. The node does not use them.
const Prefix = "x"

// Node is implemented by the engine of an edge node.
type Node interface {
	wire.Engine
	// Persist waits until the device's database contains everything that reads of the node return.
	Persist(ctx context.Context) error
	// Overtake waits until the node's copy of a variable includes everything that any replica has now. If a replica is
	// unreachable, it reads from a majority, and without a majority from the nearest replica.
	Overtake(ctx context.Context, id wire.ID) error
	// Pull advances a watcher's position in a variable's changes (a wire.Tail) to the present, and does not wait for a change. It
	// returns the encoded state, or nil if the changes since the last read were stored in the Tail instead.
	Pull(id wire.ID, at *wire.Tail) (state []byte, err error)
	// Partial reports whether the node has requested an input of a view that it computes itself (edge.Node.Local), but has no
	// copy of it.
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
	// BeforeSilo is called before the change is sent, if the change cannot be kept pending on the device and goes straight to a
	// silo. Record is not stored then. If BeforeSilo fails, the change is not sent.
	BeforeSilo func() error
}

type (
	// ReceiptKey is the context key of a [Receipt].
	ReceiptKey struct{}
	// PrincipalKey is the key of a string in the context of edge.Open: the principal that the node must have. The node then
	// refuses a session with a silo that reports any other principal, even its first session.
	PrincipalKey struct{}
)
