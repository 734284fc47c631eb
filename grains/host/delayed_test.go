package host_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// withoutKinds is the engine of a silo that does not check the arguments of durable calls.
type withoutKinds struct{ wire.Engine }

func (withoutKinds) Hosted(string) (wire.Kind, bool) { return wire.Kind{}, false }

func TestDelayedCallsAndAlwaysActiveGrainsWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}), format: view.CausalFormat - 1}
		w.up(1, w.with(1).silos...)
		w.silos[0].host.Engine = withoutKinds{}

		const alwaysActiveMethod = 1<<28 + 33 // it is stored, so it must never change
		for _, r := range []wire.Reminder{{Name: "Pay/rent", Post: true}, {Method: alwaysActiveMethod}} {
			store := func(_ context.Context, g *grain) error { return wire.Of(g).(wire.ReminderKeeper).Takes(nil, r) }

			w.format = view.CausalFormat - 1
			require.ErrorContains(t, w.call(t.Context(), w.silos[0], "a", store), "Finish the upgrade")

			w.format = view.CausalFormat
			require.NoError(t, w.call(t.Context(), w.silos[0], "a", store))
		}
	})
}

// laggingWork answers with what was true half a second earlier. The grains with keys of one digit are always active.
type laggingWork struct{ withdrawn atomic.Bool }

func (l *laggingWork) Kept(context.Context, wire.Background) (bool, error) {
	kept := !l.withdrawn.Load()
	time.Sleep(500 * time.Millisecond)

	return kept, nil
}

func (*laggingWork) Finished(wire.ID, uint64) bool     { return false }
func (*laggingWork) IsAlwaysActive(grain wire.ID) bool { return len(grain.Key()) == 1 }
func (*laggingWork) Deactivated(wire.ID)               {}

func TestWorkThatIsWithdrawnWhileTheLedgerIsAskedDoesNotRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}), format: view.CausalFormat}
		w.up(1, w.with(1).silos...)
		w.silos[0].host.Engine = withoutKinds{}

		ctx := t.Context()
		n := w.silos[0]
		work := &laggingWork{}
		n.host.Work = work

		ref := wire.NewRef(n, kindName, "room")
		require.NoError(t, wire.Post(ctx, ref, &poke, 0))
		stored, err := wire.RemindersOf(ctx, ref)
		require.NoError(t, err)

		time.Sleep(time.Second)
		n.host.UnloadReminders(ref.GrainID())

		var ran atomic.Bool
		method := w.script(func(context.Context, *grain) error {
			ran.Store(true)
			return nil
		})
		go func() {
			_, _ = wire.Try(ctx, ref, &run, method, wire.Background{Keeper: ref.GrainID(), ID: stored[0].ID})
		}()

		time.Sleep(10 * time.Millisecond)
		began := time.Now()
		require.NoError(t, wire.EndReminder(ctx, ref, stored[0]))
		require.Less(t, time.Since(began), 400*time.Millisecond, "the withdrawal has waited for the try")
		work.withdrawn.Store(true)

		time.Sleep(3 * time.Second)
		require.False(t, ran.Load())
	})
}

// The grain's next silo may withdraw the work as soon as the lease has run out.
func TestWorkDoesNotBeginIfTheLeaseRunsOutWhileTheLedgerIsAsked(t *testing.T) {
	t.Parallel()

	for _, losesLease := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			k := keep(t, 1, 1)
			n := k.silos[0]
			n.host.Work = &laggingWork{}
			ref := wire.NewRef(n, kindName, k.key(0, 0))

			var ran atomic.Bool
			method := k.script(func(context.Context, *grain) error {
				ran.Store(true)
				return nil
			})
			go func() {
				_, _ = wire.Try(t.Context(), ref, &run, method, wire.Background{Keeper: ref.GrainID(), ID: 1})
			}()

			time.Sleep(10 * time.Millisecond)
			if losesLease {
				k.lapse()
			}

			time.Sleep(time.Second)
			require.Equal(t, !losesLease, ran.Load())
		})
	}
}

func TestGrainsThatAreAlwaysActiveLeaveTheShortageOfMemoryToOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := single(t, grainhost.Config{IdleAfter: 24 * time.Hour, MemoryLimit: limit}, wire.KindOptions{})
		n := w.silos[0]
		n.host.Work = &laggingWork{}

		for key := range 20 {
			require.NoError(t, w.call(t.Context(), n, fmt.Sprint(key), nothing))
			time.Sleep(time.Minute)
		}

		n.host.Relieve(5*limit, 1)
		synctest.Wait()

		require.Equal(t, 15, n.host.Activations(kindName))
		for key := range 10 {
			require.True(t, n.host.IsActive(wire.NewID(kindName, fmt.Sprint(key))))
		}
		require.NoError(t, n.host.Stop(t.Context()))
	})
}
