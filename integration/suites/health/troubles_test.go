package health

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/state"
)

// The tests share Broken and Hangs, so none is parallel.

// world is three silos and a client, who is no administrator if the silos have a secret.
type world struct {
	*cluster.Client
	t       *testing.T
	network *silo.Network
	silos   []*silo.Silo

	mu     sync.Mutex
	logged bytes.Buffer
}

func (w *world) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.logged.Write(b)
}

func (w *world) log() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.logged.String()
}

func run(t *testing.T, c silo.Config, test func(ctx context.Context, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		w := &world{t: t, network: silo.NewNetwork()}
		for _, addr := range []string{"a:1", "b:1", "c:1"} {
			c.Grains, c.Advertise, c.Join, c.Network, c.Logger = Grains(), addr, "a:1", w.network, slog.New(slog.NewTextHandler(w, nil))
			c.Live.Loopback = true
			s, err := silo.Start(ctx, c)
			require.NoError(t, err)

			defer func() {
				if slices.Contains(w.silos, s) {
					assert.NoError(t, s.Stop(ctx))
				}
			}()

			w.silos = append(w.silos, s)
		}

		var err error
		w.Client, err = w.network.Connect(ctx, cluster.Config{Silos: "a:1", Grains: Grains(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)

		defer func() {
			Broken.Store(false)
			Hangs.Store(false)
			assert.NoError(t, w.Close())
		}()

		time.Sleep(5 * time.Second) // the slots move
		test(ctx, w)
	})
}

// kill ends a silo as a crash does, and takes it out of w.silos.
func (w *world) kill(i int) {
	w.network.Kill(w.silos[i].Addr())

	ended, cancel := context.WithCancel(w.t.Context())
	cancel()
	_ = w.silos[i].Stop(ended) // it can hand nothing over

	w.silos = slices.Delete(w.silos, i, i+1)
}

// warnings returns the cluster's health warnings by area and name. Its silos must be healthy.
func (w *world) warnings() map[string]cluster.Trouble {
	w.t.Helper()
	r, err := w.Inspect(w.t.Context(), cluster.Inspection{})
	require.NoError(w.t, err)
	require.True(w.t, r.Healthy(), r.Problems)
	require.Len(w.t, r.Warnings, len(r.Troubles))

	all := map[string]cluster.Trouble{}
	for _, t := range r.Troubles {
		all[t.Area+" "+t.Name] = t
	}

	require.Equal(w.t, len(all) > 0, r.Degraded())
	return all
}

// get returns what all silos answer at a path, one after the other.
func (w *world) get(path string) (all []string) {
	w.t.Helper()
	for _, s := range w.silos {
		answer := httptest.NewRecorder()
		r := httptest.NewRequest("GET", "http://localhost"+path, nil)
		r.RemoteAddr = "127.0.0.1:50000"
		s.Handler().ServeHTTP(answer, r)
		require.Equal(w.t, 200, answer.Code, "%s: %s", path, answer.Body)

		all = append(all, answer.Body.String())
	}

	return all
}

func (w *world) metrics() string { return strings.Join(w.get("/metrics"), "") }

// page returns the problems of the dashboard.
func (w *world) page() string {
	var s live.Snapshot
	require.NoError(w.t, json.Unmarshal([]byte(w.get("/live/state.json")[0]), &s))
	return fmt.Sprint(s.Problems)
}

// database is a provider that is down while Broken is set.
type database struct{ state.Memory }

func (d *database) Ping(context.Context) error { return Work() }

func (d *database) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	if err := Work(); err != nil {
		return nil, err
	}
	return d.Memory.Load(ctx, by, fields)
}

func withAllWork() silo.Config {
	return silo.Config{States: &database{}, Services: []silo.Service{{Name: "mailer", Run: func(ctx context.Context, _ grains.Caller) error {
		for ctx.Err() == nil && Work() == nil {
			time.Sleep(time.Second)
		}
		return Work()
	}}}}
}

