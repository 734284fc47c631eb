package handover

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

var switches = variable.By[string](variable.Register[uint64]("switch"))

// application runs its Job as the methods of grains, as the call of a saga, and as the action of a trigger.
type application struct {
	*graintest.Cluster
	direct, indirect txn.SagaOf[string] // the second calls a plain method of a Worker
}

func start(t *testing.T, job Job) *application {
	run := func(ctx context.Context, _ grains.Caller, key *string) error { return job(ctx, *key) }
	call := func(ctx context.Context, c grains.Caller, key *string) error { return GetWorker(c, *key).Run(ctx) }
	act := func(ctx context.Context, _ grains.Caller, key string) error { return job(ctx, key) }

	app := &application{
		direct:   txn.Saga("direct", txn.Call(run, nil).Named("run").Timeout(time.Hour)),
		indirect: txn.Saga("indirect", txn.Call(call, nil).Named("call").Timeout(time.Hour)),
	}

	kinds := append(Grains(job), variable.RegisterKindBy(switches, wire.UintCodec[uint64]()), dataflow.TriggerEach("act", switches, act).Kind())
	kinds = append(kinds, txn.SagaKinds(app.direct, wire.StringCodec[string](), nil)...)
	kinds = append(kinds, txn.SagaKinds(app.indirect, wire.StringCodec[string](), nil)...)
	app.Cluster = graintest.Start(t, 3, kinds)

	return app
}

// longWork has a function for each kind of work, which starts the Job for one key.
var longWork = map[string]func(ctx context.Context, app *application, key string) error{
	"saga call": func(ctx context.Context, app *application, key string) error {
		return app.direct.At(app, key).Start(ctx, key)
	},
	"method that a saga calls": func(ctx context.Context, app *application, key string) error {
		return app.indirect.At(app, key).Start(ctx, key)
	},
	"durable call": func(ctx context.Context, app *application, key string) error {
		return GetWorker(app, "desk of "+key).Assign(ctx, key, false)
	},
	"reentrant durable call": func(ctx context.Context, app *application, key string) error {
		return GetWorker(app, "desk of "+key).Assign(ctx, key, true)
	},
	"reminder": func(ctx context.Context, app *application, key string) error {
		return SetWorkerRing(ctx, GetWorker(app, key), grains.In(time.Second))
	},
	"subscriber": func(ctx context.Context, app *application, key string) error {
		return Orders.At(app, key).Publish(ctx, "")
	},
	"trigger": func(ctx context.Context, app *application, key string) error {
		return switches.At(app, key).Set(ctx, 1)
	},
	"timer": func(ctx context.Context, app *application, key string) error {
		return GetWorker(app, key).Repeat(ctx, 100*time.Millisecond)
	},
	"iterator": func(ctx context.Context, app *application, key string) error {
		go func() {
			for range GetWorker(app, key).Results(ctx) {
			}
		}()
		return nil
	},
}

const (
	jobs = 24
	// stopTime is what silo.Run gives a silo.
	stopTime = 15 * time.Second
)

func (app *application) startJobs(t *testing.T, kind string) {
	for i := range jobs {
		require.NoError(t, longWork[kind](t.Context(), app, fmt.Sprint("job-", i)))
	}
	time.Sleep(2 * time.Second)
}

// stop stops a silo within a time, or without a deadline if that is 0. Even then, no work may delay the silo for long.
func stop(t *testing.T, c *graintest.Cluster, i int, within time.Duration) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	watchdog := time.AfterFunc(90*time.Second, cancel)

	if within > 0 {
		ctx, cancel = context.WithTimeout(ctx, within)
		defer cancel()
	}

	assert.NoError(t, c.Stop(ctx, i))
	assert.True(t, watchdog.Stop(), "the silo did not stop by itself")
}

