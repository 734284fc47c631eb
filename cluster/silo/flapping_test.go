package silo

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
)

// removeLast cuts the third silo off for the given time, and waits until it serves as a new incarnation.
func (c *linkedSilos) removeLast(away time.Duration) {
	s := c.silos[2]
	before := s.serving.Load()
	c.network.Cut("s2:1", "s0:1")
	c.network.Cut("s2:1", "s1:1")
	time.Sleep(away)
	c.network.Heal("s2:1", "s0:1")
	c.network.Heal("s2:1", "s1:1")
	require.Eventually(c.t, func() bool {
		now := s.serving.Load()
		return now != nil && now != before && c.status().Healthy()
	}, 30*time.Second, 100*time.Millisecond)
}

func (c *linkedSilos) getFromLast(path string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	c.silos[2].Handler().ServeHTTP(answer, httptest.NewRequest("GET", path, nil))
	return answer
}

func TestAFlappingSiloIsReportedUntilItIsStable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startLinkedSilos(t, 3)
		c.removeLast(10 * time.Second)
		c.removeLast(10 * time.Second)

		for range 2 { // at once, and shortly before it ends
			r := c.status()
			require.True(t, r.Healthy() && r.Degraded(), "%v %v", r.Problems, r.Troubles)
			require.Regexp(t, `^silo flapping: .* on s2:1\)\. Check its links`, strings.Join(r.Warnings, "\n"))
			require.Contains(t, c.getFromLast("/metrics").Body.String(), `martinelli_trouble_seconds{area="silo",name="flapping"}`)
			require.Equal(t, 200, c.getFromLast("/readyz").Code)
			require.Equal(t, 200, c.getFromLast("/healthz").Code)

			time.Sleep(health.StableAfter - 10*time.Second)
		}

		require.Contains(t, c.log.String(), "area=silo name=flapping")
		require.Empty(t, c.status().Troubles)

		c.removeLast(10 * time.Second)
		require.Empty(t, c.status().Troubles, "the earlier removals are forgotten")
	})
}

func TestRestartsAndOnePartitionAreNotFlapping(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &linkedSilos{t: t, network: NewNetwork(), silos: make([]*server, 3)}
		logger := slog.New(slog.NewTextHandler(&c.log, nil))
		memories := []*Memory{NewMemory(), NewMemory(), NewMemory()}
		start := func(i int) {
			s, err := startServer(t.Context(), Config{
				Advertise: fmt.Sprintf("s%d:1", i), Join: "s0:1", Network: c.network, Memory: memories[i], Logger: logger,
			})
			require.NoError(t, err)
			t.Cleanup(func() { killServer(s) })
			c.silos[i] = s
			time.Sleep(10 * time.Second)
		}

		for i := range c.silos {
			start(i)
		}

		for i, s := range c.silos {
			require.NoError(t, s.Stop(t.Context()))
			start(i)
		}

		killServer(c.silos[2])
		time.Sleep(10 * time.Second)
		start(2)
		c.removeLast(30 * time.Second)
		time.Sleep(2 * health.ExamineEvery)
		require.Empty(t, c.status().Troubles)
		require.NotContains(t, c.log.String(), "name=flapping")
	})
}
