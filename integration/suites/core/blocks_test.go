package core

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// One variable of each type that observes what it changes.
var (
	inSet      = variable.Set[string]("order.set")
	inRWSet    = variable.RWSet[string]("order.rwset")
	inRegister = variable.Register[string]("order.register")
	inMap      = variable.Map[string, string]("order.map")
	inMV       = variable.MVRegister[string]("order.mv")
	inEW       = variable.EWFlag("order.ew")
	inDW       = variable.DWFlag("order.dw")
	inReset    = variable.Of[*crdt.ResetCounter]("order.reset")
	inBounded  = variable.BoundedCounter("order.bounded")
	inORMap    = variable.ORMap[string, *crdt.CounterStore]("order.ormap")
	inDraft    = variable.Of[*crdt.Set[string]]("order.draft")
	inText     = variable.Text("order.text")
	inList     = variable.List[string]("order.list")
	inMovable  = variable.MovableList[string]("order.movable")
	inCounter  = variable.Counter("order.counter")
)

func orderKinds() []grains.Kind {
	text := wire.StringCodec[string]()
	return []grains.Kind{
		variable.SetKind(inSet, text), variable.RWSetKind(inRWSet, text), variable.RegisterKind(inRegister, text),
		variable.MapKind(inMap, text, text), variable.MVRegisterKind(inMV, text), variable.EWFlagKind(inEW), variable.DWFlagKind(inDW),
		variable.OfKind(inReset, crdt.CodecOf(crdt.DecodeResetCounter)), variable.BoundedCounterKind(inBounded),
		variable.ORMapKind(inORMap, text, crdt.CounterStoreCodec()), variable.OfKind(inDraft, crdt.SetCodec(text)), variable.CounterKind(inCounter),
		variable.TextKind(inText), variable.ListKind(inList, text), variable.MovableListKind(inMovable, text),
	}
}

// change is what is done and undone, or done first and last, with what a reader sees after each.
type change struct {
	name        string
	first, then func(ctx context.Context, at variable.Place) error
	read        func(ctx context.Context, at variable.Place) (string, error)
	one, two    string
}

