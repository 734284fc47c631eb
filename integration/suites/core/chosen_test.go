package core

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/placed"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/txn"
)

// activations counts the grains of a kind on each of three silos.
func activations(c *graintest.Cluster, kind string) (at [3]int) {
	for i := range at {
		if s := c.Silo(i); s != nil {
			at[i] = s.Stats().Activations[kind]
		}
	}

	return at
}

const sessions = 30

func countSessions(t *testing.T, from grains.Caller, want placed.Counts) {
	t.Helper()
	for key := range int64(sessions) {
		got, err := placed.GetSession(from, key).Count(t.Context())
		require.NoError(t, err)
		require.Equal(t, want, got, "session %d", key)
	}
}

func TestPreferLocalPlacesAGrainOnTheSiloOfItsFirstCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, placed.Grains())
		for i, from := range []grains.Caller{c.Silo(1), c.Silo(2), c} {
			countSessions(t, from, placed.Counts{Saved: int64(i + 1), InMemory: int64(i + 1)})
			require.Equal(t, [3]int{1: sessions}, activations(c, "placed.Session"))
		}

		require.NoError(t, c.Stop(t.Context(), 1))
		c.Settle()
		countSessions(t, c, placed.Counts{Saved: 4, InMemory: 4}) // they have moved, with their memory

		for key := range int64(sessions) {
			require.NoError(t, placed.SetSessionExpire(t.Context(), placed.GetSession(c, key), grains.In(time.Second)))
		}
		time.Sleep(2 * time.Second)
		countSessions(t, c, placed.Counts{Saved: 1, InMemory: 5})

		for round := range int64(2) { // a client's transaction reaches them through other silos, and releases them
			require.NoError(t, txn.Atomic(within(t, 500*time.Millisecond), c, func(ctx context.Context) error {
				for key := range int64(sessions) {
					sum, err := placed.GetSession(c, key).Spend(ctx, 1)
					if err != nil {
						return err
					}
					require.Equal(t, round+1, sum)
				}
				return nil
			}))
		}
	})
}

func TestFirstCallsFromAllSilosReachOneActivation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, placed.Grains())
		var callers sync.WaitGroup
		for key := range int64(sessions) {
			for i := range 3 {
				callers.Go(func() {
					_, err := placed.GetSession(c.Silo(i), key).Count(t.Context())
					assert.NoError(t, err)
				})
			}
		}

		callers.Wait()
		countSessions(t, c, placed.Counts{Saved: 4, InMemory: 4})

		c.Partition(0)
		_, err := placed.GetSession(c.Silo(0), sessions).Count(within(t, 5*time.Second))
		require.Error(t, err, "a minority places no grain")
	})
}

func TestLeastLoadedPlacementEvensOutActivations(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, placed.Grains())
		countSessions(t, c.Silo(0), placed.Counts{Saved: 1, InMemory: 1})

		for key := range int64(2 * sessions) {
			require.NoError(t, placed.GetJob([]grains.Caller{c, c.Silo(0)}[key%2], key).Run(t.Context()))
		}

		require.Equal(t, [3]int{0, sessions, sessions}, activations(c, "placed.Job"))
	})
}

// Two activations of one grain would acknowledge the same count twice, or find what the other has saved.
func TestChosenSlotsUnderFaults(t *testing.T) {
	t.Parallel()
	var acknowledged, twice sync.Map
	graintest.Explore(t, graintest.Config{Silos: 3, Grains: placed.Grains()}, 5, graintest.AllFaults,
		func(ctx context.Context, c *graintest.Cluster, _ *rand.Rand) {
			acknowledged.Clear()
			var callers sync.WaitGroup
			for _, from := range []grains.Caller{c, c.Silo(0), c.Silo(1), c.Silo(2)} {
				callers.Go(func() {
					for n := range int64(50) {
						for _, key := range []int64{n, n / 4} { // a new grain, and an old one
							if got, err := placed.GetSession(from, key).Count(ctx); err == nil {
								if _, was := acknowledged.Swap([2]int64{key, got.Saved}, true); was {
									twice.Store(key, got.Saved)
								}
							} else {
								assert.NotContains(t, err.Error(), state.ErrChanged.Error())
							}
						}

						time.Sleep(200 * time.Millisecond)
					}
				})
			}

			callers.Wait()
		},
		func(ctx context.Context, c *graintest.Cluster) error {
			for key, count := range twice.Range {
				return fmt.Errorf("session %v acknowledged call %v twice", key, count)
			}

			for key := range int64(50) {
				got, err := placed.GetSession(c, key).Count(ctx)
				if _, was := acknowledged.Load([2]int64{key, got.Saved}); err != nil || was {
					return fmt.Errorf("session %d counts %d once more, or fails: %v", key, got.Saved, err)
				}
			}

			return nil
		})
}

func TestAuthorizeIsAskedAboutGrainsWithChosenSlots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		deny := func(context.Context, grains.Call) error { return errors.New("no") }
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: placed.Grains(), Authorize: deny})
		countSessions(t, c.Silo(1), placed.Counts{Saved: 1, InMemory: 1})

		for key := range int64(2 * sessions) { // half of them are new
			_, err := placed.GetSession(c, key).Count(t.Context())
			require.ErrorIs(t, err, grains.ErrDenied)
		}
	})
}
