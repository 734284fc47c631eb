package host

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// fakeLedger creates the deltas that a ledger would: each adds the text of its position to a set.
type fakeLedger struct {
	t           *testing.T
	pos         uint64
	writerState []byte
}

func (b *fakeLedger) add(id wire.ID, hosts ...*Host) { b.apply(id, add(fmt.Sprint(b.pos+1)), hosts...) }

func (b *fakeLedger) apply(id wire.ID, op []byte, hosts ...*Host) {
	b.pos++
	delta, writerState, err := kinds()[id.Kind()].Variable().Lattice.Effect(7, b.writerState, op)
	require.NoError(b.t, err)
	b.writerState = writerState

	for _, h := range hosts {
		require.NoError(b.t, h.ApplyAt(b.pos, []Delta{{id, delta}}))
		h.Applied(b.pos)
	}
}

func logRecords(t *testing.T, h *Host, id wire.ID) (n int) {
	require.NoError(t, storeOf(h.store).eachWithPrefix(storeOf(h.store).db, recordKey(id, recordTypeLog), func(wire.ID, byte, uint64, []byte) error {
		n++
		return nil
	}))
	return n
}

// watchedOrNot runs a test on one host for both ways that deltas take.
func watchedOrNot(t *testing.T, test func(*testing.T, *world, *Host, *fakeLedger)) {
	for _, watched := range []bool{false, true} {
		simulate(t, 1, func(t *testing.T, w *world) {
			if watched {
				w.host(0).Watch(func(wire.ID) bool { return true }, func(wire.ID, []byte) {})
			}
			test(t, w, w.host(0), &fakeLedger{t: t})
		})
	}
}

func TestDeltasOfTheLedgerAreShownAtOnceAndWrittenAsOne(t *testing.T) {
	t.Parallel()
	watchedOrNot(t, func(t *testing.T, w *world, h *Host, b *fakeLedger) {
		for i := range 40 {
			b.add(theBag, h)
			synctest.Wait()
			if i%7 == 0 {
				require.Equal(t, b.pos, h.position.now())
				require.True(t, inBag(t.Context(), t, w.on(0), fmt.Sprint(b.pos)))
			}
		}

		require.Zero(t, logRecords(t, h, theBag))
		require.False(t, h.Synced())
		require.NoError(t, h.Durable(t.Context()))
		require.Equal(t, 1, logRecords(t, h, theBag))

		w.crash(0, 0)
		w.start(0)
		n, err := bag.On(w.on(0)).Len(t.Context())
		require.NoError(t, err)
		require.Equal(t, 40, n)
	})
}

func TestWhatIsUnloggedReachesTheDisk(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *world){
		"before any write": func(t *testing.T, w *world) {
			require.NoError(t, w.host(0).Mutate(t.Context(), wire.NewID("test.Count", "a"), plus(1)))
			w.crash(0, 0)
		},
		"before a session is told of it": func(t *testing.T, w *world) {
			h := w.host(0)
			_, err := h.sessions.stamp(t.Context(), target{h.placement.Load(), w.kinds[theBag.Kind()].Variable(), theBag}, guarantees{session: true})
			require.NoError(t, err)
			w.crash(0, 0)
		},
		"when the host closes": func(_ *testing.T, w *world) { w.close(0) },
	} {
		watchedOrNot(t, func(t *testing.T, w *world, h *Host, b *fakeLedger) {
			b.add(theBag, h)
			synctest.Wait()
			end(t, w)
			w.start(0)
			require.True(t, inBag(t.Context(), t, w.on(0), "1"), name)
		})
	}
}

func TestAVariableDoesNotRestWithUnloggedDeltas(t *testing.T) {
	t.Parallel()
	watchedOrNot(t, func(t *testing.T, w *world, h *Host, b *fakeLedger) {
		b.add(theBag, h)
		synctest.Wait()
		require.False(t, h.replicator.unload(h.table.get(theBag)))

		w.synced()
		synctest.Wait()
		require.True(t, h.replicator.unload(h.table.get(theBag)))

		b.add(theBag, h)
		synctest.Wait()
		require.True(t, inBag(t.Context(), t, w.on(0), "1") && inBag(t.Context(), t, w.on(0), "2"))
	})
}

func TestADeltaThatDoesNotDecodeIsLeftOutAlone(t *testing.T) {
	t.Parallel()
	watchedOrNot(t, func(t *testing.T, w *world, h *Host, b *fakeLedger) {
		b.add(theBag, h)
		b.pos++
		require.NoError(t, h.ApplyAt(b.pos, []Delta{{theBag, []byte("no delta")}}))
		b.add(theBag, h)

		for range 2 {
			synctest.Wait()
			require.True(t, inBag(t.Context(), t, w.on(0), "1") && inBag(t.Context(), t, w.on(0), "3"))
			w.close(0)
			w.start(0)
		}
	})
}

func TestTheLedgerDoesNotWaitForAReaderAndWatchersHearAll(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 1)
	h := w.start(0)
	b := &fakeLedger{t: t}
	b.add(theBag, h)
	require.NoError(t, h.ReadCopy(theBag, func(wire.Object) { b.add(theBag, h) }))
	require.NoError(t, h.Durable(t.Context()))
	require.True(t, inBag(t.Context(), t, w.on(0), "2"))

	earlier, _, _ := h.watchBuffers.after(theBag, 0, 0, 1<<10, false)
	b.add(theBag, h)
	require.NoError(t, h.Durable(t.Context()))
	later, _, _ := h.watchBuffers.after(theBag, earlier.version, earlier.at, 1<<10, false)
	require.Equal(t, earlier.at+1, later.at)

	heard := 0
	other := wire.NewID("test.Bags", "a")
	h.Watch(func(wire.ID) bool { return true }, func(wire.ID, []byte) { heard++ })
	b.add(other, h)
	require.NoError(t, h.Durable(t.Context()))
	require.Equal(t, 1, heard)
}

