package host

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	onDisk "github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// countUnloaded returns how many variables of a kind are unloaded on a host, and whether all of them are.
func countUnloaded(h *Host, kind string) (n int, all bool) {
	h.table.mu.RLock()
	defer h.table.mu.RUnlock()

	f := h.table.kinds[kind]
	if f == nil {
		return 0, true
	}

	f.stubs.each("", func(_, _ []byte) bool {
		n++
		return true
	})

	return n, f.byKey.Len() == 0
}

func (w *world) rested(kind string, n int, nodes ...int) {
	w.t.Helper()
	w.eventually("all are at rest", func() bool {
		for _, i := range nodes {
			if got, all := countUnloaded(w.host(i), kind); got != n || !all {
				return false
			}
		}

		return true
	})
}

// An empty variable is unloaded on all silos. Listings and comparisons still include it, reads do not load it, it takes little
// space in the store, and a restart changes nothing.
func TestWhatHoldsNothingIsPutToRest(t *testing.T) {
	t.Parallel()

	const n = 300
	w := newWorld(t, 3, 1)
	w.limit = 4 * messageOverhead // pages have some
	hosts := w.startAll()
	id := func(i int) wire.ID { return wire.NewID(count.Name, fmt.Sprintf("%03d", i)) }
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			for _, by := range []int64{3, 4, -7} {
				require.NoError(t, hosts[i%3].Mutate(t.Context(), id(i), plus(by)))
			}
		})
	}

	all.Wait()
	w.synced()
	want := hosts[0].Hashes(count.Name)
	require.Len(t, want, n)

	w.rested(count.Name, n, 0, 1, 2)
	c := NewClient(w.views, kinds(), wires{w, -1, 0}, 0)
	check := func() {
		for i, h := range hosts {
			require.Equal(t, want, h.Hashes(count.Name))
			hashes, err := c.RemoteHashes(t.Context(), h.cfg.Self, count.Name)
			require.NoError(t, err)
			require.Equal(t, want, hashes)

			keys, err := h.Keys(t.Context(), count.Name)
			require.NoError(t, err)
			require.Empty(t, keys)
			require.Zero(t, value(t, h, id(i)))

			states := 0
			h.Snapshot(count.Name, func(_ wire.ID, state []byte) { states++ })
			require.Equal(t, n, states)

			kept, _ := h.Kept()
			require.Equal(t, n, kept)
		}
	}

	check()
	w.rested(count.Name, n, 0, 1, 2)
	records := 0
	require.NoError(t, storeOf(hosts[0].store).each(storeOf(hosts[0].store).db, func(_ wire.ID, what byte, _ uint64, value []byte) error {
		records++
		require.NotEqual(t, byte(recordTypeLog), what)
		require.Less(t, len(value), 60)
		return nil
	}))

	require.LessOrEqual(t, records, 2*n)

	for i, unsynced := range []int{0, 50, 100} {
		w.crash(i, unsynced)
		hosts[i] = w.start(i)
	}

	w.synced()
	check()
	w.rested(count.Name, n, 0, 1, 2)

	// A variable that is written again is loaded on all silos, and continues with new dots.
	require.NoError(t, hosts[1].Mutate(t.Context(), id(7), plus(5)))
	require.NoError(t, hosts[2].Mutate(t.Context(), id(7), plus(6)))
	w.synced()

	for _, h := range hosts {
		require.Equal(t, int64(11), value(t, h, id(7)))
		keys, err := h.Keys(t.Context(), count.Name)
		require.NoError(t, err)
		require.Equal(t, []string{"007"}, keys)
	}

	w.equal(count.Name)
}

