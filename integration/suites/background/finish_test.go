package background

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
	"github.com/martinelli-go/martinelli/txn"
)

// starter begins one piece of background work for a key.
type starter func(ctx context.Context, c *graintest.Cluster, key string) error

// sortsOfWork make an application for each sort of background work, whose body is do.
var sortsOfWork = map[string]func(t *testing.T, do func(context.Context, string) error) ([]grains.Kind, starter){
	"saga call": func(_ *testing.T, do func(context.Context, string) error) ([]grains.Kind, starter) {
		call := func(ctx context.Context, _ grains.Caller, key *string) error { return do(ctx, *key) }
		saga := txn.Saga("buy", txn.Call(call, nil).Named("call").Timeout(time.Hour).Retry(1, time.Second))
		return kindsOf(saga), func(ctx context.Context, c *graintest.Cluster, key string) error {
			return saga.At(c, key).Start(ctx, key)
		}
	},
	"trigger": func(_ *testing.T, do func(context.Context, string) error) ([]grains.Kind, starter) {
		rule := dataflow.TriggerEach("arm", dueDates, func(ctx context.Context, _ grains.Caller, key string) error { return do(ctx, key) })
		return []grains.Kind{variable.RegisterKindBy(dueDates, wire.UintCodec[uint64]()), rule.Kind()},
			func(ctx context.Context, c *graintest.Cluster, key string) error {
				return dueDates.At(c, key).Set(ctx, 1)
			}
	},
	"event": func(t *testing.T, do func(context.Context, string) error) ([]grains.Kind, starter) {
		office := &inbox.Office{Name: fmt.Sprintf("%p", t), Receive: func(ctx context.Context, _, key string) error { return do(ctx, key) }}
		t.Cleanup(office.Open())
		return inbox.Grains(), func(ctx context.Context, c *graintest.Cluster, key string) error {
			return inbox.Notes.At(c, office.Key(key)).Publish(ctx, key)
		}
	},
	"durable call": func(_ *testing.T, do func(context.Context, string) error) ([]grains.Kind, starter) {
		return fromADesk(Hand.Work, "Work", do)
	},
	"reentrant durable call": func(_ *testing.T, do func(context.Context, string) error) ([]grains.Kind, starter) {
		return fromADesk(Hand.Juggle, "Juggle", func(ctx context.Context, key string) error {
			done := make(chan error, 1)
			go func() { done <- do(ctx, key) }()
			var err error
			ctx.Value(wire.WaiterKey{}).(wire.Waiter).Await(ctx, func(<-chan struct{}) { err = <-done }) // as during a call
			return err
		})
	},
}

// fromADesk has another grain store the durable call, so that its record and its method are in different slots.
func fromADesk(method func(Hand, context.Context, string) error, name string, do func(context.Context, string) error) ([]grains.Kind, starter) {
	return bodies{
			"Do": func(ctx context.Context, c Call) error { return method(GetHand(c.Self, c.What), ctx, "") },
			name: func(ctx context.Context, c Call) error { return do(ctx, c.Self.Key()) },
		}.kinds(), func(ctx context.Context, c *graintest.Cluster, key string) error {
			return GetHand(c, "desk of "+key).Do(ctx, key)
		}
}

// stopAsRunDoes gives a silo the time that silo.Run gives it.
func stopAsRunDoes(t *testing.T, c *graintest.Cluster, i int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	require.NoError(t, c.Stop(ctx, i))
}

func TestMovingWorkGetsTimeToFinish(t *testing.T) {
	for sort, application := range sortsOfWork {
		for name, move := range map[string]struct {
			silos          int
			before, during func(*testing.T, *graintest.Cluster)
		}{
			"a silo stops": {3, nil, func(t *testing.T, c *graintest.Cluster) { stopAsRunDoes(t, c, 1) }},
			"the only silo restarts": {1, nil, func(t *testing.T, c *graintest.Cluster) {
				stopAsRunDoes(t, c, 0)
				c.Restart(0)
			}},
			"a silo joins": {
				3, func(t *testing.T, c *graintest.Cluster) { stopAsRunDoes(t, c, 1) }, func(_ *testing.T, c *graintest.Cluster) { c.Restart(1) },
			},
		} {
			t.Run(sort+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					var began, ended tally
					kinds, start := application(t, func(ctx context.Context, key string) error {
						began.add(key)
						err := sleep(ctx, 7*time.Second)
						if err == nil {
							ended.add(key)
						}

						return err
					})

					c := graintest.Start(t, move.silos, kinds)
					if move.before != nil {
						move.before(t, c)
					}

					for i := range 16 {
						require.NoError(t, start(t.Context(), c, fmt.Sprint(i)))
					}

					time.Sleep(time.Second)
					move.during(t, c)
					time.Sleep(20 * time.Second)

					for i := range 16 {
						runs := began.of(fmt.Sprint(i))
						require.Equal(t, runs, ended.of(fmt.Sprint(i)), "a run for key %d was cut off", i)
						if sort != "trigger" || move.before == nil { // a trigger runs again when a replica returns
							require.Equal(t, 1, runs, "key %d", i)
						}
					}
				})
			})
		}
	}
}

