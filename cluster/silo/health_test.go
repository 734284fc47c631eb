package silo

import (
	"bytes"
	"log/slog"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/reports"
)

// transcript is a log that a test reads.
type transcript struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *transcript) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *transcript) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// The silo whose clock is off says so by itself, and the others do not.
func TestAClockThatIsOff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		network := NewNetwork()
		var off atomic.Int64
		network.clockSkew = new(func(addr string) time.Duration {
			return map[string]time.Duration{"b:1": 500 * time.Millisecond, "c:1": time.Duration(off.Load())}[addr]
		})
		var log transcript
		var last *server
		for _, addr := range []string{"a:1", "b:1", "c:1"} {
			s, err := startServer(ctx, Config{Advertise: addr, Join: "a:1", Network: network, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Stop(ctx)) }()
			last = s
		}

		after := func(ahead time.Duration) *cluster.Report {
			off.Store(int64(ahead))
			time.Sleep(reports.ClocksEvery + health.ExamineEvery + health.TroubleAfter + time.Second)
			r, err := cluster.Inspect(ctx, cluster.Config{Silos: "a:1", Network: network.Messages, Logger: slog.New(slog.DiscardHandler)}, cluster.Inspection{})
			require.NoError(t, err)
			return r
		}

		r := after(-time.Hour)
		require.Len(t, r.Troubles, 1)
		require.Equal(t, []string{"c:1"}, r.Troubles[0].Silos)
		require.Len(t, r.Problems, 1)
		require.Empty(t, r.Warnings, "the problem says it")
		require.Regexp(t, `level=WARN .* silo=c:1 area=silo name=clock .* cause="the clock of c:1 is 3600.0 s behind" next="Correct it`, log.String())
		require.NotRegexp(t, `silo=[ab]:1 area=silo`, log.String())

		metrics := httptest.NewRecorder()
		last.Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
		require.Contains(t, metrics.Body.String(), "\nmartinelli_clock_ahead_seconds -3600\n")

		r = after(0)
		require.True(t, r.Healthy() && !r.Degraded(), "%v %v", r.Problems, r.Troubles)
		require.Contains(t, log.String(), `"a health warning has ended on this silo" silo=c:1 area=silo name=clock`)
	})
}