// breakAll starts work of each kind, and has it fail.
func (w *world) breakAll(ctx context.Context) {
	t := w.t
	Broken.Store(true)
	require.NoError(t, Guests.On(w).Add(ctx, 0))
	require.NoError(t, Tables.On(w).Add(ctx, 0))

	for i := range 6 {
		require.NoError(t, Orders.At(w, fmt.Sprint(i)).Add(ctx, 1))
		require.NoError(t, GetShop(w, fmt.Sprint(i)).Open(ctx))
	}

	for range 2 {
		require.ErrorContains(t, GetTill(w, "ada").Ring(ctx), Secret)
	}

	require.NoError(t, SetShopCount(ctx, GetShop(w, "ada"), grains.In(time.Second).Retry(100, time.Second)))
	require.NoError(t, SetShopCount(ctx, GetShop(w, "bob"), grains.In(time.Second))) // its only try makes a dead letter
	require.NoError(t, GetShop(w, "ada").Mail(ctx))
	require.NoError(t, Sales.At(w, "ada").Publish(ctx, 1))
	require.NoError(t, Buy.At(w, "ada").Start(ctx, Order{}))
	time.Sleep(time.Second)
	_, err := dataflow.On(w, Shares).Len(ctx)
	require.ErrorAs(t, err, new(*dataflow.OperatorError))
}

// Each kind of work that fails shows in the report, on the dashboard, in the log and in the metrics, for as long as it fails.
// The silos stay in service.
func TestTroublesBeginAndEnd(t *testing.T) {
	run(t, withAllWork(), func(ctx context.Context, w *world) {
		t := w.t
		require.Empty(t, w.warnings())
		began := time.Now()
		w.breakAll(ctx)
		require.Empty(t, w.warnings(), "a failure of a moment is no trouble")

		time.Sleep(45 * time.Second)

		all := w.warnings()
		metrics := w.metrics()
		page := w.page()
		log := w.log()
		for name, want := range map[string]struct {
			count int
			cause string
		}{
			"view shares":                        {0, "divide by zero"},
			"view seats":                         {0, "divide by zero"},
			"process keep":                       {0, "divide by zero"},
			"process bill":                       {6, Secret},
			"timer mishaps.Shop":                 {6, Secret},
			"service mailer":                     {0, Secret},
			"provider states":                    {0, Secret},
			"provider states of mishaps.Till":    {0, "mishaps.Till/ada: " + Secret},
			"reminder mishaps.Shop.Count":        {1, "mishaps.Shop/ada: " + Secret},
			"durable call mishaps.Shop.Mail":     {1, "mishaps.Shop/ada: " + Secret},
			"dead letter mishaps.Shop.Count":     {1, "mishaps.Shop/bob: " + Secret},
			"stream sales → mishaps.Shop.OnSale": {1, "mishaps.Shop/ada: " + Secret},
			"saga buy":                           {1, "run ada, at pay: " + Secret},
		} {
			got, shown := all[name]
			if !assert.True(t, shown, "%s is not among %v", name, all) {
				continue
			}

			assert.Equal(t, want.count, got.Count, name)
			assert.Contains(t, got.Cause, want.cause, name)
			assert.NotEmpty(t, got.Next, name)

			latest := 6 * time.Second
			if got.Area == "saga" { // after five tries
				latest = 40 * time.Second
			}

			assert.WithinRange(t, got.Since, began.Add(-time.Second), began.Add(latest), name)
			assert.Contains(t, metrics, fmt.Sprintf("martinelli_trouble_seconds{area=%q,name=%q} ", got.Area, got.Name))
			assert.Contains(t, page, got.Next, name)
			assert.Regexp(t, fmt.Sprintf(`a health warning persists.* area="?%s"? name="?%s"? `, got.Area, got.Name), log)
		}

		assert.Equal(t, []string{"a:1", "b:1", "c:1"}, all["service mailer"].Silos)
		assert.Equal(t, 1, strings.Count(metrics, `martinelli_saga_runs_stuck{saga="buy"} 1`+"\n"))
		assert.Equal(t, 3, strings.Count(log, `area=service name=mailer`), "each silo logs it once")
		assert.Regexp(t, `martinelli_timer_failures_total\{kind="mishaps.Shop"\} [1-9]`, metrics)
		assert.NotContains(t, metrics+page, Secret)
		assert.Equal(t, slices.Repeat([]string{"ok\n"}, 6), append(w.get("/healthz"), w.get("/readyz")...))

		Broken.Store(false)
		require.NoError(t, Guests.On(w).Remove(ctx, 0))
		require.NoError(t, Tables.On(w).Remove(ctx, 0))
		require.Contains(t, w.warnings(), "dead letter mishaps.Shop.Count", "it waits for an administrator")

		letters, err := w.silos[0].DeadLetters(ctx, silo.DeadLetterQuery{})
		require.NoError(t, err)
		require.Len(t, letters.Letters, 1)
		require.NoError(t, w.silos[0].RetryDeadLetters(ctx, letters.Letters[0].ID))
		w.network.Advance(2 * time.Minute)
		time.Sleep(15 * time.Second)
		require.Empty(t, w.warnings())
		require.NotContains(t, w.metrics(), "martinelli_trouble_seconds")
		require.NotContains(t, w.page(), "Trouble")
		require.Contains(t, w.log(), `a health warning has ended on this silo" silo=a:1 area=service`)
	})
}

