package decoders

import (
	"context"
	"iter"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// This file declares types that take few bytes on the wire and many in memory, as arguments, events, saga data and elements.
// The tests use them to check that a small message cannot make its decoder allocate without bound.

//go:generate go tool grainc .

// Crate takes 1 KiB in memory, and nothing on the wire while it is empty.
type Crate struct {
	Number int64
	Goods  [1016]byte
}

// Load is many crates.
type Load struct{ Crates []Crate }

// Stack leads to further crates by pointers alone.
type Stack struct {
	Left, Right *Stack
	Crate       Crate
}

// Labels has lists of small things.
type Labels struct {
	Texts   []string
	Blobs   [][]byte
	Numbers []int64
	ByText  map[string]string
}

// Dock takes crates in each way that arguments can have them. Its methods return how many they have got.
type Dock interface {
	grains.Keyed[string]
	List(ctx context.Context, crates []Crate) (int, error)
	Pointers(ctx context.Context, crates []*Crate) (int, error)
	Map(ctx context.Context, crates map[int]Crate) (int, error)
	Loads(ctx context.Context, loads []Load) (int, error)
	Stack(ctx context.Context, s *Stack) error
	Label(ctx context.Context, l Labels) error
	Each(ctx context.Context, crates []Crate) iter.Seq2[int, error]
	//grain:durable
	Later(ctx context.Context, crates []Crate) error
}

type dock struct{ grains.Implements[Dock] }

func (*dock) List(_ context.Context, crates []Crate) (int, error)      { return len(crates), nil }
func (*dock) Pointers(_ context.Context, crates []*Crate) (int, error) { return len(crates), nil }
func (*dock) Map(_ context.Context, crates map[int]Crate) (int, error) { return len(crates), nil }
func (*dock) Loads(_ context.Context, loads []Load) (int, error)       { return len(loads), nil }
func (*dock) Stack(context.Context, *Stack) error                      { return nil }
func (*dock) Label(context.Context, Labels) error                      { return nil }
func (*dock) Later(context.Context, []Crate) error                     { return nil }

func (*dock) Each(_ context.Context, crates []Crate) iter.Seq2[int, error] {
	return func(yield func(int, error) bool) { yield(len(crates), nil) }
}

// Arrivals has loads as its events.
var Arrivals = stream.Of[Load]("arrivals")

func ship(context.Context, grains.Caller, *Load) error { return nil }

// Shipping has a load as its data.
var Shipping = txn.Saga("shipping", txn.Step(ship, nil))

// Variables that have crates.
var (
	Yard  = variable.Set[Crate]("yard")
	Holds = variable.ORMap[string, *crdt.ValueStore[Load]]("holds")
)
