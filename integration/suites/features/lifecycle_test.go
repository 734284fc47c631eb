package features

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// siloOf activates a probe, and returns its silo.
func (w *world) siloOf(key string) string { return must(GetProbe(w, key).Silo(w.ctx))[0] }

func TestAGrainLearnsItsSilo(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		require.Empty(t, grains.SiloOf(w.ctx))

		found := map[string]bool{}
		for i := range 30 {
			key := fmt.Sprint(i)
			silo := w.siloOf(key)
			found[silo] = true

			for _, c := range w.callers() {
				require.Equal(t, [2]string{silo, silo}, must(GetProbe(c, key).Silo(w.ctx)))
				require.Equal(t, silo, must(GetProbe(c, "asker").SiloOfOther(w.ctx, key)))

				for name, err := range GetProbe(c, key).Silos(w.ctx) {
					require.Equal(t, silo, must(name, err))
				}
			}
		}

		require.Equal(t, map[string]bool{w.Silo(0).Addr(): true, w.Silo(1).Addr(): true, w.Silo(2).Addr(): true}, found)
	})
}

func TestAGrainLearnsWhyItIsDeactivated(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		requireReason := func(key string, want grains.DeactivationReason) {
			t.Helper()
			require.Equal(t, []string{string(want)}, w.notes.Take(key))
		}

		w.siloOf("idle")
		require.NoError(t, GetProbe(w, "leaves").Leave(w.ctx))
		require.NoError(t, GetProbe(w, "expires").Save(w.ctx))
		require.NoError(t, GetProbe(w, "replaced").Save(w.ctx))

		code := w.record("features.Probe", "replaced", "code")
		code.Value = []byte("7")
		require.NoError(t, w.put(code, "replaced"))

		time.Sleep(time.Second)
		requireReason("leaves", grains.DeactivatedOnRequest)
		requireReason("replaced", grains.DeactivatedStateChanged)

		w.Advance(2 * time.Minute)
		requireReason("expires", grains.DeactivatedStateExpired)

		w.Advance(10 * time.Minute)
		requireReason("idle", grains.DeactivatedIdle)
	})
}

func TestAGrainTellsAShutdownFromAMove(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		last := w.Silo(2).Addr()

		var keys []string
		for i := range 30 {
			if key := fmt.Sprint(i); w.siloOf(key) == last {
				keys = append(keys, key)
			}
		}
		require.NotEmpty(t, keys)

		require.NoError(t, w.Stop(w.ctx, 2))
		for _, key := range keys {
			require.Equal(t, []string{"hands over: shutdown", "shutdown"}, w.notes.Take(key))
			require.NotEqual(t, last, w.siloOf(key))
		}

		w.Restart(2)
		w.Settle()
		w.Advance(time.Minute)

		keys = slices.DeleteFunc(keys, func(key string) bool { return w.siloOf(key) != last })
		require.NotEmpty(t, keys)
		for _, key := range keys {
			require.Equal(t, []string{"hands over: moved", "moved"}, w.notes.Take(key))
		}
	})
}

func TestATimerHasAFirstDelay(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		for key, delay := range map[string]time.Duration{"now": 0, "soon": time.Second, "late": 7 * time.Second} {
			at := " at " + w.siloOf(key)
			require.NoError(t, GetProbe(w, key).Tick(w.ctx, delay, 5*time.Second))

			time.Sleep(delay + 6*time.Second)
			require.Equal(t, []string{delay.String() + at, (delay + 5*time.Second).String() + at}, w.notes.Take(key))
		}

		require.ErrorAs(t, GetProbe(w, "a").Tick(w.ctx, -1, time.Second), new(*grains.Invalid))
		require.ErrorAs(t, GetProbe(w, "a").Tick(w.ctx, 0, 0), new(*grains.Invalid))
	})
}

func TestTheDefaultNumberOfWorkers(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		workers := max(8, runtime.GOMAXPROCS(0))

		for i := range silos {
			sleep := func(ctx context.Context) error { return GetSleeper(w.Silo(i), "a").Sleep(ctx, time.Second) }

			for calls, want := range map[int]time.Duration{workers: time.Second, workers + 1: 2 * time.Second} {
				began := time.Now()
				require.NoError(t, grains.Parallel(w.ctx, slices.Repeat([]func(context.Context) error{sleep}, calls)...))
				require.Equal(t, want, time.Since(began))
			}
		}
	})
}