// A replica that was offline does not bring back elements that were removed meanwhile from a variable that is now unloaded.
// Neither does a transaction that is applied again. Both would if silos forgot the state of unloaded variables.
func TestWhatIsAtRestStaysRemoved(t *testing.T) {
	t.Parallel()

	faults.Need(t)
	run := func(forget bool) string {
		w := newWorld(t, 3, 1)
		w.hooks.unloadImmediately = true
		w.hooks.forgetUnloaded = faults.Switch(forget)
		hosts := w.startAll()

		var id wire.ID
		for i := 0; ; i++ { // one of nodes 0 and 2
			id = wire.NewID("test.Bags", fmt.Sprint(i))
			r := w.views.Current().Replicas(id, 2)
			if w.index(r[0].ID)+w.index(r[1].ID) == 2 && r[0].ID != r[1].ID {
				break
			}
		}

		op, err := crdt.DecodeSetOp(add("block"), text)
		require.NoError(t, err)
		txnDeltas := []Delta{{id, op.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)}}
		require.NoError(t, hosts[0].Apply(txnDeltas))
		require.NoError(t, hosts[0].Mutate(t.Context(), id, add("x")))
		w.synced()
		require.Equal(t, "block x", of(t, hosts[2], id))

		w.close(2)
		w.notify(2, false)
		require.NoError(t, hosts[0].Mutate(t.Context(), id, remove("x", "block")))
		w.synced()
		w.rested(id.Kind(), 1, 0)

		// A variable leaves the table before its log is deleted. Durable returns after the committer has done both.
		require.NoError(t, hosts[0].Durable(t.Context()))
		require.NoError(t, hosts[1].Durable(t.Context()))

		hosts[2] = w.start(2)
		require.NoError(t, hosts[0].Apply(txnDeltas))
		require.NoError(t, hosts[0].Durable(t.Context()))
		w.synced()

		return of(t, hosts[0], id)
	}
	require.Empty(t, run(false))
	require.Equal(t, "block x", run(true))
}

// If a variable is unloaded after a writer has looked it up, the write goes to the variable that replaces it.
func TestAWriteThatMeetsRest(t *testing.T) {
	t.Parallel()

	faults.Need(t)
	w := newWorld(t, 1, 1)
	w.hooks.unloadImmediately = true
	h := w.startAll()[0]
	id := wire.NewID("test.Bags", "k")
	for i := range 50 {
		require.NoError(t, h.Mutate(t.Context(), id, add("x")))
		held := h.table.get(id)
		require.NoError(t, h.Mutate(t.Context(), id, remove("x")))
		w.rested(id.Kind(), 1, 0)

		if i%2 == 0 {
			e, err := h.writer.enqueue(held, add("y"), h.placement.Load(), "", &admission{})
			require.NoError(t, err)
			require.NoError(t, h.queue.wait(t.Context(), e))
		} else {
			delta, _, err := held.lattice.Effect(900+crdt.Actor(i), nil, add("y"))
			require.NoError(t, err)
			require.NoError(t, h.queue.put(&entry{variable: held, delta: delta}, true))
			require.NoError(t, h.Durable(t.Context()))
		}

		require.Equal(t, "y", of(t, h, id))
		require.NoError(t, h.Mutate(t.Context(), id, remove("y")))
	}

	w.rested(id.Kind(), 1, 0)
}

// What a variable keeps for ever that was written once and emptied is little.
func TestAVariableAtRestIsSmall(t *testing.T) {
	dir := t.TempDir() // first, so that it is removed after the store has closed
	w := newWorld(t, 1, 1)
	w.nodes[0].fs, w.nodes[0].dir = onDisk.OS, dir // a disk in memory would count
	h := w.startAll()[0]

	heap := func() int64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}

	const each = 3000
	round := func(r int) int64 {
		var all sync.WaitGroup
		for worker := range 50 {
			all.Go(func() {
				for i := worker; i < each; i += 50 {
					id := wire.NewID("test.Bags", fmt.Sprintf("%d-%d", r, i))
					require.NoError(t, h.Mutate(t.Context(), id, add("a", "b")))
					require.NoError(t, h.Mutate(t.Context(), id, remove("a", "b")))
				}
			})
		}

		all.Wait()
		w.rested("test.Bags", (r+1)*each, 0)
		h.table.sweep()

		return heap()
	}

	// What else there is grows now and then, by much: the database's buffers. So the middle round counts.
	var added []int64
	for before, r := round(0), 1; r <= 7; r++ {
		now := round(r)
		added = append(added, (now-before)/each)
		before = now
	}

	slices.Sort(added)
	require.Less(t, added[len(added)/2], int64(180), "bytes for each variable, by round: %v", added)
}
