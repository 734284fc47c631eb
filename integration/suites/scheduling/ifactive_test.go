package scheduling

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func TestIfActiveReachesOnlyActiveGrains(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		require.NoError(t, GetRoom(f, "open").Ping(f.ctx))

		check := func(ctx context.Context, c grains.Caller) {
			assert.NoError(t, GetRoom(grains.IfActive(c), "open").Ping(ctx))

			err := GetRoom(grains.IfActive(grains.IfActive(c)), "shut").Ping(ctx)
			assert.ErrorIs(t, err, grains.ErrNotActive)
			assert.ErrorIs(t, err, grains.ErrNotExecuted)
			assert.EqualError(t, err, "scheduling.Room/shut.Ping: the grain is not active: the call was not executed")

			delivered, dropped := f.newID(), f.newID()
			assert.NoError(t, GetRoom(grains.IfActive(c), "open").Poke(ctx, delivered))
			assert.NoError(t, GetRoom(grains.IfActive(c), "shut").Poke(ctx, dropped))
			time.Sleep(100 * time.Millisecond)
			assert.Len(t, f.runsOf(delivered), 1)
			assert.Empty(t, f.runsOf(dropped))
		}
		f.fromEverywhere(check)
		check(f.ctx, f.session())

		require.Zero(t, f.activationsOf("shut"))
	})
}

func TestATransactionGoesOnAfterErrNotActive(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			key := f.newKey()
			rung := f.newID()

			err := txn.Atomic(ctx, c, func(ctx context.Context) error { return GetRoom(grains.IfActive(c), key).Ping(ctx) })
			assert.ErrorIs(t, err, grains.ErrNotActive)
			assert.NotErrorIs(t, err, txn.ErrAborted, "a loop would repeat it for ever")

			assert.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
				assert.ErrorIs(t, GetRoom(grains.IfActive(c), key).Ping(ctx), grains.ErrNotActive)
				return errors.Join(GetRoom(c, key).Ping(ctx), GetRoom(grains.IfActive(c), key).Run(ctx, rung))
			}))
			assert.Len(t, f.runsOf(rung), 1)
		})
	})
}

func TestIfActiveDoesNotSpread(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		require.NoError(t, GetRoom(f, "open").Ping(f.ctx))

		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			open := GetRoom(grains.IfActive(c), "open")

			assert.NoError(t, open.Run(ctx, f.action(func(ctx context.Context, self Self) error { return GetRoom(self, f.newKey()).Ping(ctx) })))

			_, err := open.Echo(ctx, GetRoom(grains.IfActive(c), f.newKey()), true)
			assert.NoError(t, err, "an argument is an ordinary reference")

			returned, err := open.Echo(ctx, GetRoom(c, f.newKey()), false)
			assert.NoError(t, err)
			assert.NoError(t, returned.Ping(ctx), "so is a result")

			err = open.Run(ctx, f.action(func(ctx context.Context, self Self) error { return GetRoom(grains.IfActive(self), "shut").Ping(ctx) }))
			assert.ErrorContains(t, err, "not active")
			assert.NotErrorIs(t, err, grains.ErrNotActive, "the called grain was active")
			assert.NotErrorIs(t, err, grains.ErrNotExecuted)
		})
	})
}

func TestCallsThatWaitDoNotBringAGrainBack(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		closeSlowly := f.action(func(_ context.Context, self Self) error {
			time.Sleep(time.Second)
			grains.Deactivate(self)
			return nil
		})
		require.NoError(t, GetRoom(f, "room").Poke(f.ctx, closeSlowly))
		time.Sleep(100 * time.Millisecond)

		poked := f.newID()
		require.NoError(t, GetRoom(grains.IfActive(f), "room").Poke(f.ctx, poked))
		require.False(t, f.isActive("room"))

		time.Sleep(time.Second)
		require.Empty(t, f.runsOf(poked))
		require.Equal(t, 1, f.activationsOf("room"))
	})
}