// waiting returns an idle Worker in each slot that has yet to move.
func (app *application) waiting() (workers []Worker) {
	table := app.View()
	kind := GetWorker(app, "").GrainID().Kind()

	slots := map[int]bool{}
	for slot := range view.Slots {
		if row, _ := table.OfSlot(kind, slot); !row.Target.IsZero() && row.Target != row.Holder {
			slots[slot] = true
		}
	}

	for i := 0; len(slots) > 0; i++ {
		key := fmt.Sprint("neighbour-", i)
		if slot := view.Slot(wire.NewID(kind, key)); slots[slot] {
			delete(slots, slot)
			workers = append(workers, GetWorker(app, key))
		}
	}

	return workers
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestLongWorkDoesNotHoldUpItsSlot(t *testing.T) {
	moves := map[string]struct {
		joins             bool
		deadline          time.Duration
		grace, othersWait time.Duration
	}{
		"drain":   {grace: 30 * time.Second, othersWait: time.Second},
		"restart": {deadline: stopTime, grace: 12 * time.Second, othersWait: 3 * time.Second},
		"join":    {joins: true, grace: 30 * time.Second, othersWait: time.Second},
	}

	for kind := range longWork {
		for name, move := range moves {
			t.Run(kind+"/"+name, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					var moving atomic.Bool
					ended := make(chan struct{})
					defer close(ended)
					cancelled := make(chan time.Time, 10*jobs) // more than may come
					app := start(t, func(ctx context.Context, _ string) error {
						if moving.Load() {
							return sleep(ctx, time.Second)
						}

						select {
						case <-ctx.Done():
							cancelled <- time.Now()
						case <-ended:
						}
						return ctx.Err()
					})
					if move.joins {
						stop(t, app.Cluster, 1, 0)
					}
					app.startJobs(t, kind)

					var running sync.WaitGroup
					began := time.Now()
					moving.Store(true)
					if move.joins {
						app.Restart(1)
					} else {
						running.Go(func() { stop(t, app.Cluster, 1, move.deadline) })
					}
					time.Sleep(4 * time.Second)

					others := app.waiting()
					require.NotEmpty(t, others)
					require.LessOrEqual(t, len(others), 2*jobs, "the slots without work have moved")

					for time.Since(began) < move.grace+3*time.Second {
						for _, other := range others {
							running.Go(func() {
								called := time.Now()
								assert.NoError(t, other.Ping(t.Context()))
								assert.Less(t, time.Since(called), move.othersWait)
							})
						}
						time.Sleep(time.Second)
					}
					require.Empty(t, app.waiting(), "the work gets one grace period")
					running.Wait()

					require.NotEmpty(t, cancelled)
					if kind != "iterator" { // it has no grace period, and ends with the answer to its reader's present request
						require.GreaterOrEqual(t, (<-cancelled).Sub(began), move.grace)
					}
				})
			})
		}
	}
}

// Work that is started again and again must not keep its slot from moving, and none of it is cut off.
func TestNoLongWorkBeginsInASlotThatMoves(t *testing.T) {
	for _, kind := range []string{"durable call", "reminder", "subscriber", "timer"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var failures atomic.Int64
				app := start(t, func(ctx context.Context, _ string) error {
					err := sleep(ctx, 5*time.Second)
					if err != nil {
						failures.Add(1)
					}
					return err
				})
				app.startJobs(t, kind)
				if kind == "timer" {
					time.Sleep(6 * time.Second) // until it is known to be slow
				} else {
					for range 3 {
						app.startJobs(t, kind)
					}
				}

				var stopping sync.WaitGroup
				defer stopping.Wait()
				stopping.Go(func() { stop(t, app.Cluster, 1, 0) })

				time.Sleep(7 * time.Second)
				require.Empty(t, app.waiting())
				require.Zero(t, failures.Load())
			})
		})
	}
}

// Neither an activation nor a wait in grains.Receive has a grace period.
func TestWorkThatOnlyWaitsMovesAtOnce(t *testing.T) {
	for _, kind := range []string{"activation", "durable call", "timer", "iterator"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				app := start(t, func(ctx context.Context, _ string) error {
					if _, ok := grains.Receive(ctx, time.After(20*time.Second)); !ok {
						return context.Canceled
					}
					return nil
				})

				var running sync.WaitGroup
				defer running.Wait()
				if kind == "activation" {
					for i := range jobs {
						running.Go(func() { _ = GetLoader(app, fmt.Sprint(i)).Load(t.Context()) })
					}
					time.Sleep(time.Second)
				} else {
					app.startJobs(t, kind)
				}

				running.Go(func() { stop(t, app.Cluster, 1, 0) })
				time.Sleep(4 * time.Second)
				require.Empty(t, app.waiting())
			})
		})
	}
}

// The calls that a slot still serves may depend on quick timers, and may store durable calls of grains elsewhere.
func TestTimersAndOutgoingCallsGoOnWhileASlotWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var runs sync.Map
		app := start(t, func(ctx context.Context, key string) error {
			if key[:4] == "job-" {
				return sleep(ctx, 20*time.Second)
			}

			runs.Store(key, true)
			return nil
		})
		app.startJobs(t, "durable call")

		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() { stop(t, app.Cluster, 1, 0) })
		time.Sleep(4 * time.Second)

		other := app.waiting()[0]
		require.NoError(t, other.Repeat(t.Context(), 100*time.Millisecond))
		for i := range 8 {
			require.NoError(t, other.Assign(t.Context(), fmt.Sprint("receiver-", i), false))
		}
		time.Sleep(2 * time.Second)

		var ran []any
		for key := range runs.Range {
			ran = append(ran, key)
		}
		require.Contains(t, ran, other.GrainID().Key())
		require.GreaterOrEqual(t, len(ran), 8, "one receiver may be in a slot that waits")
		require.NotEmpty(t, app.waiting())
	})
}
