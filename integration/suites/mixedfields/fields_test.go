package mixedfields

import (
	"context"
	"iter"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
	"github.com/martinelli-go/martinelli/txn"
)

var (
	tax31  = after.Task{Title: "tax", Due: 31}
	taxZip = after.Task{Title: "tax", At: after.Place{Zip: "9000"}}
	huge   = after.Task{Title: "huge", Size: 1 << 40}
	tax    = before.Task{Title: "tax"}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func list[T any](all iter.Seq[T], err error) []T { return slices.Collect(must(all, err)) }

type tasks = *crdt.SetStore[after.Task]

// write puts a task into every variable that can hold many.
func write(ctx context.Context, p variable.Place, task after.Task) error {
	for _, err := range []error{
		after.Set.On(p).Add(ctx, task), after.RWSet.On(p).Add(ctx, task), after.GSet.On(p).Add(ctx, task), after.Map.On(p).Set(ctx, task, task),
		after.Register.On(p).Set(ctx, task), after.Values.On(p).Set(ctx, task),
		after.ORMap.On(p).Update(ctx, task, func(s tasks, as *crdt.Minter) crdt.Change[tasks] { return s.Add(as, task) }),
		after.Cards.At(p, "ada").Mutate(ctx, func(c *after.Card, as *crdt.Minter) (*after.Card, error) {
			return &after.Card{Tasks: c.Tasks.Add(as, task)}, nil
		}),
	} {
		if err != nil {
			return err
		}
	}

	return nil
}

// holds checks that a place shows what write was given.
func holds(t *testing.T, p variable.Place, want ...after.Task) {
	t.Helper()

	ctx := t.Context()
	last := want[len(want)-1]
	require.ElementsMatch(t, want, list(after.Set.On(p).All(ctx)))
	require.ElementsMatch(t, want, list(after.RWSet.On(p).All(ctx)))
	require.ElementsMatch(t, want, list(after.GSet.On(p).All(ctx)))
	require.ElementsMatch(t, want, slices.Collect(must(after.Cards.At(p, "ada").Value(ctx)).Tasks.All()))
	require.Equal(t, []after.Task{last}, must(after.Values.On(p).Values(ctx)))

	value, _, err := after.Register.On(p).Value(ctx)
	require.Equal(t, last, must(value, err))
	entries := maps.Collect(must(after.Map.On(p).All(ctx)))
	require.Len(t, entries, len(want))

	require.NoError(t, after.ORMap.On(p).Read(ctx, func(m *crdt.ORMap[after.Task, tasks]) {
		require.Equal(t, len(want), m.Len())
		for _, task := range want {
			under, _ := m.Get(task)
			require.Equal(t, []after.Task{task}, slices.Collect(under.All()))
			require.Equal(t, task, entries[task])
		}
	}))
}

func hold(t *testing.T, d *graintest.Device, names ...string) {
	t.Helper()
	for _, name := range names {
		require.NoError(t, d.Hold(t.Context(), named(name)))
	}
}

// named is a variable of either build.
type named string

func (n named) ID() wire.ID {
	if n == "cards" {
		return wire.NewID("cards", "ada")
	}
	return wire.NewID(string(n), "")
}

var everything = []string{"set", "rwset", "gset", "register", "values", "map", "ormap", "cards"}

// A new client, its transaction and a new device write through silos that are all old, and that put their variables to rest.
func TestOldReplicasKeepWhatNewWritersWrote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: after.Grains(), IdleAfter: 2 * time.Second})
		for i := range 3 {
			c.Upgrade(i, before.Shared())
		}

		phone := c.Device("ada")
		old := c.DeviceWith("bob", edge.Config{Grains: before.Shared()})
		hold(t, phone, everything...)
		hold(t, old, everything...)
		require.NoError(t, write(ctx, c, tax31))
		time.Sleep(time.Second)
		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return write(ctx, c, huge) }))

		time.Sleep(time.Second)
		require.NoError(t, write(ctx, phone, taxZip))
		require.NoError(t, phone.Flush(ctx))
		time.Sleep(6 * time.Second)

		holds(t, c, tax31, huge, taxZip)
		require.True(t, must(after.Set.On(c).Contains(ctx, huge)))
		require.False(t, must(after.Set.On(c).Contains(ctx, after.Task{Title: "tax"})))
		require.Equal(t, 3, must(after.Set.On(c).Len(ctx)))

		for _, p := range []variable.Place{c.Silo(0), old} {
			require.Equal(t, []before.Task{tax}, list(before.Set.On(p).All(ctx)))
			require.Equal(t, 1, must(before.Set.On(p).Len(ctx)))
		}

		require.NoError(t, after.Set.On(c).Remove(ctx, after.Task{Title: "tax"}), "it is not there")
		require.NoError(t, after.RWSet.On(c).Remove(ctx, after.Task{Title: "tax"}))
		require.NoError(t, after.Map.On(c).Remove(ctx, after.Task{Title: "tax"}))

		old.Disconnect()
		old.Upgrade(after.Shared())
		holds(t, old, tax31, huge, taxZip)

		for i := range 3 {
			c.Upgrade(i, after.Grains())
			holds(t, c.Silo(i), tax31, huge, taxZip)
		}
	})
}

