package mesh_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	overlayhost "github.com/martinelli-go/martinelli/cluster/overlay/host"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAnOldCopyLosesNothingAndBringsNothingBack(t *testing.T) {
	simulate(t, mesh.Config{Grains: app(Recommend.Kind())}, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(4)
		write := func(id machine.NodeID, add, remove string) {
			require.NoError(t, Favorites.At(w.Node(id), "al").Change(ctx, []string{add}, []string{remove}))
			require.NoError(t, Shown.At(w.Node(id), "wine").Add(ctx, 1))
		}

		require.NoError(t, Favorites.At(w.Node(1), "bo").Add(ctx, "rioja"))
		write(2, "old", "")
		w.settle()
		backup := w.Disk(2).Copy()
		write(3, "unsent", "")
		w.sim.Crash(3)
		write(2, "newer", "old")
		w.sim.RunFor(2 * time.Hour) // the overlay has forgotten node 3

		w.sim.Restart(3)
		for _, id := range []machine.NodeID{2, 4} { // both from one copy
			w.restart(id, func(c *mesh.Config) { c.Store = backup.Copy() })
			shows(t, Favorites.At(w.Node(id), "al"), "old")
			write(id, id.String(), "")
		}

		w.settle()
		for _, id := range w.sim.Nodes() {
			shows(t, Tips.At(w.Node(id), "bo"), "unsent", "newer", "n2", "n4")
			counts(t, w.Node(id), "wine", 5)
		}
	})
}

func TestAnInvariantActsOnceAtEachNode(t *testing.T) {
	var acts []uint64
	count := dataflow.Invariant("count", Shown, variable.AtLeast(1), func(ctx context.Context, c grains.Caller, _ string) error {
		acts = append(acts, dataflow.CrossingOf(ctx).Amount)
		return nil
	})

	simulate(t, mesh.Config{Grains: app(count.Kind())}, func(ctx context.Context, t *testing.T, w *world) {
		w.changes[3] = wants(mesh.Variable(Ads))
		w.Grow(3)

		for range 2 {
			require.NoError(t, Shown.At(w.Node(1), "wine").Add(ctx, 1))
			w.settle()
			w.restart(2, nil)
		}

		require.NoError(t, Shown.At(w.Node(w.Add(1)), "wine").Add(ctx, 1))
		w.settle()
		require.Equal(t, []uint64{1, 1, 3}, acts, "a newcomer catches up first")
	})
}

// withNotes is the application with a further variable, as generated code describes it.
func withNotes(notes grains.Kind, element string) []grains.Kind {
	return wire.WithSchema(&wire.Schema{
		Kinds: []wire.KindSchema{{Name: "notes", Is: wire.IsVariable, Parts: []wire.PartSchema{{Is: wire.IsValue, Types: []string{"set"}}}}},
		Types: map[string]wire.TypeSchema{"set": {Class: "Set", Of: []string{element}}},
	}, app(notes))
}

func TestBuildsSideBySide(t *testing.T) {
	notes := variable.Set[string]("notes")
	numbers := variable.Set[uint64]("notes")
	next := withNotes(variable.SetKind(notes, text), "string")
	retyped := withNotes(variable.SetKind(numbers, wire.UintCodec[uint64]()), "uint64")
	upgrade := func(c *mesh.Config) { c.Grains = next }
	simulate(t, mesh.Config{Grains: app(), Overlay: overlay.Config{Membership: overlay.FullMesh}}, func(ctx context.Context, t *testing.T, w *world) {
		w.changes[2], w.changes[3], w.changes[4] = upgrade, upgrade, func(c *mesh.Config) { c.Grains = retyped }
		w.Grow(4)
		require.NoError(t, notes.On(w.Node(3)).Add(ctx, "hello"))
		require.NoError(t, numbers.On(w.Node(4)).Add(ctx, 7))
		require.NoError(t, Ads.On(w.Node(4)).Add(ctx, "wine"))
		w.settle()
		shows(t, notes.On(w.Node(2)), "hello")
		shows(t, Ads.On(w.Node(1)), "wine")
		require.ErrorContains(t, warningsOf(w.Node(1)), "notes, which this build lacks")
		require.ErrorContains(t, warningsOf(w.Node(4)), "under a new name")
		require.Panics(t, func() { w.restart(4, upgrade) }, "its store has the other type")

		w.sim.Crash(4)

		w.restart(3, nil)
		require.Equal(t, 1, w.Node(3).Status().Dormant)
		w.restart(3, upgrade)
		shows(t, notes.On(w.Node(3)), "hello")
		w.restart(1, upgrade)
		w.settle()
		shows(t, notes.On(w.Node(1)), "hello")
		require.NoError(t, warningsOf(w.Node(1)))
	})
}

