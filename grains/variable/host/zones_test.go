package host

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// inZones makes a view in which each node is in the zone of its letter.
func (w *world) inZones(zones string) {
	v := w.views.Current()
	silos := slices.Clone(v.Members)
	for i := range silos {
		silos[i].Versions = []view.Pair{view.FormatVersion(), view.ZoneVersion(zones[i:i+1], "")}
	}

	w.views.Set(view.Frozen(v.Number+1, nil, silos...))
}

func (w *world) hostOf(m view.Member) *Host { return w.host(wires{w: w}.index(m.ID)) }

// The storage silos stay the same. Replicas tell each other nothing by themselves, so a new one must ask.
func TestASiloThatZonesMakeAReplicaCatchesUp(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 6, 1)
	w.startAll()
	w.silent(true)

	for _, zones := range []string{"aaabbb", "ababab"} {
		var ids []wire.ID
		for key := range 20 {
			id := wire.NewID("test.Bags", fmt.Sprint(zones, key))
			for _, m := range w.views.Current().Replicas(id, 2) {
				require.NoError(t, w.hostOf(m).Mutate(t.Context(), id, add("a")))
			}
			ids = append(ids, id)
		}

		w.close(5) // it hears of the change from what it has stored
		w.inZones(zones)
		w.start(5)

		for _, id := range ids {
			for _, m := range w.views.Current().Replicas(id, 2) {
				w.serves(w.hostOf(m), id, "a")
			}
		}

		w.eventually("the zones are stored", func() bool {
			stored, err := storeOf(w.host(5).store).storageSilos()
			return err == nil && stored.SameKeepers(w.views.Current())
		})
	}
}

// Of the three silos that the client knows for the variable, only the first is a replica, and that one is down.
func TestClientsWithoutZonesAreServed(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 6, 1)
	w.startAll()
	plain := w.views.Current()
	w.inZones("aaabbc")

	var id wire.ID
	for key := 0; id.IsZero(); key++ {
		if one := wire.NewID("test.Count", fmt.Sprint(key)); !slices.ContainsFunc(plain.Replicas(one, 3),
			func(m view.Member) bool { return m.ID > "store-2" }) {
			id = one
		}
	}

	first := wires{w: w}.index(plain.Replicas(id, 3)[0].ID)
	w.close(first)
	w.notify(first, false)

	w.eventually("all replicas serve, so all requests go to the same one", func() bool {
		return !slices.ContainsFunc(w.views.Current().Living(), func(m view.Member) bool {
			at := w.hostOf(m).placement.Load()
			return at.view != w.views.Current() || len(at.placementChanges) > 0
		})
	})

	views := &view.Holder{}
	views.Set(plain)
	client := NewClient(views, w.kinds, wires{w, -1, 0}, 0)

	require.NoError(t, client.Mutate(t.Context(), id, plus(1)))
	once := &wire.Once{ID: "once"}
	for range 2 {
		require.NoError(t, client.Mutate(wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Once = once }), id, plus(10)))
	}

	majority := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Level = wire.Majority })
	for _, ctx := range []context.Context{t.Context(), majority} {
		require.NoError(t, client.Read(ctx, id, func(o wire.Object) {
			counter, err := crdt.DecodeCounter(o.State())
			require.NoError(t, err)
			require.EqualValues(t, 11, counter.Value())
		}))
	}
}

func TestAStandInWritesOnTheStateOfAReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 6, func(t *testing.T, w *world) {
		w.inZones("aaabbc")
		time.Sleep(time.Minute)
		v := w.views.Current()
		write := func(id wire.ID, op []byte, d guarantees) error {
			k := w.kinds[id.Kind()].Variable()
			other := v.Members[slices.IndexFunc(v.Members, func(m view.Member) bool { return !isReplica(v, k, id, m.ID) })]
			_, err := w.hostOf(other).serve(t.Context(), "", request{op: opMutate, kind: id.Kind(), key: id.Key(), body: op, guarantees: d})
			return err
		}

		set := wire.NewID("test.Bags", "k")
		first := w.hostOf(v.Replicas(set, 2)[0])
		require.NoError(t, first.Mutate(t.Context(), set, add("a", "b")))
		require.NoError(t, write(set, remove("a"), guarantees{once: "1"}))
		require.Equal(t, "b", of(t, first, set))

		w.refuse(func(r request) bool { return r.op == opCompareHash })
		require.NoError(t, write(set, remove("a"), guarantees{once: "1", again: true}), "it was made")
		err := write(set, remove("b"), guarantees{once: "2"})
		require.True(t, notExecuted(err), "%v", err)
		require.ErrorIs(t, write(set, remove("b"), guarantees{once: "2", again: true}), wire.ErrUnknown)
		require.Equal(t, "b", of(t, first, set))
	})
}

