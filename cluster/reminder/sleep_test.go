package reminder_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestTicksSleepOutsideOfMemoryAndComeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		want, got, began := map[string][]time.Duration{}, map[string][]time.Duration{}, time.Now()
		run := method(1, "Run", wire.Traits{Reminder: true}, ticks)
		run.Do = func(_ context.Context, impl any, _ wire.Tick) (struct{}, error) {
			mu.Lock()
			defer mu.Unlock()
			key := impl.(*clock).GrainID().Key()
			got[key] = append(got[key], time.Since(began).Truncate(time.Second))
			return struct{}{}, nil
		}
		c := graintest.Start(t, 3, []grains.Kind{wire.NewKind("Job", wire.KindOptions{}, func(*wire.Grain) *clock { return &clock{} }, run)})
		set := func(n int, at time.Duration) {
			want[fmt.Sprint(n)] = []time.Duration{at}
			require.NoError(t, wire.SetReminder(t.Context(), wire.NewRef(c, "Job", fmt.Sprint(n)), run, grains.At(began.Add(at))))
		}
		until := func(at time.Duration) { c.Advance(time.Until(began.Add(at))) }
		for n := range 60 {
			set(n, time.Duration(1+n%3)*time.Hour+time.Duration(n%4)*31*time.Second)
		}
		until(time.Minute)
		for i := range 3 {
			metrics := httptest.NewRecorder()
			c.Silo(i).Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
			require.Contains(t, metrics.Body.String(), "\nmartinelli_reminders 0\n")
		}
		set(1, 10*time.Minute) // before all that sleep
		until(time.Hour - 10*time.Second)
		set(0, 4*time.Hour)           // it was fetched, and sleeps again
		set(2, time.Hour-time.Second) // behind the cursor
		until(2*time.Hour - 25*time.Second)
		c.Kill(0) // the cursors of the others have passed its ticks
		until(2*time.Hour + 10*time.Second)
		c.Restart(0)
		until(5 * time.Hour)
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, want, got)
	})
}