func TestAnOldBuildKeepsAndForwardsFieldsThatItLacks(t *testing.T) {
	type note struct{ Title, Colour byte }
	notes := variable.Set[note]("notes")
	knowing := func(fields int) []grains.Kind {
		return app(variable.SetKind(notes, wire.Codec[note]{
			Append: func(b []byte, n note) []byte {
				return append(b, []byte{1 << 3, n.Title, 2 << 3, n.Colour}[:2*fields]...)
			},
			Decode: func(b []byte) (note, error) {
				var known [4]byte
				copy(known[:2*fields], b)
				return note{known[1], known[3]}, nil
			},
		}))
	}

	simulate(t, mesh.Config{Grains: knowing(2), Overlay: overlay.Config{Membership: overlay.Static}}, func(ctx context.Context, t *testing.T, w *world) {
		w.changes[2] = func(c *mesh.Config) { c.Grains = knowing(1) }
		w.Add(w.Add(w.Add()))
		want := []note{{1, 7}, {2, 8}}
		for _, n := range want { // the first by comparing, the second as a novelty
			require.NoError(t, notes.On(w.Node(1)).Add(ctx, n))
			w.settle()
		}

		w.restart(2, nil)
		for _, id := range w.sim.Nodes() {
			all, err := notes.On(w.Node(id)).All(ctx)
			require.NoError(t, err)
			require.ElementsMatch(t, want, slices.Collect(all))
		}
	})
}

func TestMeshesDoNotMix(t *testing.T) {
	t.Parallel()

	c := local()
	c.Dir = t.TempDir()
	ours := open(t, c)
	other := local()
	require.NoError(t, Ads.On(ours).Add(t.Context(), "wine"))
	other.Name = "other"
	other.Join = ours.Addr()
	stranger := open(t, other)
	soon(t, func(t *assert.CollectT) { require.ErrorAs(t, warningsOf(stranger), new(*overlayhost.Foreign)) })
	shows(t, Ads.On(stranger))
	require.NoError(t, errors.Join(stranger.Close(), ours.Close()))

	c.Name = "other"
	_, err := mesh.Open(t.Context(), c)
	require.ErrorContains(t, err, `belongs to the mesh "test"`)
}

func TestAFullStore(t *testing.T) {
	simulate(t, mesh.Config{Grains: app()}, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(2)
		n := w.Node(1)
		w.Disk(1).Limit(1)
		var once variable.Once
		require.ErrorIs(t, Shown.At(n, "wine").AddOnce(ctx, &once, 1), grains.ErrUnknown)
		require.ErrorIs(t, Shown.At(n, "wine").Add(ctx, 100), grains.ErrNotExecuted)
		require.NoError(t, Shown.At(w.Node(2), "wine").Add(ctx, 10))

		w.settle()
		require.ErrorIs(t, warningsOf(n), store.ErrFull)
		w.Disk(1).Limit(0)
		require.NoError(t, Shown.At(n, "wine").AddOnce(ctx, &once, 1))
		require.NoError(t, warningsOf(n))
		w.restart(1, nil)
		counts(t, w.Node(1), "wine", 11)
	})
}

type stalling struct {
	*store.Memory
	sync.Mutex
}

func (s *stalling) Write(ctx context.Context, batch []store.Record, durable bool) error {
	s.Lock()
	defer s.Unlock()
	return s.Memory.Write(ctx, batch, durable)
}

