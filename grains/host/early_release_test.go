package host_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// passingWorld runs f in simulated time, with three silos that pass locks on. Nothing may be left behind.
func passingWorld(t *testing.T, f func(ctx context.Context, t *testing.T, w *world), faults ...grainhost.Fault) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}),
			format: 5, patient: true, order: &txnhost.Order[func()]{},
		}

		w.up(1, w.with(3, faults...).silos...)
		f(within(t, time.Minute), t, w)
		time.Sleep(3 * time.Second)

		for _, s := range w.silos {
			require.Zero(t, s.host.Present()+s.host.Planned()+s.host.Waiting()+s.host.Yielded())
		}
	})
}

func (g *grain) plan(keys ...string) (plan txn.Plan) {
	for _, key := range keys {
		plan = append(plan, wire.NewRef(g, kindName, key))
	}
	return plan
}

func credit(n int64) script {
	return func(ctx context.Context, g *grain) error { return g.add(ctx, n) }
}

// rush lets 8 callers run 50 transactions each, which add 1 to a hot grain and then do something for a millisecond.
func (w *world) rush(ctx context.Context, hot string, then func(ctx context.Context, g *grain, n int) error) (took time.Duration, tries int64) {
	var callers sync.WaitGroup
	var tried atomic.Int64
	began := time.Now()

	for c := range 8 {
		callers.Go(func() {
			for n := range 50 {
				err := w.call(ctx, w.silos[0], w.key(c%3, 1+c), func(ctx context.Context, g *grain) error {
					return txn.Atomic(ctx, g, func(ctx context.Context) error {
						tried.Add(1)
						if err := g.call(ctx, hot, credit(1)); err != nil {
							return err
						}

						time.Sleep(time.Millisecond)
						return then(ctx, g, 50*c+n)
					})
				})
				if err != nil {
					assert.ErrorContains(w.t, err, errDeclined.Error())
				}
			}
		})
	}

	callers.Wait()
	return time.Since(began), tried.Load()
}

var errDeclined = errors.New("declined")

func TestAHotGrainIsPassedOnBeforeItsBlockEnds(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		hot := w.key(0, 0)
		took, tries := w.rush(ctx, hot, func(context.Context, *grain, int) error { return nil })
		require.EqualValues(t, 400, w.value(hot))
		require.Less(t, took, 150*time.Millisecond, "one after the other they take 400 ms")
		require.Less(t, tries, int64(450))
	})
}

func TestBlocksThatFailOrComeBackAtAHotGrainLoseNoUpdate(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		hot := w.key(0, 0)
		took, _ := w.rush(ctx, hot, func(ctx context.Context, g *grain, n int) error {
			switch {
			case n%50 == 20:
				return errDeclined
			case n%50 == 45:
				_ = g.call(ctx, hot, credit(1000)) // a function that hides the error must not commit without
			}

			return nil
		})

		require.EqualValues(t, 400-8+8*1000, w.value(hot))
		require.Less(t, took, 600*time.Millisecond, "nobody waits for a decision that will not come")
	})
}

// transfers lets 12 callers move money among 5 grains, and returns how many transactions ran and how often.
func (w *world) transfers(ctx context.Context, withFaults bool) (transactions, tries int64) {
	keys := []string{w.key(0, 0), w.key(0, 1), w.key(1, 0), w.key(1, 1), w.key(2, 0)}
	want := make([]atomic.Int64, len(keys))
	var callers sync.WaitGroup
	var tried atomic.Int64
	for c := range uint64(12) {
		callers.Go(func() {
			r := rand.New(rand.NewPCG(c, 0))
			for range 20 {
				at := r.Perm(len(keys))[:3]
				kind := r.IntN(15)
				if !withFaults {
					kind = -1
				}
				if kind == 0 {
					at[2] = at[r.IntN(2)] // a second call, or one that comes back
				}

				err := w.call(ctx, w.silos[c%3], keys[at[0]], func(ctx context.Context, g *grain) error {
					plan := g.plan(keys[at[1]], keys[at[2]])
					again := int64(0)
					switch kind {
					case 1:
						plan = g.plan(keys[at[1]], keys[(at[2]+1)%len(keys)])
					case 2:
						again = 1
					}

					f := func(ctx context.Context) error {
						tried.Add(1)
						err := g.add(ctx, -2-again)
						for _, to := range at[1:] {
							time.Sleep(100 * time.Microsecond)
							err = errors.Join(err, g.call(ctx, keys[to], credit(1)))
						}

						if again != 0 {
							err = errors.Join(err, g.add(ctx, again))
						}
						if kind == 3 && err == nil {
							err = errDeclined
						}

						return err
					}

					if kind == 4 {
						return txn.Atomic(ctx, g, f)
					}

					return txn.Planned(ctx, g, plan, f)
				})

				if kind == 3 {
					assert.ErrorContains(w.t, err, errDeclined.Error())
				} else if assert.NoError(w.t, err) {
					want[at[0]].Add(-2)
					want[at[1]].Add(1)
					want[at[2]].Add(1)
				}
			}
		})
	}

	callers.Wait()
	for i, key := range keys {
		require.Equal(w.t, want[i].Load(), w.value(key))
	}

	return 12 * 20, tried.Load()
}

