package main

import (
	"context"
	"errors"
	"flag"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

var (
	ledgers = flag.Int("ledgers", 0, "the Config.Ledgers of TestUnderSimulatedTime")
	seed    = flag.Uint64("seed", 1, "the Config.Seed of TestUnderSimulatedTime")
	days    = flag.Int("days", 2, "how many days pass in TestUnderSimulatedTime; each takes up to half a second")
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == siloRole {
		os.Exit(serve(os.Args[2]))
	}
	m.Run()
}

func TestShortForm(t *testing.T) {
	t.Parallel()

	logs := t.TempDir()
	r := measure(t.Context(), nil, 1, true, logs, t.Output())
	files, _ := filepath.Glob(filepath.Join(logs, "*", "*.log"))
	for _, name := range files {
		log, _ := os.ReadFile(name)
		t.Logf("%s:\n%s", name, log[max(0, len(log)-8<<10):])
	}

	require.Empty(t, r.Failures)
	require.NotEmpty(t, r.Bars)

	for _, b := range r.Bars {
		require.True(t, b.OK, "%s: %v", b.Bar, b.Value)
	}
}

// simulation is a world of package graintest. Its first silo stays up.
type simulation struct {
	*graintest.Cluster
	stores sync.Map
	signIn func(ctx context.Context, person string) (string, error)
}

func simulate(t *testing.T, b build, c graintest.Config) (*simulation, *application) {
	c.Grains = b.grains()
	c.States = b.states(&state.Memory{})
	c.Rules = shop.Rules()

	if c.Authorize == nil {
		c.Authorize = shop.Authorize
	}

	c.Friends = &silo.Friends{}
	for range c.Silos {
		c.Labels = append(c.Labels, shop.Labels)
	}

	s := &simulation{Cluster: graintest.StartWith(t, c)}
	s.signIn = signInAt(s.Silo(0))
	a := newApplication(s)
	a.build = b
	t.Cleanup(func() { require.NoError(t, a.closePhone()) })

	return s, a
}

func (s *simulation) DeadLetters(ctx context.Context, q cluster.DeadLetterQuery) (cluster.DeadLetterPage, error) {
	return s.Silo(0).DeadLetters(ctx, q)
}

func (s *simulation) RetryDeadLetters(ctx context.Context, ids ...string) error {
	return s.Silo(0).RetryDeadLetters(ctx, ids...)
}

func (s *simulation) Data(ctx context.Context) (*cluster.Data, error) { return s.Operator().Data(ctx) }

func (s *simulation) client(context.Context, build) (grains.Caller, error) { return s.Cluster, nil }

func (s *simulation) whole() bool { return true }

func (s *simulation) store(name string, c *edge.Config) error {
	kept, known := s.stores.LoadOrStore(name, store.NewMemory())
	c.Store = kept.(*store.Memory)
	if known {
		return kept.(*store.Memory).Open()
	}

	return nil
}

func (s *simulation) dial(_ context.Context, principal string) (session.Conn, error) {
	return s.Silo(0).EdgePipe(principal), nil
}

func (s *simulation) Revoke(ctx context.Context, principal string) error {
	return s.Silo(0).Revoke(ctx, principal)
}

func (s *simulation) Post(ctx context.Context, path, key, body string) (int, string, error) {
	request := httptest.NewRequestWithContext(ctx, "POST", path, strings.NewReader(body))
	response := httptest.NewRecorder()
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}

	api(s.Silo(0)).ServeHTTP(response, request)
	return response.Code, response.Body.String(), nil
}

// The checks are those of real silos, so a feature that does not declare its lag fails here.
func TestUnderSimulatedTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, a := simulate(t, first, graintest.Config{Silos: 3, Ledgers: *ledgers, Lag: 200 * time.Millisecond, Seed: *seed})
		require.NoError(t, a.round(t.Context()), "a new cluster")

		s.Kill(2)
		s.Restart(2)
		s.Settle()
		require.NoError(t, a.round(t.Context()), "a silo was killed")

		require.NoError(t, a.rest(t.Context()))
		s.Advance(time.Duration(*days) * 24 * time.Hour)
		require.NoError(t, a.round(t.Context()), "days have passed")
	})
}

// Each feature must notice that it lacks a round. Otherwise its checks show nothing.
func TestEachFeatureNoticesALoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, a := simulate(t, first, graintest.Config{Silos: 1})
		require.NoError(t, a.round(t.Context()))

		for _, f := range a.features() {
			// A feature that shows the same after each round must notice a key that was never written.
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			lacksRound := compare(ctx, f, a.use(s, probe.Kept, 2, 3))
			lacksKey := compare(ctx, f, a.use(s, "unused", 1))
			cancel()

			if errors.Join(lacksRound, lacksKey) == nil {
				t.Errorf("%s accepts rounds that were never written", f.Name)
			}
		}

		a.Claim("key", "one call")
		a.Claim("key", "another")
		require.ErrorContains(t, a.checkClaims(), "idempotency key")
	})
}