func TestAStalledStoreHoldsUpOnlyItsWriters(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	c := local()
	disk := &stalling{Memory: store.NewMemory()}
	other := open(t, c)
	c.Store = disk
	c.Join = other.Addr()
	n := open(t, c)

	disk.Lock()
	var writers sync.WaitGroup
	var done atomic.Int64
	for range 20 {
		writers.Go(func() {
			assert.NoError(t, Shown.At(n, "wine").Add(ctx, 1))
			done.Add(1)
		})
	}
	require.NoError(t, Shown.At(other, "wine").Await(ctx, 20))
	require.Zero(t, done.Load())
	disk.Unlock()

	writers.Wait()
	c.Store = disk.Copy()
	c.Join = ""
	counts(t, open(t, c), "wine", 20)
}

func TestStoredRecordsOpen(t *testing.T) {
	t.Parallel()

	c := local()
	disk := store.NewMemory()
	first := store.Record{Key: "v\x05shownwine\x00\x00\x00\x00", Value: []byte{8, 1, 18, 4, 8, 5, 16, 2}}
	require.NoError(t, disk.Write(t.Context(), []store.Record{
		{Key: "!mesh", Value: []byte("\x01test")}, {Key: "c\x08withdrawwine", Value: []byte{8, 1}}, {Key: "d\x05shownwine", Value: []byte{}}, first,
		{Key: "v\x05shownwine\x00\x00\x00\x01", Value: []byte{8, 1, 18, 4, 8, 6, 16, 3}},
	}, true))

	c.Store = disk.Copy()
	counts(t, open(t, c), "wine", 5)
	narrow := local()
	narrow.Store = disk.Copy()
	narrow.Interest = []mesh.Interest{mesh.Variable(Ads)}
	require.Zero(t, open(t, narrow).Status().Undelivered)

	for says, damage := range map[string]store.Record{
		"is damaged": {Key: first.Key}, "no node of a mesh": {Key: "!mesh"}, "newer release": {Key: "!mesh", Value: []byte("\x02test")},
		"does not fit": {Key: first.Key, Value: []byte{9}},
	} {
		c.Store = disk.Copy()
		require.NoError(t, c.Store.Write(t.Context(), []store.Record{damage}, true))
		_, err := mesh.Open(t.Context(), c)
		require.ErrorContains(t, err, says)
	}
}

func TestABadProcessHoldsUpOnlyItsKey(t *testing.T) {
	t.Parallel()

	var fixed atomic.Bool
	n := open(t, local(dataflow.ForEach("bad", Favorites, func(ctx context.Context, t *dataflow.Turn, user string) error {
		switch {
		case strings.HasPrefix(user, "hangs"):
			<-ctx.Done()
		case user == "panics" && !fixed.Load():
			panic("corked")
		}

		return Ads.On(t).Add(ctx, user)
	}).Kind()))

	for i := range 20 {
		require.NoError(t, Favorites.At(n, fmt.Sprint("hangs", i)).Add(t.Context(), "x"))
	}

	require.NoError(t, errors.Join(Favorites.At(n, "panics").Add(t.Context(), "x"), Favorites.At(n, "good").Add(t.Context(), "x")))
	soon(t, func(t *assert.CollectT) {
		shows(t, Ads.On(n), "good")
		require.ErrorContains(t, warningsOf(n), "corked")
	})

	fixed.Store(true)
	soon(t, func(t *assert.CollectT) {
		shows(t, Ads.On(n), "good", "panics")
		require.NoError(t, warningsOf(n))
	})
}

func TestAProcessThatFeedsItselfIsPaced(t *testing.T) {
	restless := dataflow.ForEach("restless", Shown, func(ctx context.Context, t *dataflow.Turn, ad string) error { return Shown.At(t, ad).Add(ctx, 1) })
	simulate(t, mesh.Config{Grains: app(restless.Kind()), Period: time.Second}, func(ctx context.Context, t *testing.T, w *world) {
		require.NoError(t, Shown.At(w.Node(w.Add()), "wine").Add(ctx, 1))
		w.sim.RunFor(10 * time.Second)
		counts(t, w.Node(1), "wine", 1+4*10)
	})
}