func changes() []change {
	return []change{
		{"set", func(ctx context.Context, at variable.Place) error { return inSet.On(at).Add(ctx, "x") },
			func(ctx context.Context, at variable.Place) error { return inSet.On(at).Remove(ctx, "x") },
			func(ctx context.Context, at variable.Place) (string, error) {
				all, err := inSet.On(at).All(ctx)
				return fmt.Sprint(slices.Collect(all)), err
			}, "[x]", "[]"},
		{"rwset", func(ctx context.Context, at variable.Place) error { return inRWSet.On(at).Remove(ctx, "x") },
			func(ctx context.Context, at variable.Place) error { return inRWSet.On(at).Add(ctx, "x") },
			func(ctx context.Context, at variable.Place) (string, error) {
				all, err := inRWSet.On(at).All(ctx)
				return fmt.Sprint(slices.Collect(all)), err
			}, "[]", "[x]"},
		{"register", func(ctx context.Context, at variable.Place) error { return inRegister.On(at).Set(ctx, "z") },
			func(ctx context.Context, at variable.Place) error { return inRegister.On(at).Set(ctx, "a") },
			func(ctx context.Context, at variable.Place) (string, error) {
				v, _, err := inRegister.On(at).Value(ctx)
				return v, err
			}, "z", "a"},
		{"map", func(ctx context.Context, at variable.Place) error { return inMap.On(at).Set(ctx, "k", "v") },
			func(ctx context.Context, at variable.Place) error { return inMap.On(at).Remove(ctx, "k") },
			func(ctx context.Context, at variable.Place) (string, error) {
				_, held, err := inMap.On(at).Get(ctx, "k")
				return fmt.Sprint(held), err
			}, "true", "false"},
		{"mvregister", func(ctx context.Context, at variable.Place) error { return inMV.On(at).Set(ctx, "z") },
			func(ctx context.Context, at variable.Place) error { return inMV.On(at).Set(ctx, "a") },
			func(ctx context.Context, at variable.Place) (string, error) {
				vs, err := inMV.On(at).Values(ctx)
				return fmt.Sprint(vs), err
			}, "[z]", "[a]"},
		{"ewflag", func(ctx context.Context, at variable.Place) error { return inEW.On(at).Enable(ctx) },
			func(ctx context.Context, at variable.Place) error { return inEW.On(at).Disable(ctx) },
			func(ctx context.Context, at variable.Place) (string, error) {
				on, err := inEW.On(at).On(ctx)
				return fmt.Sprint(on), err
			}, "true", "false"},
		{"dwflag", func(ctx context.Context, at variable.Place) error { return inDW.On(at).Disable(ctx) },
			func(ctx context.Context, at variable.Place) error { return inDW.On(at).Enable(ctx) },
			func(ctx context.Context, at variable.Place) (string, error) {
				on, err := inDW.On(at).On(ctx)
				return fmt.Sprint(on), err
			}, "false", "true"},
		{"resetcounter", func(ctx context.Context, at variable.Place) error {
			return inReset.On(at).Mutate(ctx, func(c *crdt.ResetCounter, as *crdt.Minter) (*crdt.ResetCounter, error) {
				return c.Add(as.Actor, 5), nil
			})
		}, func(ctx context.Context, at variable.Place) error {
			return inReset.On(at).Mutate(ctx, func(c *crdt.ResetCounter, _ *crdt.Minter) (*crdt.ResetCounter, error) { return c.Reset(), nil })
		}, func(ctx context.Context, at variable.Place) (string, error) {
			c, err := inReset.On(at).Value(ctx)
			return fmt.Sprint(c.Value()), err
		}, "5", "0"},
		{"ormap", func(ctx context.Context, at variable.Place) error {
			return inORMap.On(at).Update(ctx, "k", func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 1) })
		}, func(ctx context.Context, at variable.Place) error { return inORMap.On(at).Remove(ctx, "k") },
			func(ctx context.Context, at variable.Place) (s string, err error) {
				err = inORMap.On(at).Read(ctx, func(m *crdt.ORMap[string, *crdt.CounterStore]) { s = fmt.Sprint(m.Len()) })
				return s, err
			}, "1", "0"},
		{"draft", func(ctx context.Context, at variable.Place) error {
			return inDraft.On(at).Mutate(ctx, func(s *crdt.Set[string], as *crdt.Minter) (*crdt.Set[string], error) { return s.Add(as, "x"), nil })
		}, func(ctx context.Context, at variable.Place) error {
			return inDraft.On(at).Mutate(ctx, func(s *crdt.Set[string], _ *crdt.Minter) (*crdt.Set[string], error) { return s.Remove("x"), nil })
		}, func(ctx context.Context, at variable.Place) (string, error) {
			s, err := inDraft.On(at).Value(ctx)
			return fmt.Sprint(s.Len()), err
		}, "1", "0"},
		{"text", func(ctx context.Context, at variable.Place) error { return inText.On(at).Append(ctx, "xy") },
			func(ctx context.Context, at variable.Place) error { return inText.On(at).Splice(ctx, 0, 2, "") },
			func(ctx context.Context, at variable.Place) (string, error) { return inText.On(at).Value(ctx) }, "xy", ""},
		{"list", func(ctx context.Context, at variable.Place) error { return inList.On(at).Append(ctx, "x") },
			func(ctx context.Context, at variable.Place) error { return inList.On(at).Remove(ctx, 0, 1) },
			func(ctx context.Context, at variable.Place) (string, error) {
				l, err := inList.On(at).Value(ctx)
				return l.String(), err
			}, "[x]", "[]"},
		{"movable", func(ctx context.Context, at variable.Place) error {
			return errors.Join(inMovable.On(at).Append(ctx, "x", "y"), inMovable.On(at).Move(ctx, 0, 1))
		}, func(ctx context.Context, at variable.Place) error {
			return inMovable.On(at).RemoveFunc(ctx, func(string) bool { return true })
		}, func(ctx context.Context, at variable.Place) (string, error) {
			l, err := inMovable.On(at).Value(ctx)
			return l.String(), err
		}, "[y x]", "[]"},
	}
}

// Of two consecutive transactions the later wins, whichever replicas they are prepared at, and each transaction sees its own
// changes.
func TestBlocksChangeVariablesInOrder(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, orderKinds())
	places := []grains.Caller{c.Silo(0), c.Silo(1), c.Client}
	for _, v := range changes() {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()

			ctx := within(t, time.Minute)
			read := func(ctx context.Context, at variable.Place, want string) {
				got, err := v.read(ctx, at)
				require.NoError(t, err)
				require.Equal(t, want, got)
			}

			for i := range 20 {
				one, two := places[i%3], places[i/3%3]
				require.NoError(t, txn.Atomic(ctx, one, func(ctx context.Context) error { return v.first(ctx, one) }))
				require.NoError(t, txn.Atomic(ctx, two, func(ctx context.Context) error { return v.then(ctx, two) }))
				read(ctx, two, v.two)

				require.NoError(t, txn.Atomic(ctx, two, func(ctx context.Context) error {
					require.NoError(t, v.first(ctx, two))
					read(ctx, two, v.one)
					require.NoError(t, v.then(ctx, two))
					read(ctx, two, v.two)
					return nil
				}))

				read(ctx, two, v.two)
			}
		})
	}
}
