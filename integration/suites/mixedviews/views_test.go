// Package mixedviews tests views while two builds of an application run side by side.
package mixedviews

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	first "github.com/martinelli-go/martinelli/integration/suites/mixedviews/first"
	second "github.com/martinelli-go/martinelli/integration/suites/mixedviews/second"
)

const addrs = "silo-0:7000,silo-1:7000,silo-2:7000"

// board is three silos, and what was written to them.
type board struct {
	*testing.T
	network *silo.Network
	configs [3]silo.Config
	silos   [3]atomic.Pointer[silo.Silo]
	newer   [3]bool
	writes  int64
}

func start(t *testing.T) *board {
	b := &board{T: t, network: silo.NewNetwork()}
	var all sync.WaitGroup
	for i, addr := range strings.Split(addrs, ",") {
		b.configs[i] = silo.Config{Advertise: addr, Join: addrs, Network: b.network, Memory: silo.NewMemory(), Logger: slog.New(slog.DiscardHandler)}
		all.Go(func() { b.run(i) })
	}

	all.Wait()
	t.Cleanup(func() {
		for i := range b.silos {
			all.Go(func() { b.stop(i) })
		}
		all.Wait()
	})

	time.Sleep(3 * time.Second)
	return b
}

func (b *board) run(i int) {
	b.configs[i].Grains = first.Grains()
	if b.newer[i] {
		b.configs[i].Grains = second.Grains()
	}

	s, err := silo.Start(context.Background(), b.configs[i])
	assert.NoError(b, err)
	b.silos[i].Store(s)
}

func (b *board) stop(i int) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	_ = b.silos[i].Swap(nil).Stop(ctx) // the last silos have nobody to hand over to
}

// deploy gives a silo the first or the second build, and writes.
func (b *board) deploy(i int, newer bool) {
	b.stop(i)
	b.newer[i] = newer
	b.run(i)
	time.Sleep(3 * time.Second)
	b.write()
}

