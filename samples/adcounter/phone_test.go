package adcounter_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

func requireCounted(t *testing.T, c *graintest.Cluster, o adcounter.Offer, want int) {
	t.Helper()
	time.Sleep(time.Second) // simulated: the replicas follow the ledger
	n, err := counted(t.Context(), c, o)
	require.NoError(t, err)
	require.Equal(t, want, n)
}

func TestImpressionsSurviveCrashesAndLostAnswers(t *testing.T) {
	booked(t, 3, plain, func(t *testing.T, c *graintest.Cluster, p *phone) {
		p.Disconnect()
		require.Equal(t, 3, p.show(t, 3))
		p.restart()
		require.Equal(t, 2, p.show(t, 2), "it computes the offers from what it has stored")

		requireCounted(t, c, plain, 0)
		p.Connect()
		p.synchronise(t)
		p.LoseAnswers()
		require.Equal(t, 1, p.show(t, 1))

		requireCounted(t, c, plain, 6)
		p.restart()
		require.Equal(t, 1, p.Status().Pending)

		p.Connect()
		p.synchronise(t)
		requireCounted(t, c, plain, 6)
	})
}

func TestAPhoneThatWasNeverOnlineSaysSo(t *testing.T) {
	booked(t, 1, plain, func(t *testing.T, c *graintest.Cluster, _ *phone) {
		p := newPhone(c, 4)
		p.Disconnect()
		_, err := p.Show(t.Context())
		require.ErrorIs(t, err, edge.ErrNotHeld)
	})
}

func TestAnAllowanceRequiresAConnection(t *testing.T) {
	booked(t, 3, bounded, func(t *testing.T, c *graintest.Cluster, p *phone) {
		p.Disconnect()
		require.Equal(t, 4, p.show(t, 20))
		require.ErrorIs(t, p.Refill(t.Context()), edge.ErrOffline)
		require.Zero(t, p.show(t, 20))

		p.Connect()
		p.synchronise(t)
		require.Equal(t, 1, p.show(t, 1))

		p.restart() // the other three are never shown
		for _, allowed := range []int{2, 0} {
			p.synchronise(t)
			require.Equal(t, allowed, p.show(t, 20))
		}

		requireCounted(t, c, bounded, 7)
	})
}

// inDoubt runs a test with a phone that has shown 3 of its 4 impressions, and has asked for 3 more without getting the
// answer. Before a silo takes them, it calls meanwhile.
func inDoubt(t *testing.T, meanwhile func(*testing.T, *graintest.Cluster), test func(*testing.T, *graintest.Cluster, *phone)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var atTake atomic.Pointer[func()]
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: adcounter.Grains(), Authorize: func(_ context.Context, call grains.Call) error {
			if call.Variable.Kind() == adcounter.Budget.Name {
				if f := atTake.Swap(nil); f != nil {
					(*f)()
				}
			}

			return nil
		}})

		p := newPhone(c, 4)
		require.NoError(t, adcounter.Book(t.Context(), c, bounded, 10))
		p.synchronise(t)
		require.Equal(t, 3, p.show(t, 3))

		atTake.Store(new(func() {
			meanwhile(t, c)
			c.Delay(0, 1, 100*time.Millisecond) // the answer waits for a majority
			c.Delay(0, 2, 100*time.Millisecond)
			time.AfterFunc(50*time.Millisecond, p.LoseAnswers)
		}))

		require.ErrorIs(t, p.Refill(t.Context()), grains.ErrUnknown)
		c.Heal()
		require.Equal(t, 1, p.show(t, 20), "an unconfirmed allowance is not used")

		test(t, c, p)
	})
}

func nothing(*testing.T, *graintest.Cluster) {}

func (p *phone) requireAllowances(t *testing.T, all ...int) {
	t.Helper()
	for _, allowed := range all {
		p.synchronise(t)
		require.Equal(t, allowed, p.show(t, 20))
	}
}

func TestALostAnswerAndRestartsOfSilosLoseNoAllowance(t *testing.T) {
	inDoubt(t, nothing, func(t *testing.T, c *graintest.Cluster, p *phone) {
		for i := range 3 {
			c.Kill(i)
			c.Restart(i)
			c.Settle()
		}

		p.Connect()
		p.requireAllowances(t, 3, 3, 0)
		requireCounted(t, c, bounded, 10)
	})
}

func TestARefusedPhoneTakesTheRest(t *testing.T) {
	overtake := func(t *testing.T, c *graintest.Cluster) {
		if err := adcounter.Budget.At(c, bounded.Contract.Ad).Take(variable.WithLevel(t.Context(), variable.All), 5); err != nil {
			t.Error(err)
		}
	}

	inDoubt(t, overtake, func(t *testing.T, _ *graintest.Cluster, p *phone) {
		p.Connect()
		p.requireAllowances(t, 0, 1, 0)
	})
}

func TestAPhoneGoesOnAfterAnHourInDoubt(t *testing.T) {
	inDoubt(t, nothing, func(t *testing.T, c *graintest.Cluster, p *phone) {
		for i := range 3 {
			c.Kill(i) // an hour of running silos is slow to simulate
		}

		time.Sleep(time.Hour + time.Minute)
		var all sync.WaitGroup
		for i := range 3 {
			all.Go(func() { c.Restart(i) }) // each waits for a majority
		}

		all.Wait()
		c.Settle()
		time.Sleep(time.Minute) // the client connects again
		p.Connect()
		p.requireAllowances(t, 0, 3, 0)
		requireCounted(t, c, bounded, 7) // the allowance that was in doubt is never shown
	})
}