func TestPlannedBlocks(t *testing.T) {
	t.Parallel()
	for name, faults := range map[string][]grainhost.Fault{"with plain fields": nil, "with states alone": {grainhost.PassFields}} {
		t.Run(name+" do not undo each other", func(t *testing.T) {
			passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
				transactions, tries := w.transfers(ctx, false)
				require.Less(t, tries, transactions+transactions/10, "only one that finds no place in time runs without its plan")
			}, faults...)
		})

		t.Run(name+", wrong plans, errors and blocks without a plan", func(t *testing.T) {
			passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
				began := time.Now()
				w.transfers(ctx, true)
				require.Less(t, time.Since(began), 5*time.Second, "they wait for each other")
			}, faults...)
		})
	}

	t.Run("beside silos that know no plans", func(t *testing.T) {
		passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
			w.planless.Store(true)
			transactions, tries := w.transfers(ctx, false)
			require.Greater(t, tries, transactions+transactions/10, "so it is the plan that helps")
		})
	})
}

func TestABlockWhosePlanNamesItsOwnGrainKeepsIt(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		own, other := w.key(0, 0), w.key(1, 0)
		runs := func(plan ...string) (n int) {
			require.NoError(t, w.call(ctx, w.silos[0], own, func(ctx context.Context, g *grain) error {
				return txn.Planned(ctx, g, g.plan(plan...), func(ctx context.Context) error {
					n++
					return errors.Join(g.add(ctx, 1), g.call(ctx, other, credit(1)), g.add(ctx, 1))
				})
			}))

			return n
		}
		require.Equal(t, []int{2, 1, 1}, []int{runs(other), runs(other, own), runs()})
		require.EqualValues(t, 6, w.value(own))
	}, grainhost.PassFields)
}

func TestABlockThatCallsMoreOftenThanPlannedRunsTwice(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		other := w.key(1, 0)
		runs := 0
		require.NoError(t, w.call(ctx, w.silos[0], w.key(0, 0), func(ctx context.Context, g *grain) error {
			return txn.Planned(ctx, g, g.plan(other), func(ctx context.Context) error {
				runs++
				return errors.Join(g.call(ctx, other, credit(1)), g.call(ctx, other, credit(1)))
			})
		}))

		require.Equal(t, 2, runs)
		require.EqualValues(t, 2, w.value(other))
	})
}

// A goroutine of the method is still inside Update when the call returns. It must find the state as it was.
func TestALockIsNotPassedOnWhileAStateIsInUse(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		other := w.key(1, 0)
		for _, lingers := range []bool{false, true} {
			require.NoError(t, w.call(ctx, w.silos[0], w.key(0, 0), func(ctx context.Context, g *grain) error {
				return txn.Planned(ctx, g, g.plan(other), func(ctx context.Context) error {
					over := make(chan struct{})
					var late sync.WaitGroup
					defer late.Wait()
					defer close(over)

					err := g.call(ctx, other, func(ctx context.Context, g *grain) error {
						err := g.add(ctx, 1)
						if lingers {
							late.Go(func() {
								_ = g.other.Update(ctx, func(*int64) error {
									<-over
									return errDeclined
								})
							})

							synctest.Wait()
						}

						return err
					})

					assert.Equal(t, lingers, w.silos[1].host.Locked(wire.BlockOf(ctx)))
					return err
				})
			}))
		}

		require.EqualValues(t, 2, w.value(other))
	})
}

func TestAWriterWaitsForWhoHasReadTheStateAndPassedTheLockOn(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		hot := w.key(1, 0)
		runs := 0
		var first sync.WaitGroup
		first.Go(func() {
			assert.NoError(t, w.call(ctx, w.silos[0], w.key(0, 0), func(ctx context.Context, g *grain) error {
				return txn.Planned(ctx, g, g.plan(hot), func(ctx context.Context) error {
					runs++
					defer time.Sleep(10 * time.Millisecond)

					return g.call(ctx, hot, func(ctx context.Context, g *grain) error {
						_, err := g.other.Read(ctx)
						return errors.Join(err, g.add(ctx, 1))
					})
				})
			}))
		})

		time.Sleep(time.Millisecond)
		require.NoError(t, w.call(ctx, w.silos[0], hot, func(ctx context.Context, g *grain) error {
			return txn.Atomic(ctx, g, func(ctx context.Context) error {
				return g.other.Update(ctx, func(v *int64) error {
					*v++
					return nil
				})
			})
		}))

		first.Wait()
		require.Equal(t, 1, runs)
	})
}