func TestLimitsAndWhatNeedsSilos(t *testing.T) {
	budget := variable.BoundedCounter("budget")
	old := variable.Set[string]("old")
	kinds := app(variable.BoundedCounterKind(budget), variable.SetKind(old, text), dataflow.Move("move", old, Ads, strings.ToLower).Kind())
	simulate(t, mesh.Config{Grains: kinds}, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(2)
		n := w.Node(1)
		key := strings.Repeat("k", mesh.MaxKey)
		element := strings.Repeat("e", mesh.MaxChange-16)
		require.NoError(t, Favorites.At(n, key).Add(ctx, element))
		require.ErrorIs(t, Favorites.At(n, key+"k").Add(ctx, "x"), grains.ErrTooLarge)
		require.ErrorIs(t, Favorites.At(n, key).Add(ctx, element+key), grains.ErrTooLarge)
		require.ErrorIs(t, budget.On(n).Add(ctx, 1), mesh.ErrUnsupported)
		require.ErrorIs(t, Ads.On(n).Add(variable.WithLevel(ctx, variable.Majority), "x"), mesh.ErrUnsupported)
		require.ErrorIs(t, Ads.On(n).Add(variable.WithSession(ctx, new(variable.Session)), "x"), mesh.ErrUnsupported)

		w.settle()
		require.ErrorContains(t, warningsOf(n), "or moves")
		w.restart(2, nil)
		shows(t, Favorites.At(w.Node(2), key), element)
	})
}

func TestWrongSettingsAreNamed(t *testing.T) {
	t.Parallel()
	for field, spoil := range map[string]func(*mesh.Config){
		"Name":     func(c *mesh.Config) { c.Name = "" },
		"Grains":   func(c *mesh.Config) { c.Grains = nil },
		"Interest": wants(mesh.Variable(variable.GCounter("unknown"))),
		"Period":   func(c *mesh.Config) { c.Period = 5 },
		"Join":     func(c *mesh.Config) { c.Join = "file:" },
		"Listen":   func(c *mesh.Config) { c.Listen = "" },
		"TLS":      func(c *mesh.Config) { c.TLS.CA = "alone.pem" },
	} {
		c := local()
		spoil(&c)
		_, err := mesh.Open(t.Context(), c)
		var wrong *mesh.ConfigError
		require.ErrorAs(t, err, &wrong, field)
		require.Equal(t, field, wrong.Field)
	}
}

func TestTheStoreGrowsWithWhatLivesAndWithRunsThatWrite(t *testing.T) {
	simulate(t, mesh.Config{Grains: app()}, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(1)
		for i := range 2000 {
			require.NoError(t, Ads.On(w.Node(1)).Change(ctx, []string{fmt.Sprint(i + 1)}, []string{fmt.Sprint(i)}))
		}

		require.Less(t, w.Disk(1).Size(), 100)
		const runs = 200
		for range runs {
			w.restart(1, nil)
			n := w.Node(1)
			require.NoError(t, errors.Join(Shown.At(n, "wine").Add(ctx, 1), Ads.On(n).Add(ctx, "x"), Ads.On(n).Remove(ctx, "x")))
		}

		counts(t, w.Node(1), "wine", runs)
		for _, id := range []wire.ID{wire.NewID("shown", "wine"), wire.NewID("ads", "")} {
			require.NoError(t, wire.Of(w.Node(1)).Read(ctx, id, func(o wire.Object) { assert.Less(t, len(o.State()), 17*runs, id) }))
		}

		require.Less(t, w.Disk(1).Size(), 2*2*17*runs)
	})
}

func TestAnAmountBeyondTheRowIsRefused(t *testing.T) {
	simulate(t, mesh.Config{Grains: app()}, func(ctx context.Context, t *testing.T, w *world) {
		const half = 1 << 63
		w.Grow(2)
		n := w.Node(1)
		require.NoError(t, Shown.At(n, "ad").Add(ctx, half))
		require.ErrorIs(t, Shown.At(n, "ad").Add(ctx, half), grains.ErrTooLarge)

		counts(t, n, "ad", half)
	})
}
