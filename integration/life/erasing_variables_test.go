package main

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// onDevice opens a device for a while. It is offline without a silo.
func onDevice(t *testing.T, kept *store.Memory, at *silo.Silo, use func(*edge.Node)) {
	c := edge.Config{Grains: shop.Shared(), Store: kept, Logger: quiet}
	if at != nil {
		c.Sync = "wss://silos/edge"
		c.Dial = func(context.Context, string) (session.Conn, error) { return at.EdgePipe(shop.Customer), nil }
	}

	n, err := edge.Open(t.Context(), c)
	require.NoError(t, err)
	defer func() { require.NoError(t, errors.Join(n.Close(), kept.Open())) }()

	use(n)
}

func requireSet(t *testing.T, set *variable.SetHandle[int64], want ...int64) {
	t.Helper()
	all, err := probe.Sorted(set.All(t.Context()))
	require.NoError(t, err)
	require.ElementsMatch(t, want, all)
}

// restore replaces the cluster by that of a backup.
func (c *onDisks) restore(backup string) {
	c.kill(0, 1, 2)
	for i := range c.configs {
		c.configs[i].DataDir = filepath.Join(c.dir, "restored", fmt.Sprint(i))
	}

	_, err := cluster.RestoreBackup(filepath.Join(c.dir, backup), c.configs[0].DataDir)
	require.NoError(c, err)
	c.start(0, 1, 2)
}

func TestNoFileHasAnErasedVariable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		phone := store.NewMemory()
		full := dataflow.Invariant("full", shop.Poured, variable.AtLeast(1), func(context.Context, grains.Caller, string) error { return nil })
		move := dataflow.MoveEach("moving", shop.List, shop.Secrets, func(_ string, n int64) int64 { return n })
		c := startSomeOnDisks(t, silo.Config{Grains: append(shop.Grains(), full.Kind(), move.Kind()), IdleAfter: time.Second, StateCache: 1000},
			`^(list|steps|secrets|moving|tags|copies|copying|poured|full)$`)
		keys := ada.keys("list", "secrets", "tags", "copies", "poured")
		texts := ada.texts()
		for _, p := range []person{ada, bob} {
			s := c.silos[2]
			require.NoError(t, errors.Join(shop.List.At(s, p.key).Add(ctx, p.number), shop.Poured.At(s, p.key).Add(ctx, 1),
				txn.Atomic(ctx, s, func(ctx context.Context) error { return shop.Tags.At(s, p.key).Add(ctx, p.number) })))
		}
		onDevice(t, phone, c.silos[2], func(n *edge.Node) {
			require.NoError(t, errors.Join(n.Hold(ctx, shop.List.At(n, ada.key)), shop.List.At(n, ada.key).Add(ctx, 1), n.Flush(ctx)))
		})
		onDevice(t, phone, nil, func(n *edge.Node) {
			list := shop.List.At(n, ada.key)
			steps := shop.Steps.At(n, bob.key)
			require.NoError(t, errors.Join(list.Change(ctx, []int64{2}, []int64{1}),
				n.Group(ctx, func(ctx context.Context) error { return errors.Join(steps.Add(ctx, 100), list.Add(ctx, 3)) }), steps.Add(ctx, 7)))
		})
		time.Sleep(3 * time.Second) // the variables rest
		requireSet(t, shop.Secrets.At(c.silos[0], ada.key), 1, ada.number)
		require.Len(t, c.searchBackup("before", texts...), 2)

		c.kill(2)
		time.Sleep(8 * time.Second)
		require.NoError(t, txn.Atomic(ctx, c.silos[0], func(ctx context.Context) error { // the ledger keeps this for the third silo
			return shop.List.At(c.silos[0], ada.key).Add(ctx, 4)
		}))
		done, err := c.erase(keys)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.Equal(t, cluster.Erasure{Deleted: []int{1, 1, 1, 1, 1}, Silos: []string{"a:7000", "b:7000"}, Remains: done.Remains}, done)
		require.Empty(t, c.search("data/a", texts...))
		require.Len(t, c.search("data/c/variables", texts...), 2)

		requireDeleted := func() {
			for _, s := range c.silos {
				requireSet(t, shop.List.At(s, ada.key))
				requireSet(t, shop.Copies.At(s, bob.key), bob.number)
				require.ErrorIs(t, shop.List.At(s, ada.key).Add(ctx, ada.number), variable.ErrDeleted)
			}
		}
		c.start(2) // it learns of the deletions from a snapshot, which has no names
		requireDeleted()
		require.Empty(t, c.search("data/a", texts...))
		_, err = c.erase(keys)
		require.NoError(t, err)

		onDevice(t, phone, c.silos[2], func(n *edge.Node) {
			require.NoError(t, n.CatchUp(ctx))
			_ = n.Flush(ctx) // the refusals are looked at below
			require.Len(t, n.Refused(), 3)
			for _, r := range n.Refused() {
				require.ErrorIs(t, r, variable.ErrDeleted)
			}
			require.ErrorIs(t, shop.List.At(n, ada.key).Add(ctx, 5), variable.ErrDeleted)
			steps, err := shop.Steps.At(n, bob.key).Value(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 7, steps)
		})
		require.NoError(t, phone.Load(ctx, func(_ string, value []byte) error {
			require.NotContains(t, string(value), texts[2])
			return nil
		}))
		require.Empty(t, c.search("data", texts...))
		require.Empty(t, c.searchBackup("after", texts...))

		c.kill(0, 1, 2)
		c.start(0, 1, 2)
		requireDeleted()
		require.Empty(t, c.search("data", texts...))

		c.restore("after")
		requireDeleted()
	})
}