// A failing operator causes a health warning until it works again, even if nobody reads it any more.
func TestAViewThatNobodyReadsAnyMore(t *testing.T) {
	run(t, silo.Config{}, func(ctx context.Context, w *world) {
		t := w.t
		reader, err := w.network.Connect(ctx, cluster.Config{Silos: "a:1", Grains: Grains(), Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		require.NoError(t, Guests.On(w).Add(ctx, 0))
		time.Sleep(time.Second)
		_, err = dataflow.On(reader, Shares).Len(ctx)
		require.Error(t, err)
		require.NoError(t, reader.Close())
		time.Sleep(40 * time.Second)
		require.Greater(t, time.Since(w.warnings()["view shares"].Since), 39*time.Second)
		require.Contains(t, w.warnings(), "view shares")

		require.NoError(t, Guests.On(w).Remove(ctx, 0))
		time.Sleep(45 * time.Second)
		require.Empty(t, w.warnings())
	})
}

// silent is a provider whose Ping ignores its context.
type silent struct{ state.Memory }

func (*silent) Ping(context.Context) error {
	hang()
	return nil
}

func TestFunctionsThatHang(t *testing.T) {
	run(t, silo.Config{States: &silent{}}, func(ctx context.Context, w *world) {
		t := w.t
		Hangs.Store(true)
		require.NoError(t, Orders.At(w, "ada").Add(ctx, 1))
		time.Sleep(70 * time.Second)
		all := w.warnings()
		require.Contains(t, all["process wait"].What, "after their context has ended")
		require.Equal(t, "ada", all["process wait"].Cause)
		require.Contains(t, all["provider states"].Cause, "ignores the end of its context")

		Hangs.Store(false)
		time.Sleep(2 * time.Second)
		require.Empty(t, w.warnings())
	})
}

func TestOnlyOperatorsSeeCauses(t *testing.T) {
	c := withAllWork()
	c.Secret = "what only the silos of this test know"
	c.Live.Keys = true

	run(t, c, func(_ context.Context, w *world) {
		Broken.Store(true)
		time.Sleep(15 * time.Second)
		r, err := w.Inspect(w.t.Context(), cluster.Inspection{})
		require.NoError(w.t, err)
		require.Len(w.t, r.Troubles, 2)
		require.NotContains(w.t, fmt.Sprint(r.Troubles, r.Warnings), Secret)
		require.Contains(w.t, w.page(), Secret)
	})
}
