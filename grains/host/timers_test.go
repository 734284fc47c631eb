package host_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// ticking starts one silo whose grains begin a timer when they are activated.
func ticking(t *testing.T, begin func(g *grain) (*grains.Timer, error)) (*world, string) {
	w := start(t, 1)
	w.onActivate = func(_ context.Context, g *grain) error {
		_, err := begin(g)
		return err
	}

	key := w.key(0, 0)
	require.NoError(t, w.call(t.Context(), w.silos[0], key, nothing))
	return w, key
}

// A period is measured from the end of a tick, whatever that returns.
func TestATimerTicks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var at []time.Duration
		w, key := ticking(t, func(g *grain) (*grains.Timer, error) {
			return grains.Every(g, time.Minute, func(ctx context.Context) error {
				at = append(at, time.Since(began))
				time.Sleep(5 * time.Second)
				if len(at) == 2 {
					panic("a bad tick")
				}

				return errors.New("another")
			})
		})

		time.Sleep(4 * time.Minute)
		var seen []time.Duration
		require.NoError(t, w.call(t.Context(), w.silos[0], key, func(context.Context, *grain) error {
			seen = at
			return nil
		}))

		require.Equal(t, []time.Duration{time.Minute, 2*time.Minute + 5*time.Second, 3*time.Minute + 10*time.Second}, seen)
	})
}

func TestATimerTicksOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ticks atomic.Int64
		ticking(t, func(g *grain) (*grains.Timer, error) {
			return grains.After(g, time.Minute, func(context.Context) error {
				ticks.Add(1)
				return nil
			})
		})

		time.Sleep(time.Minute - 1)
		require.Zero(t, int(ticks.Load()))
		time.Sleep(time.Hour)
		require.Equal(t, 1, int(ticks.Load()))
	})
}

// A tick waits for the turn that runs, and others wait for it.
func TestATickIsATurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		busy := false
		alone := func(ctx context.Context) error {
			if busy {
				t.Error("two turns run")
			}

			busy = true
			time.Sleep(700 * time.Millisecond)
			busy = false

			return nil
		}

		var ticks atomic.Int64
		w, key := ticking(t, func(g *grain) (*grains.Timer, error) {
			return grains.Every(g, time.Second, func(ctx context.Context) error {
				ticks.Add(1)
				return alone(ctx)
			})
		})

		for range 20 {
			require.NoError(t, w.call(t.Context(), w.silos[0], key, func(ctx context.Context, _ *grain) error { return alone(ctx) }))
		}

		require.Greater(t, int(ticks.Load()), 5)
	})
}

// A timer ends when it is stopped, and with the activation, which it does not keep.
func TestATimerEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ticks atomic.Int64
		var timer *grains.Timer
		w, key := ticking(t, func(g *grain) (_ *grains.Timer, err error) {
			timer, err = grains.Every(g, time.Second, func(context.Context) error {
				ticks.Add(1)
				return nil
			})
			return timer, err
		})

		time.Sleep(10*time.Second + time.Millisecond)
		require.Equal(t, 10, int(ticks.Load()))
		timer.Stop()
		timer.Stop()
		time.Sleep(time.Minute)
		require.Equal(t, 10, int(ticks.Load()))

		require.NoError(t, w.call(t.Context(), w.silos[0], key, func(_ context.Context, g *grain) error {
			grains.Deactivate(g)
			return nil
		}))

		require.NoError(t, w.call(t.Context(), w.silos[0], key, nothing))
		time.Sleep(10 * time.Second)
		require.GreaterOrEqual(t, int(ticks.Load()), 19)

		before := int(ticks.Load())
		time.Sleep(2 * time.Hour) // the idle time is one
		require.Zero(t, w.silos[0].host.Activations(kindName))
		require.LessOrEqual(t, int(ticks.Load())-before, 5500)

		before = int(ticks.Load())
		time.Sleep(time.Hour)
		require.Equal(t, before, int(ticks.Load()))
	})
}

func TestTimersThatCannotBe(t *testing.T) {
	t.Parallel()

	_, err := grains.Every(&grain{}, 0, nil)
	require.EqualError(t, err, "the period of a timer is 0s: it must be positive; time.Minute is accepted")
	require.ErrorAs(t, err, new(*grains.Invalid))

	_, err = grains.After(&grain{}, -time.Second, nil)
	require.EqualError(t, err, "the delay of a timer is -1s: it must not be negative; time.Minute is accepted")
	_, err = grains.Every(&grain{}, time.Second, nil)
	require.ErrorIs(t, err, wire.ErrUnbound)
}