func (b *board) client(kinds []grains.Kind) *cluster.Client {
	c, err := cluster.Connect(b.Context(), cluster.Config{Silos: addrs, Grains: kinds, Network: b.network.Messages, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(b, err)
	b.Cleanup(func() { _ = c.Close() })
	return c
}

// device connects to one silo only, or with -1 to none.
func (b *board) device(kinds []grains.Kind, disk store.Store, at int) *edge.Node {
	n, err := edge.Open(b.Context(), edge.Config{Grains: kinds, Store: disk, Sync: "wss://silo/edge",
		Dial: func(context.Context, string) (session.Conn, error) {
			if at >= 0 {
				if s := b.silos[at].Load(); s != nil {
					return s.EdgePipe("alice"), nil
				}
			}

			return nil, errors.New("no signal")
		},
	})
	require.NoError(b, err)
	b.Cleanup(func() { _ = n.Close() })

	return n
}

// write adds a card, a task, and two notes of which only the first build finds both long.
func (b *board) write() {
	b.writes++
	ctx := b.Context()
	key := fmt.Sprint(b.writes)

	if i := slices.Index(b.newer[:], true); i >= 0 {
		s := b.silos[i].Load()
		require.NoError(b, second.Cards.On(s).Add(ctx, second.Card{Assignee: "alice", Due: b.writes, Urgent: true}))
	} else {
		require.NoError(b, first.Cards.On(b.silos[0].Load()).Add(ctx, first.Card{Assignee: "alice", Due: b.writes}))
	}

	s := b.silos[0].Load()
	require.NoError(b, first.Notes.At(s, key).Change(ctx, []string{"milk", "cheese"}, nil))
	require.NoError(b, first.GetTask(s, key).Put(ctx, "todo", b.writes))
	time.Sleep(3 * time.Second)
}

func size[E comparable](b *board, p variable.Place, n flow.Node[E]) int64 {
	b.Helper()
	size, err := dataflow.On(p, n).Len(b.Context())
	require.NoError(b, err, n.Spec().Name)
	return int64(size)
}

func page[E comparable](b *board, p variable.Place, n flow.Node[flow.Entry[string, E]], key string) []E {
	b.Helper()
	page, err := dataflow.In(p, n, key).Page(b.Context(), "", 100)
	require.NoError(b, err, n.Spec().Name)
	require.Len(b, page.Items, int(b.writes), n.Spec().Name)
	return page.Items
}

func (b *board) readFirst(p variable.Place) {
	b.Helper()
	require.EqualValues(b, 1, page(b, p, first.ByDue, "alice")[0].Due)
	page(b, p, first.Rows, "todo")
	require.Equal(b, 2*b.writes, size(b, p, first.Long))
	require.Equal(b, b.writes, size(b, p, first.Late))
	require.EqualValues(b, 2, size(b, p, first.Texts))
}

func (b *board) readSecond(p variable.Place) {
	b.Helper()
	latest := second.Card{Assignee: "alice", Due: b.writes, Urgent: true}
	require.Equal(b, latest, page(b, p, second.ByDue, "alice")[0])
	require.EqualValues(b, 1, page(b, p, second.Rows, "todo")[0].Size)
	require.Equal(b, b.writes, size(b, p, second.Long))

	urgent, err := dataflow.On(p, second.Urgent).Contains(b.Context(), latest)
	require.NoError(b, err)
	require.True(b, urgent)
	require.EqualValues(b, 2, size(b, p, second.Texts))
}

// readSilos reads at each silo by its own build.
func (b *board) readSilos() {
	b.Helper()
	for i := range b.silos {
		if b.newer[i] {
			b.readSecond(b.silos[i].Load())
		} else {
			b.readFirst(b.silos[i].Load())
		}
	}
}

// watch counts the elements of a view, until an error, which it then keeps.
func watch[E comparable](b *board, p variable.Place, n flow.Node[E]) (count *atomic.Int64, ended chan error) {
	count = new(atomic.Int64)
	ended = make(chan error, 1)
	go func() {
		for c, err := range dataflow.On(p, n).Watch(b.Context()) {
			count.Add(int64(len(c.Born) - len(c.Died)))
			if err != nil {
				ended <- err
			}
		}
	}()

	return count, ended
}

// operators returns the labels of the operators that run.
func (b *board) operators(c *cluster.Client) (labels []string) {
	r, err := c.Inspect(b.Context(), cluster.Inspection{Flow: time.Second})
	require.NoError(b, err)

	for _, n := range r.Flow.Nodes {
		require.Equal(b, cluster.FlowRunning, n.State, n.Label())
		if !n.Copy {
			labels = append(labels, n.Label())
		}
	}

	return labels
}

func named(labels []string, prefix string) []string {
	return slices.DeleteFunc(slices.Clone(labels), func(l string) bool { return !strings.HasPrefix(l, prefix) })
}

func TestReadersOfBothBuildsGoOn(t *testing.T) {
	for canary := range 3 {
		t.Run(fmt.Sprint("silo ", canary, " first"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { sideBySide(start(t), canary) })
		})
	}
}

func sideBySide(b *board, canary int) {
	other, last := (canary+1)%3, (canary+2)%3
	b.write()
	oldClient := b.client(first.Shared())
	newClient := b.client(second.Shared())
	count, ended := watch(b, oldClient, first.Long)
	b.readSilos()

	b.deploy(canary, true)
	require.Len(b, named(b.operators(oldClient), "by-due@"), 2, "both start without a reader")

	// Each device has its session with a silo of the other build.
	oldDevice := b.device(first.Shared(), store.NewMemory(), canary)
	newDevice := b.device(second.Shared(), store.NewMemory(), last)
	both := func() {
		b.Helper()
		b.readSilos()
		b.readFirst(oldClient)
		b.readFirst(oldDevice)
		b.readSecond(newClient)
		b.readSecond(newDevice)
		require.Equal(b, 2*b.writes, count.Load())
		require.Empty(b, ended)

		pinned, err := first.Pinned.On(oldClient).Len(b.Context())
		require.NoError(b, err)
		require.Contains(b, []int64{b.writes, 2 * b.writes}, int64(pinned), "Bind follows the view of its silo's build")
	}

	both()
	time.Sleep(30 * time.Second)
	b.write()
	both()
	require.Empty(b, named(b.operators(oldClient), "texts@"), "a renamed parameter is no change")

	b.deploy(other, true)
	both()
	b.deploy(other, false)
	both()
	b.deploy(canary, false)
	b.readSilos()
	b.readFirst(oldClient)
	require.Empty(b, ended)

	time.Sleep(30 * time.Second)
	labels := b.operators(oldClient)
	require.Equal(b, []string{"by-due"}, named(labels, "by-due"))
	require.Len(b, named(labels, "notes"), 2, "the parts of the second build have ended")
}

func TestAViewWithoutItsBuildSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := start(t)
		ctx := t.Context()
		disk := store.NewMemory()
		b.write()
		b.deploy(0, true)
		device := b.device(first.Shared(), disk, 0)
		readers := []variable.Place{b.client(first.Shared()), device}
		var watches []chan error
		for _, p := range readers {
			b.readFirst(p)
			_, ended := watch(b, p, first.Long)
			watches = append(watches, ended)
		}

		b.deploy(1, true)
		b.deploy(2, true)

		says := func(view string, err error) {
			t.Helper()
			gone, ok := errors.AsType[*dataflow.BuildError](err)
			require.True(t, ok, "%v", err)
			require.Equal(t, view, gone.View)
			require.ErrorIs(t, err, grains.ErrIncompatible)
		}

		for i, p := range readers {
			require.Len(t, watches[i], 1)
			says("long", <-watches[i])
			_, err := dataflow.On(p, first.Long).Len(ctx)
			says("long", err)
			_, err = dataflow.On(p, first.Late).Len(ctx)
			says("late", err)
			_, err = dataflow.In(p, first.ByDue, "alice").Page(ctx, "", 1)
			says("by-due", err)
			require.EqualValues(t, 2, size(b, p, first.Texts), "this one has not changed")
		}

		b.deploy(1, false)
		time.Sleep(30 * time.Second)

		for _, p := range readers {
			b.readFirst(p)
		}

		require.NoError(t, device.Close())
		upgraded := b.device(second.Shared(), disk.Copy(), -1)
		require.EqualValues(t, 2, size(b, upgraded, second.Texts), "its copy is still good")

		_, err := dataflow.On(upgraded, second.Long).Len(ctx)
		require.ErrorIs(t, err, edge.ErrNotHeld, "the other build has made its copy")
	})
}

// The builds have sources of their own, whose histories cannot be compared.
func TestASessionMovesBetweenBuilds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := start(t)
		b.deploy(0, true)
		ctx := variable.WithSession(t.Context(), new(variable.Session))
		for range 2 {
			_, err := dataflow.On(b.silos[0].Load(), second.ByDue).Len(ctx)
			require.NoError(t, err)
			b.write()
			_, err = dataflow.On(b.silos[1].Load(), first.ByDue).Len(ctx)
			require.NoError(t, err)
		}
	})
}
