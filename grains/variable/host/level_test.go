package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAReadShowsAWriteIfTheirLevelsOverlap(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ write, read wire.Level }{{wire.Majority, wire.Majority}, {wire.All, wire.One}, {wire.One, wire.All}} {
		demanded(t, 3, func(t *testing.T, w *world) bool {
			w.silent(true)
			if c.write != wire.All {
				w.partition(2)
			}

			require.NoError(t, bag.On(w.on(0)).Add(declare.WithLevel(t.Context(), c.write), "a"))
			w.restartAfterPowerCut()
			w.partition()

			if c.read != wire.All {
				w.kill(0)
			}

			return inBag(declare.WithLevel(t.Context(), c.read), t, w.on(2), "a")
		})
	}
}

func TestARemovalObservesTheReplicasOfItsLevel(t *testing.T) {
	t.Parallel()
	demanded(t, 3, func(t *testing.T, w *world) bool {
		w.silent(true)
		require.NoError(t, bag.On(w.on(0)).Add(t.Context(), "a"))
		require.NoError(t, bag.On(w.on(1)).Remove(declare.WithLevel(t.Context(), wire.All), "a"))
		return of(t, w.host(0), theBag) == ""
	})
}

func TestTheErrorOfALevelSaysWhetherTheWriteWasMade(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		ctx := declare.WithLevel(t.Context(), wire.All)
		for made, p := range []wire.Place{w.on(0), w.client()} {
			n := count.At(p, "k")
			w.partition(2)
			requireNotExecuted(t, n.Add(ctx, 100))
			_, err := n.Value(ctx)
			requireNotExecuted(t, err)
			require.ErrorContains(t, err, "requires 3 of 3 replicas")

			w.partition()
			w.refuse(func(r request) bool { return r.op == opSendDelta || r.op == opDiffer })
			requireUnknown(t, n.Add(ctx, 1))
			w.synced()
			require.EqualValues(t, made+1, value(t, w.host(1), n.ID()))
		}
	})
}

// Every silo of the stale view is a replica. Newer silos may have joined and replaced them all, in views that are not applied here.
func TestAllNeedsALeaseEvenIfEverySiloIsAReplica(t *testing.T) {
	t.Parallel()
	for _, silos := range []int{1, 3} {
		simulate(t, silos, func(t *testing.T, w *world) {
			all := declare.WithLevel(t.Context(), wire.All)
			counter := count.At(w.on(0), "k")

			w.leasesExpired.Store(true)
			_, err := counter.Value(all)
			requireNotExecuted(t, err)
			require.ErrorContains(t, err, "may have replaced the replicas")
			requireNotExecuted(t, counter.Add(all, 100))
			require.NoError(t, counter.Add(t.Context(), 1))

			w.leasesExpired.Store(false)
			total, err := counter.Value(all)
			require.NoError(t, err)
			require.EqualValues(t, 1, total)
		})
	}
}

// The third replica must not have to wait for the next comparison.
func TestAMajorityWriteSpreadsAfterItsCoordinatorDied(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		w.silent(true)
		w.partition(2)
		require.NoError(t, bag.On(w.on(0)).Add(declare.WithLevel(t.Context(), wire.Majority), "a"))
		w.kill(0)
		w.partition()
		w.silent(false)
		w.synced()
		require.Equal(t, "a", of(t, w.host(2), theBag))
	})
}
