package host

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// half is the subset of the even or of the odd slots.
func half(kind string, odd int) view.Share {
	return view.Share{Kind: kind, By: "test.Owner", Slots: view.SlotsWhere(func(slot int) bool { return slot%2 == odd })}
}

func TestASiloReceivesOnlyItsShare(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		w.keep(0)
		keys := fillCounters(t, w.on(0), 40)
		want := map[wire.ID]uint64{}
		for step, s := range []view.Share{half(count.Name, 0), half(count.Name, 1), {Kind: count.Name}, half(count.Name, 0)} {
			check := func() {
				time.Sleep(3 * time.Second) // all variables are unloaded meanwhile
				w.synced()

				for _, key := range keys {
					id := wire.NewID(count.Name, key)
					if s.Has(id) {
						want[id] = w.host(0).table.hash(id)
					}

					require.Equal(t, want[id], w.host(1).table.hash(id), "step %d, %v", step, id)
					require.Equal(t, s.Has(id), w.host(1).Hashes(count.Name)[key] != 0)
				}
			}

			require.NoError(t, w.host(1).FollowShare("mine", s))
			check()
			fillCounters(t, w.on(0), len(keys))
			check()
		}

		require.Len(t, want, len(keys))
	}, idleAfter(time.Second))
}

// Older builds ignore an announcement unless it has more kinds than the last.
func TestAnnouncedKindsOnlyGrow(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		h := w.host(0)
		require.NoError(t, h.FollowShare("never", view.Share{Kind: reg.Name}))
		require.NoError(t, h.FollowShare("mine", half(count.Name, 0)))
		require.NoError(t, h.FollowShare("mine", view.Share{Kind: count.Name}))
		require.NoError(t, h.Follow(bags.Name))
		require.ElementsMatch(t, []string{count.Name, bags.Name}, h.placement.Load().follows.request(1).kinds)
	})
}

// An older build knows no subsets, and offers the whole family.
func TestAShareIsFollowedAtAnOlderBuild(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		w.keep(0)
		keys := fillCounters(t, w.on(0), 40)
		s := half(count.Name, 0)
		w.host(0).placer.onFollowing(w.nodes[1].id, following{incarnation: 1, version: 99, kinds: map[string]bool{count.Name: true}})
		require.NoError(t, w.host(1).FollowShare("mine", s))
		w.synced()
		keys = slices.DeleteFunc(keys, func(key string) bool { return !s.Has(wire.NewID(count.Name, key)) })
		require.Equal(t, keys, w.host(1).lister.keysHere(count.Name))
	})
}