func TestLongWorkDoesNotKeepASiloFromLeaving(t *testing.T) {
	for sort, application := range sortsOfWork {
		t.Run(sort, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var ended tally
				quick := time.Now().Add(10 * time.Second)
				kinds, start := application(t, func(ctx context.Context, key string) (err error) {
					if time.Now().Before(quick) {
						err = sleep(ctx, 35*time.Second)
					}
					if err == nil {
						ended.add(key)
					}

					return err
				})

				c := graintest.Start(t, 3, kinds)
				for _, key := range hands {
					require.NoError(t, start(t.Context(), c, key))
				}

				time.Sleep(time.Second)
				began := time.Now()
				stopAsRunDoes(t, c, 1)
				require.Less(t, time.Since(began), 15*time.Second)

				time.Sleep(max(30*time.Second, time.Until(quick)+36*time.Second)) // work that began just before quick is slow too
				for _, key := range hands {
					require.Positive(t, ended.of(key), key)
				}
			})
		})
	}
}

func TestAMovingRunBeginsNoFurtherCall(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var began tally
		call := func(ctx context.Context, _ grains.Caller, key *string) error {
			began.add(*key)
			return sleep(ctx, 8*time.Second)
		}

		saga := txn.Saga("buy", txn.Call(call, nil).Named("first"), txn.Call(call, nil).Named("second"))
		c := graintest.Start(t, 3, kindsOf(saga))
		for _, key := range hands {
			require.NoError(t, saga.At(c, key).Start(t.Context(), key))
		}

		time.Sleep(time.Second)
		stopAsRunDoes(t, c, 1)
		time.Sleep(15 * time.Second)

		for _, key := range hands {
			requirePhase(t, saga.At(c, key), txn.Completed)
			require.Equal(t, 2, began.of(key), key)
		}
	})
}

// handAt returns the key of a hand on the i-th silo.
func handAt(c *graintest.Cluster, i int) string {
	for n := 0; ; n++ {
		if m, _ := c.View().Owner(GetHand(c, fmt.Sprint(n)).GrainID()); m.Addr == c.Silo(i).Addr() {
			return fmt.Sprint(n)
		}
	}
}

func TestATickOutlivesTheSiloOfAGrainThatItCalls(t *testing.T) {
	kill := func(c *graintest.Cluster) { c.Kill(1) }
	for name, test := range map[string]struct {
		schedule grains.Schedule
		patience time.Duration // of the tick's call
		inTxn    bool
		fault    func(*graintest.Cluster)
	}{
		"a crash":               {grains.In(time.Second), time.Minute, false, kill},
		"a recurring reminder":  {grains.Each(time.Second), time.Minute, false, kill},
		"a short deadline":      {grains.In(time.Second), time.Second, false, kill},
		"a transaction":         {grains.In(time.Second), time.Second, true, kill},
		"the silo falls silent": {grains.In(time.Second), time.Second, false, func(c *graintest.Cluster) { c.Partition(1) }},
		"the silo is back again": {grains.In(time.Second), time.Minute, false, func(c *graintest.Cluster) {
			c.Kill(1)
			c.Restart(1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var far string
				var calls tally
				called, ticks := make(chan struct{}), make(chan grains.Tick, 100) // more than may come
				c := graintest.Start(t, 3, bodies{
					"Do": func(ctx context.Context, _ Call) error {
						if calls.add("") > 1 {
							return nil
						}
						close(called)
						return sleep(ctx, 20*time.Second)
					},
					"Ring": func(ctx context.Context, c Call) (err error) {
						ticks <- c.Tick
						short, cancel := context.WithTimeout(ctx, test.patience)
						defer cancel()

						do := func(ctx context.Context) error { return GetHand(c.Self, far).Do(ctx, "") }
						if test.inTxn {
							err = txn.Atomic(short, c.Self, do)
						} else {
							err = do(short)
						}

						if err != nil {
							return fmt.Errorf("ringing: %w", err)
						}

						return ClearHandRing(ctx, c.Self)
					},
				}.kinds())

				near := handAt(c, 0)
				far = handAt(c, 1)
				require.NoError(t, SetHandRing(t.Context(), GetHand(c, near), test.schedule))
				<-called
				test.fault(c)
				time.Sleep(40 * time.Second)
				require.Empty(t, letters(t, c.Silo(0)))
				require.Zero(t, pending(t, c.Silo(0), near))
				require.Equal(t, 2, calls.of(""))

				for first := <-ticks; len(ticks) > 0; {
					require.Equal(t, first, <-ticks)
				}
			})
		})
	}
}

