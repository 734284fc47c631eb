package silo_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// ask is a request to a monitor.
func ask(h http.Handler, method, path string) (code int, text string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, path, nil))
	return w.Code, w.Body.String()
}

// says waits until a monitor answers with that code, and a text that contains want.
func says(t *testing.T, h http.Handler, path string, code int, want string) {
	t.Helper()

	var got int
	var text string
	require.Eventually(t, func() bool {
		got, text = ask(h, "GET", path)
		return got == code && strings.Contains(text, want)
	}, 30*time.Second, 5*time.Millisecond, "%s is not %d %q", path, code, want)
}

// A monitor tells from before a silo starts until after its end whether it runs and serves, and why not.
func TestMonitor(t *testing.T) {
	t.Parallel()

	ctx := within(t, 60*time.Second)
	network := silo.NewNetwork()
	m := &silo.Monitor{}
	says(t, m, "/healthz", 200, "ok")
	says(t, m, "/readyz", 503, "the silo has not been started yet")

	start := func(addr string, m *silo.Monitor) (*silo.Silo, error) {
		return silo.Start(ctx, silo.Config{
			Grains: bank.Grains(), Advertise: addr, Join: "a:1,b:1", Network: network, Monitor: m, Logger: slog.New(slog.DiscardHandler),
		})
	}

	type started struct {
		*silo.Silo
		error
	}

	first := make(chan started, 1)
	go func() {
		s, err := start("a:1", m)
		first <- started{s, err}
	}()

	says(t, m, "/readyz", 503, "it waits for the cluster to be bootstrapped or joined: by a:1,b:1")
	says(t, m, "/healthz", 200, "ok")
	says(t, m, "/metrics", 200, "\nmartinelli_ready 0\n")
	b, err := start("b:1", nil)
	require.NoError(t, err)
	a := <-first
	require.NoError(t, a.error)

	for _, h := range []http.Handler{m, a.Handler(), b.Handler()} {
		says(t, h, "/healthz", 200, "ok")
		says(t, h, "/readyz", 200, "ok")
	}

	for _, c := range []struct {
		method, path string
		code         int
	}{
		{"HEAD", "/healthz", 200}, {"HEAD", "/readyz", 200}, {"HEAD", "/metrics", 200},
		{"POST", "/healthz", 405}, {"DELETE", "/readyz", 405}, {"PUT", "/metrics", 405},
		{"GET", "/", 404}, {"GET", "/healthz/more", 404}, {"POST", "/nothing", 404},
	} {
		code, _ := ask(m, c.method, c.path)
		require.Equal(t, c.code, code, "%s %s", c.method, c.path)
	}

	network.Kill("b:1") // of two silos both are needed
	says(t, m, "/readyz", 503, "the silo has lost its lease")
	says(t, m, "/healthz", 200, "ok")
	over, cancel := context.WithCancel(ctx)
	cancel()
	_ = a.Stop(over) // it can give nothing to anybody
	says(t, m, "/healthz", 503, "the silo has been stopped")
	says(t, m, "/readyz", 503, "the silo has been stopped")
	says(t, m, "/metrics", 200, "\nmartinelli_ready 0\n")
	_ = b.Stop(over)
}

// A silo that cannot go on, or cannot even start, is not healthy, and the answer says why.
func TestMonitorOfAFailure(t *testing.T) {
	t.Parallel()

	ctx := within(t, 60*time.Second)
	m := &silo.Monitor{}
	_, err := silo.Start(ctx, silo.Config{Listen: "nowhere", Monitor: m, Logger: slog.New(slog.DiscardHandler)})
	require.Error(t, err)

	says(t, m, "/healthz", 503, "the silo could not start: silo: Config.Listen")

	on := silo.NewDisk()
	s, err := silo.Start(ctx, silo.Config{
		Grains: bank.Grains(), Advertise: "a:1", Network: silo.NewNetwork(), DataDir: "/data", Disk: on, Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	h := s.Handler()
	says(t, h, "/healthz", 200, "ok")
	on.CutPower(0, 1)
	short := within(t, time.Second) // the outcome of the deposit is unknown for as long as its caller waits
	_, err = bank.GetAccount(s, "alice").Deposit(short, 1)
	require.Error(t, err)

	says(t, h, "/healthz", 503, "/data")
	says(t, h, "/readyz", 503, "/data")
	_ = s.Stop(short) // its disk is gone
}

// Metrics follow Prometheus' conventions, have the values of now, and take any text of a user.
func TestMetrics(t *testing.T) {
	t.Parallel()

	ctx := within(t, 60*time.Second)
	s, err := silo.Start(ctx, silo.Config{
		Grains: bank.Grains(), Advertise: "a:1", Network: silo.NewNetwork(), DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		Labels: map[string]string{"zone\n": "\"a\"\\\n# HELP x"},
		Lease:  10 * time.Second, // a second must be left even if a renewal stalls
	})
	require.NoError(t, err)

	for range 3 {
		_, err = bank.GetAccount(s, "alice").Deposit(ctx, 1)
		require.NoError(t, err)
	}

	_, err = bank.GetAccount(s, "alice").Transfer(ctx, "bob", 5, "rent") // which calls bob first
	require.Error(t, err)
	says(t, s.Handler(), "/metrics", 200, "\nmartinelli_variables_synced 1\n") // Start does not wait for the store's first write
	code, text := ask(s.Handler(), "GET", "/metrics")
	require.Equal(t, 200, code, text)

	for _, line := range []string{
		"martinelli_ready 1", `martinelli_activations{kind="bank.Account"} 2`,
		"martinelli_calls_active 0", "martinelli_calls_waiting 0", "martinelli_calls_total 5",
		`martinelli_blocks_total{outcome="committed"} 3`, `martinelli_blocks_total{outcome="aborted"} 1`, `martinelli_log_leads{log="ledger"} 1`,
		`martinelli_calls_refused_total{reason="grain"} 0`, "martinelli_turn_longest_seconds 0",
		`martinelli_label_info{name="zone\n",value="\"a\"\\\n# HELP x"} 1`,
	} {
		require.Contains(t, text, "\n"+line+"\n")
	}

	for _, name := range []string{
		"martinelli_lease_seconds",
		"martinelli_data_bytes",
		"martinelli_disk_free_bytes",
		"martinelli_slots",
		"go_goroutines",
		"process_open_fds",
	} {
		require.Regexp(t, "(?m)^"+name+" [1-9]", text)
	}

	problems, err := promlint.New(bytes.NewReader([]byte(text))).Lint()
	require.NoError(t, err)

	for _, p := range problems {
		require.False(t, strings.HasPrefix(p.Metric, "martinelli_"), "%s: %s", p.Metric, p.Text)
	}

	require.NoError(t, s.Stop(ctx))
}
