package reminder_test

import (
	"context"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// job returns a kind whose reminder counts its ticks, those that were missed too.
func job(due *atomic.Int64) ([]grains.Kind, wire.Handler) {
	run := method(1, "Run", wire.Traits{Reminder: true}, ticks)
	run.Do = func(_ context.Context, _ any, t wire.Tick) (struct{}, error) {
		due.Add(1 + t.Missed)
		return struct{}{}, nil
	}

	run.Args = wire.Codec[wire.Tick]{
		Append: func(b []byte, t wire.Tick) []byte { return append(b, byte(t.Missed)) },
		Decode: func(b []byte) (wire.Tick, error) { return wire.Tick{Missed: int64(b[0])}, nil },
	}

	return []grains.Kind{wire.NewKind("Job", wire.KindOptions{}, func(*wire.Grain) *clock { return &clock{} }, run)}, run
}

func TestATimeThatTheClockSkipsTicksOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 3, 29, 0, 59, 30, 0, time.UTC))) // a Sunday
		var due atomic.Int64
		kinds, run := job(&due)
		c := graintest.Start(t, 3, kinds)
		require.NoError(t, wire.SetReminder(t.Context(), wire.NewRef(c, "Job", "rent"), run, grains.Cron("CRON_TZ=Europe/Rome 30 2 * * 7")))
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, due.Load())
	})
}

// Package time reads ZONEINFO once in a process, so the folder is there before any test.
func TestMain(m *testing.M) {
	folder, err := os.MkdirTemp("", "zones")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(folder)

	os.Setenv("ZONEINFO", folder)
	m.Run()
}

func TestTicksWaitForASiloThatHasTheirZone(t *testing.T) {
	file := filepath.Join(os.Getenv("ZONEINFO"), "Factory_floor")
	zone := []byte("TZif" + strings.Repeat("\x00", 35) + "\x01\x00\x00\x00\x04" + strings.Repeat("\x00", 6) + "UTC\x00") // one offset, of zero
	synctest.Test(t, func(t *testing.T) {
		var due atomic.Int64
		kinds, run := job(&due)
		require.NoError(t, os.WriteFile(file, zone, 0o600))
		c := graintest.Start(t, 1, kinds)
		time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(61 * time.Second)))
		set := time.Now()
		require.NoError(t, wire.SetReminder(t.Context(), wire.NewRef(c, "Job", "rent"), run, grains.Cron("CRON_TZ=Factory_floor * * * * *")))

		c.Kill(0)
		require.NoError(t, os.Remove(file))
		c.Restart(0)
		c.Settle()
		time.Sleep(time.Until(set.Add(150 * time.Second)))
		metrics := httptest.NewRecorder()
		c.Silo(0).Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
		require.Regexp(t, `martinelli_background_overdue_seconds 1[45]\d`, metrics.Body.String())
		require.Zero(t, due.Load())

		require.NoError(t, os.WriteFile(file, zone, 0o600))
		c.Upgrade(0, kinds)
		time.Sleep(time.Until(set.Add(200 * time.Second)))
		require.EqualValues(t, 3, due.Load())
	})
}
