package contexts

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// inCluster runs a test in parallel with others, with three silos that admit all calls.
func inCluster(t *testing.T, test func(*testing.T, *graintest.Cluster), incoming ...grains.Interceptor) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		admit := func(context.Context, grains.Call) error { return nil }
		test(t, graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains("EUR"), Authorize: admit, Incoming: incoming}))
	})
}

// online returns a device of that principal, for calls.
func online(t *testing.T, c *graintest.Cluster, principal string) grains.Caller {
	device, err := c.Device(principal).Online(t.Context())
	require.NoError(t, err)

	return device
}

// requireWitnessed returns the attempt of the work with that id, which all its witnesses must have found too.
func requireWitnessed(t *testing.T, id int64) Attempt {
	t.Helper()

	report := ReportOf(id)
	require.NotEmpty(t, report.Witnessed)
	for _, attempt := range report.Witnessed {
		require.Equal(t, report.Own, attempt)
	}

	return report.Own
}

func TestCalledGrainsFindTheCrossing(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		id := NewID()
		require.NoError(t, Shown.At(c, id).Add(t.Context(), 5))
		time.Sleep(10 * time.Second)

		crossing := requireWitnessed(t, id).Crossing
		require.NotEmpty(t, crossing.ID)
		require.Equal(t, []uint64{1, 5, 3}, []uint64{crossing.Number, crossing.Amount, crossing.Threshold})
	})
}

func TestCalledGrainsFindTheAttemptOfAStepBesideTheMostValues(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		// Two values are left for the step's key and for the witnesses.
		ctx := t.Context()
		for i := range wire.MaxValues - 2 {
			ctx = grains.NewValue[string](fmt.Sprintf("%02d", i)).With(ctx, strings.Repeat("x", 265))
		}

		id := NewID()
		run := Billing.At(c, "invoice")
		require.NoError(t, run.Start(ctx, Run{ID: id}))
		require.NoError(t, Confirmed.InRound(1).Send(ctx, run, true))
		time.Sleep(10 * time.Second)

		attempt := requireWitnessed(t, id)
		require.NotEmpty(t, attempt.Try.Key)
		try := txn.Try{Saga: "contexts-billing", Run: "invoice", Step: "bill", Key: attempt.Try.Key, Failed: 1, Round: 2}
		require.Equal(t, Attempt{Try: try, SignalRound: 2, Currency: "EUR"}, attempt)
	})
}

func TestARetriedEventKeepsItsValuesAndTellsCalledGrains(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		id := NewID()
		require.NoError(t, Poisoned.At(c, id).Publish(Tenant.With(t.Context(), "acme"), id))
		time.Sleep(10 * time.Second)

		page, err := c.Operator().DeadLetters(t.Context(), cluster.DeadLetterQuery{})
		require.NoError(t, err)
		require.Len(t, page.Letters, 1)
		require.NoError(t, c.Operator().RetryDeadLetters(t.Context(), page.Letters[0].ID))
		time.Sleep(10 * time.Second)

		require.Equal(t, Attempt{Retried: true}, requireWitnessed(t, id))
		tenants, err := GetInbox(c, id).Tenants(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"acme"}, tenants)
	})
}

func TestOnlySilosNameTheWorkOfACall(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		work := wire.Work{Crossing: wire.Crossing{ID: "made up"}, Step: wire.StepAttempt{Key: "made up"}, Retried: true}

		for name, from := range map[string]grains.Caller{"client": c, "device": online(t, c, "mallory")} {
			for _, ctx := range []context.Context{t.Context(), Tenant.With(t.Context(), "acme")} {
				for i := range 12 {
					attempt, err := GetWitness(from, NewID()).Ask(wire.WithWork(ctx, work), i%2)
					require.NoError(t, err)
					require.Zero(t, attempt, name)
				}
			}
		}
	})
}

func TestEachEventOfABacklogHasItsOwnValues(t *testing.T) {
	var intercepted sync.Map // the tenants that an interceptor has seen, by the key of the inbox
	intercept := func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
		if call.Method == "ReceiveEvent" {
			stored, _ := intercepted.LoadOrStore(call.Grain, []string{})
			intercepted.Store(call.Grain, append(stored.([]string), Tenant.Of(ctx)))
		}

		return next(ctx)
	}

	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		for range 12 {
			id := NewID()

			var want []string
			for i := range 40 {
				ctx := t.Context()
				if i%3 != 2 {
					ctx = Tenant.With(ctx, fmt.Sprint("tenant ", i))
				}
				want = append(want, Tenant.Of(ctx))
				require.NoError(t, Mail.At(c, id).Publish(ctx, id))
			}
			time.Sleep(3 * time.Second)

			inbox := GetInbox(c, id)
			tenants, err := inbox.Tenants(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, tenants)

			seen, _ := intercepted.Load(inbox.GrainID())
			require.Equal(t, want, seen)
		}
	}, intercept)
}

// smallLog is a provider of streams that takes 100 bytes of data and values together.
type smallLog struct{ wire.EventLog }

func (l smallLog) Open(wire.EventSite) (wire.EventLog, error) { return l, nil }

func (smallLog) Check(_ string, e wire.Event) error {
	if len(e.Data)+e.Values.Size() > 100 {
		return wire.ErrTooLarge
	}

	return nil
}

func TestAnEventWhoseValuesDoNotFitIsRefusedBeforeTheCommit(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		log, err := stream.NewMemory().Open(wire.EventSite{})
		require.NoError(t, err)
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains("EUR"), Streams: smallLog{log}})

		for _, from := range []grains.Caller{c, c.Silo(0)} {
			publish := func(ctx context.Context) error { return Mail.At(from, NewID()).Publish(ctx, 1) }

			small := Tenant.With(t.Context(), "acme")
			require.NoError(t, publish(small))
			require.NoError(t, txn.Atomic(small, from, publish))

			large := Tenant.With(t.Context(), strings.Repeat("x", 100))
			require.ErrorIs(t, publish(large), grains.ErrTooLarge)
			require.ErrorIs(t, txn.Atomic(large, from, publish), grains.ErrTooLarge)
		}
	})
}