// Ticks that follow each other without a pause, or overlap, do not keep a grain. None of them is cut off.
func TestBusyTimersDoNotKeepTheirGrain(t *testing.T) {
	t.Parallel()
	for name, options := range map[string][][]grains.TimerOption{
		"one": {nil}, "in turns": {nil, nil}, "side by side": {{grains.ReadOnly}, {grains.ReadOnly}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var cut atomic.Bool
				w, _ := ticking(t, func(g *grain) (timer *grains.Timer, err error) {
					for i, o := range options {
						timer, err = grains.Every(g, time.Millisecond, func(ctx context.Context) error {
							time.Sleep(time.Duration(11+2*i) * time.Second)
							cut.CompareAndSwap(false, ctx.Err() != nil)
							return nil
						}, o...)
					}

					return timer, err
				})

				time.Sleep(59 * time.Minute) // the idle time is an hour
				require.Equal(t, 1, w.silos[0].host.Activations(kindName))
				time.Sleep(32 * time.Minute)
				require.Zero(t, w.silos[0].host.Activations(kindName))
				require.False(t, cut.Load())
			})
		})
	}
}

func TestACallKeepsTheTimersOfAGrainThatWasAboutToLeave(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ticks atomic.Int64
		w, key := ticking(t, func(g *grain) (*grains.Timer, error) {
			return grains.Every(g, time.Second, func(context.Context) error {
				time.Sleep(6 * time.Minute)
				ticks.Add(1)
				return nil
			})
		})

		began := time.Now()
		time.Sleep(6 * time.Minute) // the call comes just before the end of the first tick
		require.NoError(t, w.call(t.Context(), w.silos[0], key, nothing))
		time.Sleep(time.Until(began.Add(88 * time.Minute))) // idle grains are looked for every 15
		require.EqualValues(t, 13, ticks.Load(), "none has begun after 75 minutes")
		require.Equal(t, 1, w.silos[0].host.Activations(kindName))
		require.NoError(t, w.call(t.Context(), w.silos[0], key, nothing))

		time.Sleep(19 * time.Minute)
		require.EqualValues(t, 16, ticks.Load())
		time.Sleep(2 * time.Hour)
		require.Zero(t, w.silos[0].host.Activations(kindName))
	})
}

// The long tick delays the end of the activation. Meanwhile the other timer finds that it may not tick, and waits.
func TestAGrainIsLostDuringATick(t *testing.T) {
	t.Parallel()
	for _, period := range []time.Duration{5, time.Millisecond} { // 5 is a period whose unit was forgotten
		t.Run(period.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lasting := func(d time.Duration) func(context.Context) error {
					return func(context.Context) error {
						time.Sleep(d)
						return nil
					}
				}

				w, _ := ticking(t, func(g *grain) (*grains.Timer, error) {
					if _, err := grains.After(g, 0, lasting(2*time.Second), grains.ReadOnly); err != nil {
						return nil, err
					}
					return grains.Every(g, period, lasting(300*time.Millisecond), grains.ReadOnly)
				})

				h := w.silos[0].host
				time.Sleep(time.Second)
				h.LoseAll()
				require.Equal(t, 1, h.Retiring())

				time.Sleep(20 * time.Minute) // idle grains are looked for every 15
				require.Zero(t, h.Activations(kindName))
				require.Zero(t, h.Retiring(), "the activation stays in memory")
			})
		})
	}
}

// A subscription ends with such a timer, and would otherwise keep its goroutine.
func TestATimerThatBeginsAfterItsSiloHasStoppedEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := start(t, 1)
		stopped := make(chan struct{})
		var ended atomic.Bool

		go func() {
			_ = w.call(t.Context(), w.silos[0], w.key(0, 0), func(_ context.Context, g *grain) error {
				<-stopped
				_, err := wire.BeginTimer(g, wire.Ticking{Name: "late", After: time.Hour, Ended: func() { ended.Store(true) }})
				return err
			})
		}()
		synctest.Wait()

		require.ErrorContains(t, w.silos[0].host.Stop(within(t, time.Second)), "still runs a turn")
		close(stopped)
		synctest.Wait()
		require.True(t, ended.Load())
	})
}