// The client is old, and all replicas are new.
func TestAnOldClientRemovesWhatItSaw(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 1, before.Grains())
		c.Upgrade(0, after.Grains())
		silo := c.Silo(0)
		rent := after.Task{Title: "rent", Due: 1}
		for _, task := range []after.Task{tax31, taxZip, rent, huge} {
			require.NoError(t, write(ctx, silo, task))
		}

		next, stop := iter.Pull2(before.Set.On(c).Watch(ctx, nil))
		defer stop()

		change, err, _ := next()
		require.Equal(t, []before.Task{tax, {Title: "rent"}}, must(change, err).Added)
		require.Equal(t, 2, must(before.Set.On(c).Len(ctx)))
		require.True(t, must(before.Set.On(c).Contains(ctx, tax)))
		require.True(t, must(before.GSet.On(c).Contains(ctx, tax)))
		require.True(t, must(before.RWSet.On(c).Contains(ctx, tax)))

		for _, key := range []before.Task{tax, {Title: "rent"}} {
			value, _, err := before.Map.On(c).Get(ctx, key)
			require.Equal(t, key, must(value, err))
		}

		_, set, err := before.Register.On(c).Value(ctx)
		require.False(t, must(set, err), "its Size does not fit")

		require.NoError(t, before.Set.On(c).Add(ctx, tax))
		require.Equal(t, 5, must(after.Set.On(silo).Len(ctx)), "an add has replaced other bytes")
		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return before.Set.On(c).Remove(ctx, tax) }))
		require.NoError(t, before.RWSet.On(c).Remove(ctx, tax))
		require.NoError(t, before.Map.On(c).Remove(ctx, tax))
		require.NoError(t, before.ORMap.On(c).Remove(ctx, tax))

		change, err, _ = next()
		require.Equal(t, variable.Change[before.Task]{Removed: []before.Task{tax}}, must(change, err))
		left := []after.Task{rent, huge}
		require.ElementsMatch(t, left, list(after.Set.On(silo).All(ctx)))
		require.ElementsMatch(t, left, list(after.RWSet.On(silo).All(ctx)))
		require.ElementsMatch(t, left, slices.Collect(maps.Keys(maps.Collect(must(after.Map.On(silo).All(ctx))))))
		require.NoError(t, after.ORMap.On(silo).Read(ctx, func(m *crdt.ORMap[after.Task, tasks]) { require.Equal(t, 2, m.Len()) }))

		noted := before.Task{Title: "noted", Note: "the new build has no notes"}
		require.NoError(t, before.Set.On(c).Add(ctx, noted))
		require.Contains(t, list(before.Set.On(c).All(ctx)), noted)
		require.NoError(t, after.Set.On(silo).Remove(ctx, after.Task{Title: "noted"}))
		require.False(t, must(before.Set.On(c).Contains(ctx, noted)))
	})
}

func TestAValueThatEmbedsUnknownKeepsNewFields(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 1, before.Grains())
		c.Upgrade(0, after.Grains())
		red := after.Label{Text: "urgent", Colour: "red"}
		blue := after.Label{Text: "urgent", Colour: "blue"}
		require.NoError(t, after.Labels.On(c.Silo(0)).Set(ctx, "tax", red))

		label, _, err := before.Labels.On(c).Get(ctx, "tax")
		require.NoError(t, err)
		label.Text = "late"
		require.NoError(t, before.Labels.On(c).Set(ctx, "tax", label))
		changed, _, err := after.Labels.On(c.Silo(0)).Get(ctx, "tax")
		require.Equal(t, after.Label{Text: "late", Colour: "red"}, must(changed, err))

		require.NoError(t, after.LabelSet.On(c.Silo(0)).Add(ctx, red, blue))
		require.NoError(t, before.LabelSet.On(c).Remove(ctx, list(before.LabelSet.On(c).All(ctx))[0]))
		require.Equal(t, []after.Label{blue}, list(after.LabelSet.On(c.Silo(0)).All(ctx)))
	})
}

func visit(ctx context.Context, p variable.Place) error {
	return after.Cards.At(p, "ada").Mutate(ctx, func(c *after.Card, as *crdt.Minter) (*after.Card, error) {
		return &after.Card{Visits: c.Visits.Add(as.Actor, 1), Tags: c.Tags.Add(as, "regular")}, nil
	})
}

