package host

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func idleAfter(d time.Duration) func(*world) { return func(w *world) { w.idle = d } }

// fillCounters adds 1 to n counters, and returns their keys in order.
func fillCounters(t *testing.T, p wire.Place, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("%03d", i))
		require.NoError(t, count.At(p, keys[i]).Add(t.Context(), 1))
	}
	return keys
}

func requireCounters(t *testing.T, h *Host, keys []string, want int64) {
	t.Helper()
	for _, key := range keys {
		require.Equal(t, want, value(t, h, wire.NewID(count.Name, key)), key)
	}
}

func TestIdleVariablesLeaveMemoryAndComeBack(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		h := w.host(0)
		keys := fillCounters(t, w.on(0), 2*unloadBatch)
		for second := range 25 {
			if second < 10 {
				require.Equal(t, len(keys), h.Active()[count.Name])
			}
			requireCounters(t, h, keys[:3], 1)
			time.Sleep(time.Second)
		}

		require.Equal(t, 3, h.Active()[count.Name])

		fillCounters(t, w.on(0), len(keys))
		w.short.Store(true)
		time.Sleep(4 * time.Second)
		require.Empty(t, h.Active())

		requireCounters(t, h, keys, 2)
	}, idleAfter(10*time.Second))
}

func TestListsShowVariablesAtRestWithoutWakingThem(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		keys := fillCounters(t, w.on(0), 900) // more than a page
		require.NoError(t, w.host(0).Mutate(t.Context(), theBag, add("another kind")))

		snapshot := func() map[wire.ID]string {
			states := map[wire.ID]string{}
			require.NoError(t, w.host(0).Snapshot(count.Name, func(id wire.ID, state []byte) { states[id] = string(state) }))
			return states
		}

		states := snapshot()
		hashes := w.host(0).Hashes(count.Name)
		time.Sleep(3 * time.Second)

		for range 2 {
			h := w.host(0)
			requireCounters(t, h, keys[500:600], 1)
			got, err := NewClient(w.views, w.kinds, wires{w, -1, 0}, 0).Keys(t.Context(), count.Name)
			require.NoError(t, err)
			require.Equal(t, keys, got)
			require.Equal(t, states, snapshot())
			require.Equal(t, hashes, h.Hashes(count.Name))
			require.Equal(t, map[string]int{count.Name: 100}, h.Active())

			w.close(0)
			w.start(0)
		}
	}, idleAfter(time.Second), func(w *world) { w.limit = 4 * messageOverhead })
}

func TestVariablesAtRestReachOtherReplicas(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, after func(*world) }{
		"new replica": {func(w *world) { w.keep(0) }, func(w *world) {
			w.keep(0, 1)
			w.synced()
		}},
		"restart": {func(w *world) { w.kill(1) }, func(w *world) {
			w.kill(0)
			w.startAll()
			w.synced()
		}},
		"hand-over": {func(w *world) { w.silent(true) }, func(w *world) { require.NoError(w.t, w.host(0).HandOver(w.t.Context())) }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, func(t *testing.T, w *world) {
				fillCounters(t, w.on(1), 20)
				w.rested(count.Name, 20, 0, 1)
				c.before(w)
				keys := fillCounters(t, w.on(0), 40)
				w.rested(count.Name, 40, 0)
				c.after(w)
				w.kill(0)
				w.rested(count.Name, 40, 1)
				requireCounters(t, w.host(1), keys[:20], 2)
				requireCounters(t, w.host(1), keys[20:], 1)
			}, idleAfter(tickInterval))
		})
	}
}

// Writers wake at the ticks at which their variables are unloaded.
func TestWritersThatRaceWithRestLoseNothing(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		const rounds = 40
		keys := strings.Split("abcdefgh", "")
		time.Sleep(tickInterval - time.Since(w.host(0).replicator.start)%tickInterval)

		var all sync.WaitGroup
		for i := range 4 * len(keys) {
			all.Go(func() {
				r := rand.New(rand.NewPCG(uint64(i), 0))
				n := count.At(w.on(i%2), keys[i/4])
				for round := range int64(rounds) {
					time.Sleep(time.Duration(r.IntN(12)) * tickInterval)
					assert.NoError(t, n.Add(t.Context(), 1))
					got, err := n.Value(t.Context())
					assert.NoError(t, err)
					assert.Greater(t, got, round)
					assert.Contains(t, w.host(i%2).lister.keysHere(count.Name), keys[i/4])
				}
			})
		}

		all.Wait()
		w.synced()
		w.rested(count.Name, len(keys), 0, 1)
		require.Greater(t, w.host(0).table.kinds[count.Name].residencyChanges, 100)

		w.silent(true)
		for i := range 2 {
			w.kill(i)
			requireCounters(t, w.start(i), keys, 4*rounds)
		}
	}, idleAfter(tickInterval))
}

func TestAStoreThatCannotBeReadNeverAnswersEmpty(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(context.Context, *world) error{
		"read": func(ctx context.Context, w *world) error { return w.host(0).Read(ctx, theBag, func(wire.Object) {}) },
		"copy": func(_ context.Context, w *world) error { return w.host(0).ReadCopy(theBag, func(wire.Object) {}) },
		"client": func(ctx context.Context, w *world) error {
			_, err := bag.On(w.client()).Len(ctx)
			return err
		},
		"remove": func(ctx context.Context, w *world) error { return bag.On(w.client()).Remove(ctx, "a") },
		"prepare": func(ctx context.Context, w *world) error {
			_, _, err := w.host(0).Prepare(ctx, theBag, remove("a"), 0)
			return err
		},
		"snapshot": func(_ context.Context, w *world) error { return w.host(0).Snapshot(bag.Name, func(wire.ID, []byte) {}) },
		"apply": func(ctx context.Context, w *world) error {
			delta := crdt.SetOp[string]{Add: []string{"b"}}.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)
			return firstError(w.host(0).Apply([]Delta{{theBag, delta}}), w.host(0).Durable(ctx))
		},
	} {
		t.Run(name, func(t *testing.T) {
			var unreadable atomic.Bool
			simulate(t, 1, func(t *testing.T, w *world) {
				require.NoError(t, bag.On(w.on(0)).Add(t.Context(), "a"))
				w.rested(bag.Name, 1, 0)
				require.NoError(t, storeOf(w.host(0).store).db.Flush())
				synctest.Wait()
				unreadable.Store(true)
				require.ErrorContains(t, use(t.Context(), w), "bad sector")

				unreadable.Store(false)
				w.kill(0)
				require.Equal(t, "a", of(t, w.start(0), theBag))
			}, idleAfter(tickInterval), func(w *world) {
				w.nodes[0].fs = errorfs.Wrap(w.nodes[0].fs, errorfs.InjectorFunc(func(op errorfs.Op) error {
					if op.Kind == errorfs.OpFileReadAt && unreadable.Load() {
						return errors.New("bad sector")
					}
					return nil
				}))
			})
		})
	}
}