// shredder is a notebook that deletes the copies of a key instead of noting it.
type shredder struct {
	grains.Implements[shop.Notebook]
}

func (*shredder) Lines(context.Context) ([]shop.Line, error) { return nil, nil }

func (s *shredder) Note(ctx context.Context, _ int64, key string) error {
	return shop.Copies.Delete(ctx, s, key)
}

func TestADeletedVariableLeavesViewsProcessesAndDevices(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type entry = flow.Entry[string, int64]
		listing := dataflow.ForEach("listing", shop.Tags, func(ctx context.Context, t *dataflow.Turn, key string) error {
			return shop.Chart.On(t).Assign(ctx, slices.Values([]entry{{Key: key, Value: -1}}))
		})
		ctx := t.Context()
		used := []string{"tags", "steps", "copies", "copying", "positive", "sums", "chart"}
		kinds := slices.DeleteFunc(shop.Grains(), func(k grains.Kind) bool { return !slices.Contains(used, k.Name()) })
		kinds = append(kinds, wire.NewKind("shop.Notebook", wire.KindOptions{},
			func(*wire.Grain) *shredder { return new(shredder) }, shop.NotebookMethods()...))
		c := graintest.StartWith(t, graintest.Config{Grains: append(kinds, listing.Kind()), Silos: 4, Seed: 1})
		s := c.Silo(0)
		tags := shop.Tags.At(c, ada.key)
		require.NoError(t, errors.Join(tags.Add(ctx, 1), shop.Tags.At(c, bob.key).Add(ctx, 2)))

		requireDerived := func(want ...entry) {
			time.Sleep(8 * time.Second)
			all, err := shop.Chart.On(c).All(ctx)
			require.NoError(t, err)
			sums, err := dataflow.On(c, shop.Sums).All(ctx)
			require.NoError(t, err)
			require.ElementsMatch(t, want, slices.AppendSeq(slices.Collect(all), sums))
		}

		requireDerived(entry{Key: ada.key, Value: 1}, entry{Key: ada.key, Value: -1}, entry{Key: bob.key, Value: 2}, entry{Key: bob.key, Value: -1})
		next, stop := iter.Pull2(tags.Watch(ctx, nil))
		defer stop()

		next()

		require.ErrorIs(t, shop.Tags.Delete(ctx, c, ada.key), grains.ErrDenied)
		require.ErrorIs(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return shop.Tags.Delete(ctx, s, ada.key) }), wire.ErrUnsupported)
		var holdAt func(int) // one of the silos is no replica
		holdAt = func(i int) {
			if i == 4 {
				require.ErrorIs(t, txn.Atomic(ctx, s, func(in context.Context) error { // the deletion overtakes the transaction
					return errors.Join(shop.Tags.At(s, ada.key).Add(in, 9), shop.Tags.At(s, bob.key).Add(in, 9), shop.Tags.Delete(ctx, s, ada.key))
				}), variable.ErrDeleted)
				time.Sleep(time.Second)
				return
			}

			onDevice(t, store.NewMemory(), c.Silo(i), func(n *edge.Node) {
				requireSet(t, shop.Tags.At(n, ada.key), 1)
				require.ErrorIs(t, shop.Tags.Delete(ctx, n, ada.key), grains.ErrDenied)
				holdAt(i + 1)
				require.NotContains(t, n.Held(), tags.ID())

				_, err := shop.Tags.At(n, ada.key).Len(ctx)
				require.ErrorIs(t, err, variable.ErrDeleted)
			})
		}

		holdAt(0)
		_, err, _ := next()
		require.ErrorIs(t, err, variable.ErrDeleted)
		require.ErrorIs(t, tags.Add(ctx, 1), variable.ErrDeleted)

		requireSet(t, tags)
		requireDerived(entry{Key: bob.key, Value: 2}, entry{Key: bob.key, Value: -1})
		requireSet(t, shop.Copies.At(c, ada.key))

		// A process goes on although a grain has deleted its output.
		shred := func(ctx context.Context) error { return shop.GetNotebook(c, "shredder").Note(ctx, 0, bob.key) }
		require.ErrorIs(t, txn.Atomic(ctx, c, shred), wire.ErrUnsupported)
		requireSet(t, shop.Copies.At(c, bob.key), 2)
		require.NoError(t, errors.Join(shred(ctx), shop.Tags.At(c, bob.key).Add(ctx, 3)))
		requireDerived(entry{Key: bob.key, Value: 5}, entry{Key: bob.key, Value: -1})
		require.ErrorIs(t, shop.Copies.At(c, bob.key).Add(ctx, 1), variable.ErrDeleted)

		// A validated read does not outlast a deletion, which a silo misses.
		c.Kill(3)
		time.Sleep(8 * time.Second)
		seen, err := txn.AtomicValue(ctx, s, func(in context.Context) (int, error) {
			n, err := shop.Tags.At(s, bob.key).Len(txn.Validate(in))
			return n, errors.Join(err, shop.Steps.At(s, bob.key).Add(in, 1), shop.Tags.Delete(ctx, s, bob.key))
		})
		require.NoError(t, err)
		require.Zero(t, seen)

		c.Restart(3)
		requireDerived()

		for key, err := range shop.Tags.Keys(ctx, c) {
			t.Error("a key is left:", key, err)
		}
	})
}