func TestAStructOfLatticesGetsAField(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 3, after.Grains())
		c.Upgrade(0, before.Shared())
		c.Upgrade(1, before.Shared())
		phone := c.Device("ada")
		old := c.DeviceWith("bob", edge.Config{Grains: before.Shared()})
		hold(t, phone, "cards")
		hold(t, old, "cards")

		for range 5 {
			require.NoError(t, visit(ctx, c), "the one replica that has the field takes it")
		}

		err := txn.Atomic(ctx, c, func(ctx context.Context) error { return visit(ctx, c) })
		require.ErrorContains(t, err, "cards (field 3)", "two silos could not apply the block")
		require.ErrorAs(t, err, new(*variable.NotEverywhere))
		require.NoError(t, visit(ctx, phone))
		require.NoError(t, before.Cards.At(old, "ada").Mutate(ctx, func(c *before.Card, as *crdt.Minter) (*before.Card, error) {
			return &before.Card{Tasks: c.Tasks.Add(as, tax)}, nil
		}))
		require.NoError(t, old.Flush(ctx))

		time.Sleep(25 * time.Second)
		hash := must(after.Cards.At(c.Silo(2), "ada").Value(ctx)).Hash()
		for i := range 2 {
			require.Equal(t, hash, must(before.Cards.At(c.Silo(i), "ada").Value(ctx)).Hash(), "silo %d would be repaired again and again", i)
		}

		old.Disconnect()
		old.Upgrade(after.Shared())
		require.EqualValues(t, 5, must(after.Cards.At(old, "ada").Value(ctx)).Visits.Value())

		c.Upgrade(0, after.Grains())
		c.Upgrade(1, after.Grains())
		require.NoError(t, phone.Flush(ctx))
		require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return visit(ctx, c) }))
		time.Sleep(2 * time.Second)

		for _, p := range []variable.Place{c.Silo(0), c.Silo(1), c.Silo(2), phone} {
			card := must(after.Cards.At(p, "ada").Value(ctx))
			require.EqualValues(t, 7, card.Visits.Value())
			require.Equal(t, 1, card.Tasks.Len())
		}
	})
}

// dropping is the lattice of the set as release 2d1121a has it: it keeps of an element only the first field.
type dropping struct{ wire.NamingLattice }

func (l dropping) New() wire.Object { return dropped{l.NamingLattice.New().(wire.Copyable)} }

type dropped struct{ wire.Copyable }

func (o dropped) Join(delta []byte) ([]byte, error) {
	set, err := crdt.DecodeSet(delta, crdt.Codec[string]{Decode: func(b []byte) (string, error) { return string(b[:2+b[1]]), nil }})
	if err != nil {
		return nil, err
	}
	return o.Copyable.Join(set.Append(nil, crdt.StringCodec[string]()))
}

func droppingBuild() []grains.Kind {
	kinds := before.Shared()
	for i, k := range kinds {
		if k.Name() == "set" {
			kinds[i] = wire.NewVariable("set", wire.VariableKind{Lattice: dropping{k.Variable().Lattice.(wire.NamingLattice)}})
		}
	}

	return kinds
}

func TestReplicasAndDevicesThatLostAFieldGetItBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := graintest.Start(t, 3, droppingBuild())
		c.Upgrade(2, after.Grains())
		idle, behind := c.Device("ada"), c.Device("bob")
		hold(t, idle, "set")
		hold(t, behind, "set")
		require.NoError(t, after.Set.On(c.Silo(2)).Add(ctx, tax31))

		time.Sleep(2 * time.Second)
		behind.Disconnect()
		require.NoError(t, after.Set.On(c.Silo(2)).Add(ctx, taxZip))
		time.Sleep(2 * time.Second)
		idle.Disconnect()

		for _, d := range []*graintest.Device{idle, behind} {
			d.Upgrade(after.Shared())
			require.Equal(t, []after.Task{{Title: "tax"}}, list(after.Set.On(d).All(ctx)))
		}

		c.Upgrade(0, after.Grains())
		c.Upgrade(1, after.Grains())
		time.Sleep(5 * time.Second)

		for i := range 3 {
			require.Equal(t, []after.Task{tax31, taxZip}, list(after.Set.On(c.Silo(i)).All(ctx)), "silo %d", i)
		}

		for _, d := range []*graintest.Device{idle, behind} {
			d.Connect()
			require.NoError(t, d.CatchUp(ctx))
			require.Equal(t, []after.Task{tax31, taxZip}, list(after.Set.On(d).All(ctx)))
		}
	})
}
