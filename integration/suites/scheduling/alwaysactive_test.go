package scheduling

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func TestAGrainStaysActiveUntilItIsReleased(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		var kept, rolledBack []string
		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			key, other := f.newKey(), f.newKey()
			kept = append(kept, key)
			rolledBack = append(rolledBack, other)

			assert.NoError(t, grains.SetAlwaysActive(ctx, GetRoom(c, key)))
			assert.ErrorIs(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
				assert.NoError(t, grains.SetAlwaysActive(ctx, GetRoom(c, other)))
				assert.NoError(t, grains.ClearAlwaysActive(ctx, GetRoom(c, key)))
				return errUndo
			}), errUndo)
		})
		f.Advance(24 * time.Hour)

		for i, key := range kept {
			require.False(t, f.isActive(rolledBack[i]))
			require.True(t, f.isActive(key))
			require.Equal(t, 1, f.activationsOf(key))

			listed := f.reminders(key)
			require.Len(t, listed, 1)
			require.Equal(t, "AlwaysActive", listed[0].Name)

			require.NoError(t, grains.ClearAlwaysActive(f.ctx, GetRoom(f, key)))
		}
		f.Advance(time.Hour)

		for _, key := range kept {
			require.False(t, f.isActive(key))
		}
	})
}

// In dotnet/orleans#4128, the timer of a game stopped when its silo shut down, until a player called.
func TestGrainsAndTheirTimersReturnByThemselves(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, f *fixture) {
		var ticks [12]atomic.Int64
		for i := range ticks {
			key := f.newKey()
			f.setOnActivate(key, func(_ context.Context, self Self) error {
				_, err := grains.Every(self, time.Second, func(context.Context) error {
					ticks[i].Add(1)
					return nil
				})
				return err
			})
			require.NoError(t, grains.SetAlwaysActive(f.ctx, GetRoom(f, key)))
		}

		requireTicks := func(after string) {
			f.Settle()
			time.Sleep(5 * time.Second)
			for i := range ticks {
				ticks[i].Store(0)
			}

			time.Sleep(2 * time.Second)
			for i := range ticks {
				require.NotZero(t, ticks[i].Load(), "room %d after %s", i+1, after)
			}
		}

		f.Kill(0)
		requireTicks("a crash")

		f.Restart(0)
		requireTicks("a join")

		require.NoError(t, f.Stop(f.ctx, 1))
		requireTicks("a shutdown")

		f.Restart(1)
		f.restartAll()
		requireTicks("a restart of the cluster")
	})
}

func TestAGrainReturnsAfterDeactivateButNotAfterItsRelease(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		room := GetRoom(f, "room")
		require.NoError(t, grains.SetAlwaysActive(f.ctx, room))
		time.Sleep(time.Second)

		require.NoError(t, room.Close(f.ctx))
		time.Sleep(2 * time.Second)
		require.Equal(t, 2, f.activationsOf("room"))

		require.NoError(t, room.Run(f.ctx, f.action(func(ctx context.Context, self Self) error {
			grains.Deactivate(self)
			return grains.ClearAlwaysActive(ctx, self)
		})))
		time.Sleep(5 * time.Second)
		require.Equal(t, 2, f.activationsOf("room"))
	})
}

func TestAnErasedGrainDoesNotReturn(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.setOnActivate("room", func(ctx context.Context, self Self) error { return grains.SetAlwaysActive(ctx, self) })
		require.NoError(t, GetRoom(f, "room").Ping(f.ctx))
		f.Advance(time.Hour)
		require.True(t, f.isActive("room"))

		f.erase("room")
		f.Advance(time.Minute)

		require.False(t, f.isActive("room"))
		require.Equal(t, 1, f.activationsOf("room"))
	})
}

func TestActivationsThatDoNotLastAreRepeatedSlowly(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.setOnActivate("failing", func(ctx context.Context, self Self) error {
			assert.NoError(t, grains.SetAlwaysActive(ctx, self))
			return errUndo
		})
		require.ErrorIs(t, GetRoom(f, "failing").Ping(f.ctx), grains.ErrNotExecuted)

		require.NoError(t, grains.SetAlwaysActive(f.ctx, GetRoom(f, "fleeing")))
		f.setOnActivate("fleeing", func(_ context.Context, self Self) error {
			_, err := grains.After(self, time.Millisecond, func(context.Context) error {
				grains.Deactivate(self)
				return nil
			})
			return err
		})
		require.NoError(t, GetRoom(f, "fleeing").Close(f.ctx))

		time.Sleep(20 * time.Second)
		require.InDelta(t, 10, f.activationsOf("failing"), 3)
		require.InDelta(t, 20, f.activationsOf("fleeing"), 3)

		f.setOnActivate("failing", nil)
		time.Sleep(10 * time.Second)
		require.True(t, f.isActive("failing"))
	})
}

func TestWhoMayKeepAGrainActive(t *testing.T) {
	onCluster(t, allowing("AlwaysActive"), func(t *testing.T, f *fixture) {
		require.NoError(t, grains.SetAlwaysActive(f.ctx, GetRoom(f, "room")))
		require.ErrorIs(t, grains.SetAlwaysActive(f.ctx, GetRoom(f.session(), "other")), grains.ErrDenied)
		require.ErrorIs(t, grains.ClearAlwaysActive(f.ctx, GetRoom(f.session(), "room")), grains.ErrDenied)
		require.ErrorAs(t, grains.SetAlwaysActive(f.ctx, GetPorter(f, "any")), new(*grains.Invalid))
	})
}