func TestAnEventOutlivesTheSiloOfAGrainThatItCalls(t *testing.T) {
	for name, test := range map[string]struct {
		fault   func(*graintest.Cluster)
		letters int
	}{
		"a crash":           {func(c *graintest.Cluster) { c.Kill(1) }, 0},
		"the grain is slow": {func(*graintest.Cluster) {}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var far Hand
				var ran tally
				called := make(chan struct{})

				office := &inbox.Office{Name: "outage in " + name, Receive: func(ctx context.Context, _, _ string) error {
					ran.add("event")
					ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
					defer cancel()
					return far.Do(ctx, "")
				}}
				t.Cleanup(office.Open())

				c := graintest.Start(t, 3, append(inbox.Grains(), bodies{"Do": func(context.Context, Call) error {
					if ran.add("call") == 1 {
						close(called)
						time.Sleep(5 * time.Second)
					}
					return nil
				}}.kinds()...))

				far = GetHand(c.Silo(0), handAt(c, 1))
				near := office.Key("")
				for onFirst := false; !onFirst; {
					near += "x"
					m, _ := c.View().Owner(inbox.GetWorker(c, near).GrainID())
					onFirst = m.Addr == c.Silo(0).Addr()
				}

				require.NoError(t, inbox.Jobs.At(c, near).Publish(t.Context(), "")) // it has three tries
				<-called
				test.fault(c)
				time.Sleep(40 * time.Second)
				require.Len(t, letters(t, c.Silo(0)), test.letters)
				require.Greater(t, ran.of("event"), 1)
			})
		})
	}
}

func TestOtherFailuresOfCallsUseATry(t *testing.T) {
	for name, test := range map[string]struct {
		do          Script
		repeatedFor time.Duration
	}{
		"the grain is slow": {func(ctx context.Context, _ Call) error { return sleep(ctx, time.Hour) }, 0},
		"it fails":          {func(context.Context, Call) error { return errBroken }, 0},
		"it panics":         {func(context.Context, Call) error { panic(errBroken) }, 0},
		"a variable refuses": {func(context.Context, Call) error {
			return errors.Join(&grains.CallError{To: wire.NewID("due", "a"), Cause: grains.ErrTooLarge})
		}, 0},
		"the outage lasts": {func(_ context.Context, c Call) error {
			return errors.Join(&grains.CallError{To: c.Self.GrainID(), Method: "Further", Cause: grains.ErrUnknown})
		}, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var far string
				rung := make(chan time.Time, 100) // more than may come
				c := graintest.Start(t, 2, bodies{"Do": test.do, "Ring": func(ctx context.Context, c Call) error {
					rung <- time.Now()
					ctx, cancel := context.WithTimeout(ctx, time.Second)
					defer cancel()
					return GetHand(c.Self, far).Do(ctx, "")
				}}.kinds())

				far = handAt(c, 1)
				require.NoError(t, SetHandRing(t.Context(), GetHand(c, handAt(c, 0)), grains.In(time.Second)))
				time.Sleep(test.repeatedFor + 15*time.Second)
				require.Len(t, letters(t, c.Silo(0)), 1)

				first := <-rung
				last := first
				for len(rung) > 0 {
					last = <-rung
				}

				require.Equal(t, test.repeatedFor, last.Sub(first).Truncate(time.Minute))
				require.Equal(t, test.repeatedFor > 0, last.After(first))
			})
		})
	}
}