func TestOnlyASiloThatLagsIsSentDeltasOfTheLedger(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		notified := func() int {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.notified
		}

		b := &fakeLedger{t: t}
		before := notified()

		for range 100 {
			b.add(theBag, w.host(0), w.host(1), w.host(2))
		}

		w.synced()
		require.Less(t, notified()-before, 200, "bytes")

		b.add(theBag, w.host(0), w.host(1))
		time.Sleep(360 * time.Millisecond)
		require.True(t, inBag(t.Context(), t, w.on(2), "101"))
	})
}

func TestDeltasOfTheLedgerBesideReadersAndWriters(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	h := w.start(0)
	b := &fakeLedger{t: t}
	var others sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	for _, do := range []func(){
		func() {
			at := h.position.now()
			assert.True(t, at == 0 || inBag(t.Context(), t, w.on(0), fmt.Sprint(at)), "what the position says is shown")
		},
		func() { assert.NoError(t, h.Durable(t.Context())) },
		func() { assert.NoError(t, h.Mutate(t.Context(), theBag, add("own"))) },
		func() { h.Watch(func(wire.ID) bool { return true }, func(wire.ID, []byte) {})() },
	} {
		others.Go(func() {
			for ; ctx.Err() == nil; runtime.Gosched() {
				do()
			}
		})
	}

	for range 2000 {
		b.add(theBag, h)
		runtime.Gosched()
	}

	stop()
	others.Wait()
	require.NoError(t, h.Mutate(t.Context(), theBag, add("own")))
	w.crash(0, 0)
	w.start(0)
	n, err := bag.On(w.on(0)).Len(t.Context())
	require.NoError(t, err)
	require.Equal(t, 2001, n)
}

func TestLittleStaysUnloggedBesideWriters(t *testing.T) {
	t.Parallel()
	watchedOrNot(t, func(t *testing.T, _ *world, h *Host, b *fakeLedger) {
		most := func() (n int) {
			for i := range 4 * tuning.Get().BesideWriters {
				b.add(wire.NewID("test.Bags", fmt.Sprint(i)), h)
				synctest.Wait()
				h.unlogged.mu.Lock()
				n = max(n, len(h.unlogged.variables))
				h.unlogged.mu.Unlock()
			}

			return n
		}
		require.Greater(t, most(), 2*tuning.Get().BesideWriters)
		require.NoError(t, h.Mutate(t.Context(), wire.NewID("test.Count", "a"), plus(1)))
		require.LessOrEqual(t, most(), tuning.Get().BesideWriters)
	})
}

func TestBlocksOverlookFewUnjoinedAdditions(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		h := w.host(0)
		b := &fakeLedger{t: t}
		observes := func(op []byte) (dots int) {
			prepared, _, err := h.Prepare(t.Context(), theBag, op, b.pos)
			require.NoError(t, err)
			b.apply(theBag, prepared, h)
			o, err := crdt.DecodeSetOp(prepared, text)
			require.NoError(t, err)
			return len(o.Observed)
		}
		b.add(theBag, h)
		require.True(t, inBag(t.Context(), t, w.on(0), "1"))
		for range tuning.Get().MostOverlooked + 1 {
			require.Zero(t, observes(add("x")))
		}
		require.Equal(t, tuning.Get().MostOverlooked+1, observes(add("x")))
		require.Equal(t, 1, observes(add("x")), "the set is known to hold it")

		require.Zero(t, observes(add("y")))
		require.Zero(t, observes(add("y")))
		require.Equal(t, 2, observes(remove("y")), "a removal overlooks nothing")
		require.False(t, inBag(t.Context(), t, w.on(0), "y"))

		require.Equal(t, 1, observes(add("new", "x")))
		require.Equal(t, 1, observes(crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{"u"}, Remove: []string{"x"}}, text)))
		require.False(t, inBag(t.Context(), t, w.on(0), "x"))
		forged := crdt.SetOp[string]{Add: []string{"v"}, Observed: []crdt.Dot{{Actor: 7, Counter: 1}}}
		require.Zero(t, observes(crdt.AppendSetOp(nil, forged, text)), "only a replica says what was observed")

		_, _, err := h.Prepare(t.Context(), theBag, append(add("z"), 0xff), b.pos)
		require.ErrorAs(t, err, new(*crdt.DecodeError))
	})
}

// Links share allocations, so a link that is in use keeps others in memory, with all that those refer to.
func TestWrittenLinksReferToNothing(t *testing.T) {
	t.Parallel()

	v := newVariable(theBag, kinds()[theBag.Kind()].Variable().Lattice)
	listNodes := make([]unloggedDelta, 2)
	for i := range listNodes {
		delta, _, err := v.lattice.Effect(crdt.Actor(i+1), nil, add("element"))
		require.NoError(t, err)
		listNodes[i] = unloggedDelta{variable: v, delta: delta}
		_, ok := v.tryAddUnlogged(&listNodes[i])
		require.True(t, ok)
	}

	records, err := v.takeUnlogged(nil)
	require.NoError(t, err)
	require.NotEmpty(t, records)
	require.Equal(t, make([]unloggedDelta, 2), listNodes)
}