func TestAnErasedOutputLeavesTheRecordOfItsProcess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var broken atomic.Bool
		offering := dataflow.Process("offering", func(ctx context.Context, t *dataflow.Turn) error {
			if broken.Load() {
				return errors.New("broken")
			}
			return shop.Copies.At(t, ada.key).Assign(ctx, slices.Values([]int64{ada.number}))
		})

		c := startSomeOnDisks(t, silo.Config{Grains: append(shop.Grains(), offering.Kind())}, `^(copies|offering)$`)
		requireSet(t, shop.Copies.At(c.silos[0], ada.key), ada.number)
		broken.Store(true)
		_, err := c.erase(ada.keys("copies"))
		require.ErrorContains(t, err, "process offering still has a record")

		broken.Store(false)
		_, err = c.erase(ada.keys("copies"))
		require.NoError(t, err)
		require.Empty(t, c.searchBackup("after", ada.texts()...))
		require.Empty(t, c.search("data", ada.texts()...))
	})
}

func TestNoFileHasWhatAProcessAssignedToAnErasedVariable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var offer atomic.Int64
		offering := dataflow.Process("offering", func(ctx context.Context, t *dataflow.Turn) error {
			return errors.Join(shop.Copies.At(t, ada.key).Assign(ctx, slices.Values([]int64{ada.number})),
				shop.Copies.At(t, bob.key).Assign(ctx, slices.Values([]int64{offer.Load()})))
		})

		c := startSomeOnDisks(t, silo.Config{Grains: append(shop.Grains(), offering.Kind()), IdleAfter: time.Second}, `^(copies|offering)$`)
		requireSet(t, shop.Copies.At(c.silos[0], ada.key), ada.number)

		for _, p := range []person{{key: "nobody"}, ada} { // the first brings the record into a table
			_, err := c.erase(p.keys("copies"))
			require.NoError(t, err)
		}

		require.Empty(t, c.search("data", ada.texts()...))

		c.kill(0, 1, 2)
		offer.Store(1)
		c.start(0, 1, 2)
		time.Sleep(10 * time.Second)
		requireSet(t, shop.Copies.At(c.silos[0], bob.key), 1) // the record has kept what there is to take back
		require.Empty(t, c.search("data", ada.texts()...))
	})
}

func TestAnInvariantRetiresAfterARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stuck := dataflow.Invariant("stuck", shop.Poured, variable.AtLeast(1), func(ctx context.Context, _ grains.Caller, _ string) error {
			<-ctx.Done()
			return ctx.Err()
		})

		c := startSomeOnDisks(t, silo.Config{Grains: append(shop.Grains(), stuck.Kind())}, `^(poured|stuck)$`)
		longest := person{key: ada.key + strings.Repeat("a", 4096-len("poured"+ada.key))}
		require.NoError(t, shop.Poured.At(c.silos[0], longest.key).Add(t.Context(), 1))
		time.Sleep(time.Second)
		require.NoError(t, shop.Poured.Delete(t.Context(), c.silos[0], longest.key))
		require.NotEmpty(t, c.searchBackup("before", ada.key))

		c.restore("before")
		time.Sleep(10 * time.Second)
		require.Empty(t, c.searchBackup("after", ada.key))

		_, err := c.erase(longest.keys("poured"))
		require.NoError(t, err)
	})
}