func TestADirectoryIsZonedUntilItHasHeardAllWithoutZones(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, w *world) {
		var zoned atomic.Bool
		h := w.host(0)
		h.replicator.mu.Lock()
		h.cfg.Zoned = zoned.Store
		h.replicator.mu.Unlock()

		after := func(change func()) bool {
			change()
			time.Sleep(time.Minute)
			return zoned.Load()
		}
		require.False(t, after(func() { w.inZones("abcd") }), "zones change nothing")
		require.True(t, after(func() {
			w.partition(0)
			w.inZones("aabb")
		}))

		require.True(t, after(func() { w.partition() }))
		require.True(t, after(func() {
			w.partition(0)
			w.old(3)
		}), "it has heard nothing yet")

		require.False(t, after(func() { w.partition() }))
	})
}

// Replicas tell each other nothing by themselves, so a read shows which replica has taken a write.
func TestCallersUseTheReplicaInTheirZone(t *testing.T) {
	t.Parallel()
	simulate(t, 6, func(t *testing.T, w *world) {
		w.inZones("aabbcc")
		time.Sleep(time.Minute)
		w.silent(true)
		v := w.views.Current()
		id := wire.NewID("test.Bags", "k")
		replicas := v.Replicas(id, 2)
		first, second := replicas[0], replicas[1]
		neighbour := slices.IndexFunc(v.Members, func(m view.Member) bool { return m.Zone() == second.Zone() && m.ID != second.ID })
		sources := func(h *Host) []view.SiloID { // of what devices hold
			return slices.Collect((&Interests{host: h}).candidates(w.kinds[id.Kind()].Variable(), id))
		}

		require.Equal(t, []view.SiloID{first.ID, second.ID}, sources(w.host(neighbour)))
		require.NoError(t, w.host(neighbour).Mutate(t.Context(), id, add("usual")))
		require.Equal(t, "usual", of(t, w.hostOf(first), id), "without the setting, the view's order")
		require.Empty(t, of(t, w.hostOf(second), id))

		w.ownZoneFirst = true
		w.close(neighbour)
		beside := w.start(neighbour)
		require.Equal(t, []view.SiloID{second.ID, first.ID}, sources(beside))
		client := func(zone string) *Client { return NewClient(w.views, w.kinds, wires{w, -1, 0}, 0).InZone(zone) }
		with := func(set func(*wire.Consistency)) context.Context { return wire.WithConsistency(t.Context(), set) }

		require.NoError(t, beside.Mutate(t.Context(), id, add("a")))
		require.NoError(t, client(second.Zone()).Mutate(t.Context(), id, add("b")))
		require.Equal(t, of(t, w.hostOf(second), id), of(t, beside, id))
		require.NotEmpty(t, of(t, client(second.Zone()), id))
		require.NotEqual(t, "usual", of(t, beside, id))
		require.Equal(t, "usual", of(t, w.hostOf(first), id))
		require.Equal(t, "usual", of(t, client("elsewhere"), id), "the view's order")

		_, err := beside.serve(t.Context(), "", request{op: opMutate, kind: id.Kind(), key: id.Key(), body: add("old")})
		require.NoError(t, err)
		require.Contains(t, of(t, client(""), id), "old", "a stand-in writes where a client without zones reads")

		once := &wire.Once{ID: "once"}
		for _, zone := range []string{first.Zone(), second.Zone()} {
			require.NoError(t, client(zone).Mutate(with(func(c *wire.Consistency) { c.Once = once }), id, add("once")))
		}
		require.NotContains(t, of(t, beside, id), "once", "a repetition goes where the receipt is")

		session := new(wire.Session)
		mine := with(func(c *wire.Consistency) { c.Session = session })
		require.NoError(t, client(first.Zone()).Mutate(mine, id, add("mine")))
		require.NoError(t, beside.Read(mine, id, func(wire.Object) {}))
		require.Contains(t, of(t, beside, id), "mine", "a token brings its state to the other zone")

		w.close(wires{w: w}.index(second.ID))
		require.Contains(t, of(t, beside, id), "old", "another zone serves")
	})
}