func TestIfActiveWaitsForAnActivationThatIsUnderWay(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.setOnActivate("slow", func(context.Context, Self) error {
			time.Sleep(time.Second)
			return nil
		})
		require.NoError(t, GetRoom(f, "slow").Poke(f.ctx, f.newID()))
		time.Sleep(100 * time.Millisecond)

		require.True(t, f.isActive("slow"))
	})
}

func TestAnIteratorOfIfActiveIsLostWithItsGrain(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			key := f.newKey()
			lastError := func() (err error) {
				var n int
				for n, err = range GetRoom(grains.IfActive(c), key).Numbers(ctx) {
					if n == 20 {
						assert.NoError(t, GetRoom(c, key).Close(ctx))
						time.Sleep(100 * time.Millisecond)
					}
				}

				return err
			}

			assert.ErrorIs(t, lastError(), grains.ErrNotActive)
			assert.NoError(t, GetRoom(c, key).Ping(ctx))
			assert.ErrorIs(t, lastError(), grains.ErrStreamLost)
			assert.Equal(t, 1, f.activationsOf(key))
		})
	})
}

func TestIfActiveDoesNotPlaceAGrain(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		for i := range silos {
			key := f.newKey()
			f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
				assert.ErrorIs(t, GetDesk(grains.IfActive(c), key).Ping(ctx), grains.ErrNotActive)
			})

			require.NoError(t, GetDesk(f.Silo(i), key).Ping(f.ctx))
			require.Equal(t, 1, f.Silo(i).Stats().Activations["scheduling.Desk"])
			f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
				assert.NoError(t, GetDesk(grains.IfActive(c), key).Ping(ctx))
			})
		}
	})
}

func TestWhatIfActiveRefuses(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			room := GetRoom(grains.IfActive(c), "shut")
			for _, err := range []error{room.Ring(ctx, f.newID()), grains.SetAlwaysActive(ctx, room), GetPorter(grains.IfActive(c), "any").Ping(ctx)} {
				assert.ErrorIs(t, err, grains.ErrNoSuchMethod)
				assert.ErrorContains(t, err, "grains.IfActive does not apply")
			}
		})

		require.Zero(t, f.activationsOf("shut"))
	})
}

func TestInterceptorsSeeTheValuesOfIfActiveCalls(t *testing.T) {
	var result any
	observe := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) (err error) {
		if err := next(ctx); err != nil || c.Method != "Echo" {
			return err
		}

		result, err = grains.Result[any](ctx)

		return err
	}

	onCluster(t, graintest.Config{Outgoing: []grains.Interceptor{observe}}, func(t *testing.T, f *fixture) {
		require.NoError(t, GetRoom(f, "open").Ping(f.ctx))

		_, err := GetRoom(grains.IfActive(f), "open").Echo(f.ctx, GetRoom(f, "other"), false)
		require.NoError(t, err)
		require.Equal(t, "other", result.(Room).GrainID().Key())
	})
}

// The checks of clients' calls know the framework's methods by their numbers, so the flag must not give those a second number.
func TestOnlyMethodsOfTheApplicationTakeTheFlag(t *testing.T) {
	const flag, reserved = 1 << 31, 1 << 28

	for _, kind := range Grains(&Hooks{}) {
		require.Equal(t, kind.Grain().Workers == 0, kind.Grain().Method(flag|1) != nil, kind.Name())

		for _, number := range []uint32{0, 1, 16, 32, 33, 1<<20 + 1} {
			require.Nil(t, kind.Grain().Method(flag|(reserved+number)))
		}
	}
}

func TestIfActiveIsAuthorizedLikeItsMethod(t *testing.T) {
	onCluster(t, allowing("Ping"), func(t *testing.T, f *fixture) {
		for _, c := range []grains.Caller{f, f.session()} {
			require.ErrorIs(t, GetRoom(grains.IfActive(c), "shut").Ping(f.ctx), grains.ErrNotActive)
			require.ErrorIs(t, GetRoom(grains.IfActive(c), "shut").Close(f.ctx), grains.ErrDenied)
		}
	})
}