func TestAPlannedReaderSeesOneMomentAmongPlannedWriters(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		keys := []string{w.key(0, 0), w.key(0, 1), w.key(1, 0), w.key(1, 1), w.key(2, 0)}
		var reader sync.WaitGroup
		defer reader.Wait()

		reader.Go(func() {
			for range 20 {
				var sum atomic.Int64
				read := func(ctx context.Context, g *grain) error {
					v, err := g.state.Read(ctx)
					sum.Add(v)
					return err
				}
				assert.NoError(t, w.callAs(ctx, w.silos[0], w.key(2, 1), &look, func(ctx context.Context, g *grain) error {
					return txn.Planned(ctx, g, g.plan(keys...), func(ctx context.Context) (err error) {
						sum.Store(0)
						for _, key := range keys {
							err = errors.Join(err, g.call(ctx, key, read))
						}
						return err
					})
				}))

				assert.Zero(t, sum.Load())
				time.Sleep(time.Millisecond)
			}
		})

		transactions, tries := w.transfers(ctx, false)
		require.Less(t, tries, transactions+transactions/10)
	}, grainhost.PassFields)
}

func TestASlowPlannedBlockLosesItsPlace(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		hot := w.key(0, 0)
		after := func(d time.Duration) script {
			return func(ctx context.Context, g *grain) error {
				return txn.Planned(ctx, g, g.plan(hot), func(ctx context.Context) error {
					time.Sleep(d)
					return g.call(ctx, hot, credit(1))
				})
			}
		}

		var slow sync.WaitGroup
		slow.Go(func() { assert.NoError(t, w.call(ctx, w.silos[0], w.key(1, 0), after(10*time.Second))) })
		time.Sleep(time.Millisecond)
		began := time.Now()
		require.NoError(t, w.call(ctx, w.silos[0], w.key(2, 0), after(0)))
		require.LessOrEqual(t, time.Since(began), time.Second)

		slow.Wait()
		require.EqualValues(t, 2, w.value(hot))
	})
}

// Only a transaction with a plan lets other calls run while it is committed.
func TestWhoHasTheTurnDuringACommit(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		w.before = func(commit.Command) { time.Sleep(100 * time.Millisecond) }
		waits := func(key string, s script) time.Duration {
			var first sync.WaitGroup
			defer first.Wait()

			first.Go(func() { assert.NoError(t, w.call(ctx, w.silos[0], key, s)) })
			time.Sleep(50 * time.Millisecond)
			began := time.Now()
			require.NoError(t, w.call(ctx, w.silos[0], key, nothing))
			return time.Since(began)
		}

		planned := func(ctx context.Context, g *grain) error {
			return txn.Planned(ctx, g, nil, func(ctx context.Context) error { return g.add(ctx, 1) })
		}
		waits(w.key(0, 0), adds(1)) // the silo gets its numbers
		require.Equal(t, 50*time.Millisecond, waits(w.key(0, 0), adds(1)))
		require.Zero(t, waits(w.key(0, 0), planned))

		w.onActivate = planned
		require.Positive(t, waits(w.key(0, 1), nothing), "no call runs beside OnActivate")
	})
}

func TestOnlyAGrainWithoutPlainFieldsIsPassedOnByItsOwnBlock(t *testing.T) {
	t.Parallel()
	type bare struct {
		grains.Implements[contract]
		A txn.State[int64]
		B txn.State[[]string]
	}
	require.True(t, grainhost.OnlyStates(&bare{}))
	require.False(t, grainhost.OnlyStates(&grain{}))

	type UnimplementedBankServer struct{}
	require.True(t, grainhost.OnlyStates(&struct{ UnimplementedBankServer }{}), "grainc allows that field of a gRPC service")
	require.False(t, grainhost.OnlyStates(&struct{ Saved grains.State[int64] }{}))
}

func TestAPlanHasALimit(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		err := txn.Planned(ctx, w.silos[0], make(txn.Plan, txn.MaxPlan+1), func(context.Context) error { return nil })
		require.ErrorIs(t, err, grains.ErrTooLarge)
	})
}

// A planned transaction keeps its grain from moving while it waits in the plan queue there. So the transactions ahead of it must
// not wait for the move.
func TestALineDoesNotDelayAMove(t *testing.T) {
	passingWorld(t, func(ctx context.Context, t *testing.T, w *world) {
		const older = 20
		moving := w.key(0, 0)
		sealed := make(chan struct{})
		var calls sync.WaitGroup
		pay := func(from, to string) {
			calls.Go(func() {
				assert.NoError(t, w.call(ctx, w.silos[0], from, func(ctx context.Context, g *grain) error {
					return txn.Planned(ctx, g, g.plan(to), func(ctx context.Context) error {
						<-sealed
						return g.call(ctx, to, credit(1))
					})
				}))
			})

			time.Sleep(time.Millisecond)
		}

		for n := range older {
			pay(w.key(1, n), moving)
		}

		pay(moving, w.key(2, 0))
		began := time.Now()
		drained := w.seal(w.silos[0], moving)
		synctest.Wait()
		close(sealed)
		<-drained
		took := time.Since(began)
		calls.Wait()
		require.Less(t, took, 100*time.Millisecond)
		require.EqualValues(t, older, w.value(moving))
	})
}
