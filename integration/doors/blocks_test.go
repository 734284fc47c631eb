package doors

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func guessInBlock(ctx context.Context, c grains.Caller, key string) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		_, err := GetLock(c, key).Guess(ctx, 1)
		return err
	})
}

func TestTheSiloEndsASlowBlock(t *testing.T) {
	for most, config := range map[time.Duration]silo.EdgeConfig{10 * time.Second: {}, time.Second: {BlockTime: time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := graintest.Start(t, 3, Grains()), t.Context()
			bob := must(open(t, new(logins).door(c.Silo(0), config), "bob", edge.Config{}).Online(ctx))
			long, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			ended, release := make(chan error, 1), make(chan struct{})
			began := time.Now()
			go func() {
				ended <- txn.Atomic(long, bob, func(ctx context.Context) error {
					_, err := GetLock(bob, "gate").Guess(ctx, 1)
					<-release // It ignores its context.
					return err
				})
			}()
			time.Sleep(most / 2)
			_, err := GetLock(c, "gate").Guess(ctx, 1)
			assert.NoError(t, err)
			assert.InDelta(t, most, time.Since(began), float64(100*time.Millisecond), "when the other caller had the lock")
			close(release)
			err = <-ended
			assert.ErrorIs(t, err, txn.ErrAborted)
			assert.ErrorContains(t, err, "BlockTime")
			assert.EqualValues(t, 1, must(GetLock(c, "gate").Wrong(ctx)))
			assert.NoError(t, guessInBlock(ctx, bob, "gate"), "its next block has its own time")
		})
	}
}

func TestABlockGetsNoResultThatItMayNotCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var guesses atomic.Int64
		c := graintest.StartWith(t, graintest.Config{
			Silos: 3, Grains: Grains(),
			// Everybody may call all locks. Blocks may change only the own one, and no variable.
			Authorize: func(_ context.Context, c grains.Call) error {
				if c.Method == "" && c.Grain.Key() != c.Principal {
					return errNo
				}
				return nil
			},
			Incoming: []grains.Interceptor{func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
				if c.Method == "Guess" {
					guesses.Add(1)
				}
				return next(ctx)
			}},
		})
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		refused := func(name string, call func(context.Context) error) {
			var inside error
			err := txn.Atomic(ctx, bob, func(ctx context.Context) error {
				inside = call(ctx)
				return errors.New("the device undoes it")
			})
			assert.Error(t, inside, name)
			assert.ErrorIs(t, err, grains.ErrDenied, name)
			assert.ErrorIs(t, err, txn.ErrAborted, name)
		}
		for _, code := range []int64{1, 2, 7} {
			refused("a guess", func(ctx context.Context) error { _, err := GetLock(bob, "gate").Guess(ctx, code); return err })
		}
		assert.EqualValues(t, 1, guesses.Load(), "after the first, the refusal comes before the call")

		carol := must(c.Device("carol").Online(ctx))
		peek := func(code int64) (bool, error) {
			return txn.ReadAtomic(ctx, carol, func(ctx context.Context) (bool, error) { return GetLock(carol, "gate").Guess(ctx, code) })
		}
		assert.True(t, must(peek(7)), "a call that changes nothing, of a method that is not declared so")
		assert.NoError(t, txn.Atomic(ctx, carol, func(ctx context.Context) error { _, err := GetLock(carol, "gate").Guess(ctx, 7); return err }))
		_, err := peek(1)
		assert.Error(t, err)
		_, err = peek(7)
		assert.ErrorIs(t, err, grains.ErrDenied, "it would find the code by trying")

		refused("through another grain", func(ctx context.Context) error { _, err := GetLock(bob, "bob").GuessAt(ctx, "gate", 1); return err })
		refused("a variable, through a grain", func(ctx context.Context) error { return GetLock(bob, "bob").Note(ctx, "hello") })
		began := time.Now()
		assert.False(t, must(GetLock(bob, "gate").Guess(ctx, 1)))
		assert.Less(t, time.Since(began), time.Second, "no lock is left")

		require.NoError(t, txn.Atomic(ctx, bob, func(ctx context.Context) error {
			wrong, err := GetLock(bob, "gate").Wrong(ctx)
			if err != nil {
				return err
			}
			_, err = GetLock(bob, "bob").Guess(ctx, wrong)
			return err
		}), "a readonly method of any grain, and a change of the own")
		assert.EqualValues(t, 1, must(GetLock(bob, "bob").Wrong(ctx)))
	})
}

func TestAHandlerForbidsBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, ctx := graintest.Start(t, 1, Grains()), t.Context()
		bob := must(open(t, new(logins).door(c.Silo(0), silo.EdgeConfig{NoBlocks: true}), "bob", edge.Config{}).Online(ctx))
		err := txn.Atomic(ctx, bob, func(context.Context) error {
			t.Error("the function runs")
			return nil
		})
		assert.ErrorIs(t, err, grains.ErrDenied)
		assert.ErrorIs(t, err, txn.ErrAborted)
		assert.False(t, must(GetLock(bob, "gate").Guess(ctx, 1)), "a grain begins its own")
		assert.NoError(t, guessInBlock(ctx, must(c.Device("alice").Online(ctx)), "gate"), "at another handler")
	})
}
