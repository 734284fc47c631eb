package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// This file tests samples/deploy/alerts.yaml with promtool. Each case repeats a scrape of real silos for 90 minutes. Where
// a fault is hard to cause, the case changes the value of a metric that the scrape has.

const minutes = 90

// series is a time series in the notation of promtool.
type series struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

type scraped []series

var sampleLine = regexp.MustCompile(`(?m)^(martinelli_\w+)(?:\{(.*)\})? (\S+)$`)

// scrapeAs returns the metrics of all silos, as those of a namespace. All namespaces share one job. Health warnings grow older.
func (w *world) scrapeAs(namespace string) (all scraped) {
	for i, text := range w.get("/metrics") {
		for _, line := range sampleLine.FindAllStringSubmatch(text, -1) {
			value, err := strconv.ParseFloat(line[3], 64)
			require.NoError(w.t, err)

			step := 0
			if line[1] == "martinelli_trouble_seconds" {
				step = 60
			}

			name := fmt.Sprintf(`%s{job="silos",namespace=%q,instance="%s-%d",%s}`, line[1], namespace, namespace, i, line[2])
			all = append(all, series{name, fmt.Sprintf("%f+%dx%d", value, step, minutes)})
		}
	}
	return all
}

// with returns a copy in which a metric has other values. The metric must be there.
func (s scraped) with(t *testing.T, metric, values string) scraped {
	changed := slices.Clone(s)
	for i := range changed {
		if strings.HasPrefix(changed[i].Series, metric+"{") {
			changed[i].Values = values
		}
	}

	require.NotEqual(t, s, changed, metric)
	return changed
}

func constant(value int) string { return fmt.Sprintf("%d+0x%d", value, minutes) }

// noRoute fails all requests to other regions.
type noRoute struct{}

func (noRoute) RoundTrip(*http.Request) (*http.Response, error) { return nil, errors.New("no route") }

// scrapeAfter scrapes a cluster half a minute after a fault, which may be nil.
func scrapeAfter(t *testing.T, c silo.Config, fault func(context.Context, *world)) (s scraped) {
	run(t, c, func(ctx context.Context, w *world) {
		if fault != nil {
			fault(ctx, w)
		}

		time.Sleep(30 * time.Second)
		s = w.scrapeAs("shop")
		w.network.Heal("b:1", "c:1")
	})
	return s
}

// alertCase says which alerts fire at the end of the input, in alphabetical order.
type alertCase struct {
	name   string
	input  scraped
	firing []string
}

func clusterCases(t *testing.T) []alertCase {
	var healthy, neighbour, disk, oneDead, twoDead scraped
	run(t, silo.Config{}, func(ctx context.Context, w *world) {
		healthy = w.scrapeAs("shop")
		neighbour = w.scrapeAs("staging")

		w.kill(2)
		time.Sleep(30 * time.Second)
		oneDead = w.scrapeAs("shop")

		w.kill(1)
		time.Sleep(30 * time.Second)
		twoDead = w.scrapeAs("shop")
		w.kill(0)
	})

	s, err := silo.Start(t.Context(), silo.Config{DataDir: t.TempDir(), Logger: quiet})
	require.NoError(t, err)
	disk = (&world{t: t, silos: []*silo.Silo{s}}).scrapeAs("shop")
	require.NoError(t, s.Stop(t.Context()))

	brokenLink := scrapeAfter(t, silo.Config{}, func(ctx context.Context, w *world) {
		w.network.Cut("b:1", "c:1")
		require.NoError(w.t, Guests.On(w.silos[1]).Add(ctx, 1))
	})

	return []alertCase{
		{"healthy", healthy, nil},
		{"one silo is dead", slices.Concat(oneDead, neighbour), []string{"SiloIsDown"}},
		{"a silo restarts", healthy.with(t, "martinelli_silo_down", "0+0x87 1 1 1"), nil},
		{"no majority, beside a healthy cluster", slices.Concat(twoDead, neighbour),
			[]string{"BackgroundWorkFails", "BrokenLink", "LogHasNoLeader", "SiloDoesNotServe", "SiloIsDown"}},
		{"the leader is not scraped", healthy.with(t, "martinelli_log_leads", constant(0)), nil},
		{"all silos are dead", slices.Concat(healthy.with(t, "martinelli_ready", "1+0x30"), neighbour), []string{"AllSilosAreDown"}},
		{"a link is broken", brokenLink.with(t, "martinelli_replication_lag_seconds", constant(0)), []string{"BackgroundWorkFails", "BrokenLink"}},
		{"replication lags", healthy.with(t, "martinelli_replication_lag_seconds", constant(11)), []string{"ReplicationLags"}},
		{"calls are refused", healthy.with(t, "martinelli_calls_refused_total", "0+10x90"), []string{"CallsAreRefused"}},
		{"the disk has room", disk.with(t, "martinelli_disk_free_bytes", "6e9+0x90"), nil},
		{"the disk fills", disk.with(t, "martinelli_disk_free_bytes", "4e9+0x90"), []string{"DiskIsAlmostFull"}},
	}
}

func certificateCases(t *testing.T) []alertCase {
	expiring := func(lifetime, left time.Duration) scraped {
		ca := newAuthority(t, validFor(3650*day, 1000*day))

		return scrapeAfter(t, silo.Config{TLS: issue(t, ca)}, func(context.Context, *world) {
			ca.Validity = validFor(lifetime, left)
			issue(t, ca)
		})
	}

	return []alertCase{
		{"a short-lived certificate", expiring(day, 8*time.Hour), nil},
		{"a certificate expires in weeks", expiring(365*day, 20*day), []string{"CertificateIsDue"}},
		{"a certificate expires in days", expiring(365*day, 2*day), []string{"CertificateExpires", "CertificateIsDue"}},
		{"a certificate has expired", expiring(365*day, 2*day).with(t, "martinelli_certificate_expiry_seconds", constant(-60)),
			[]string{"CertificateExpires", "CertificateIsDue"}},
	}
}

func backgroundCases(t *testing.T) []alertCase {
	const expired = "martinelli_stream_expired_total"

	healthy := scrapeAfter(t, withAllWork(), nil)
	failing := scrapeAfter(t, withAllWork(), func(ctx context.Context, w *world) { w.breakAll(ctx) })

	// Simulated silos share the process of the test.
	restart := series{`process_start_time_seconds{job="silos",namespace="shop",instance="shop-0"}`, "0+0x79 4800+0x10"}

	return []alertCase{
		{"all work fails", failing, []string{"BackgroundWorkFails", "DeadLetters", "ProviderFails"}},
		{"a stream lags", healthy.with(t, "martinelli_stream_lag_seconds", constant(601)), []string{"StreamLags"}},
		{"events expire", healthy.with(t, expired, "0+0x79 1+0x10"), []string{"EventsExpiredUnread"}},
		{"events expire before the first scrape", healthy.with(t, expired, "_x80 1+0x10"), []string{"EventsExpiredUnread"}},
		{"events expire again at a restart", append(healthy.with(t, expired, constant(1)), restart), []string{"EventsExpiredUnread"}},
		{"events expired long ago", healthy.with(t, expired, "0+0x9 1+0x80"), nil},
	}
}

func regionCases(t *testing.T) []alertCase {
	region := &silo.Region{
		Name: "eu", Addresses: map[string]string{"us": "http://127.0.0.1/region"}, Secrets: []string{strings.Repeat("s", 32)}, Transport: noRoute{},
	}

	// The neighbour is another cluster in the same namespace, whose link to that region works.
	down := scrapeAfter(t, silo.Config{Region: region}, nil).with(t, "martinelli_trouble_seconds", "_")
	up := down.with(t, "martinelli_region_link_up", constant(1))
	neighbour := slices.Clone(up)
	for i, s := range neighbour {
		neighbour[i].Series = strings.NewReplacer(`instance="`, `instance="other-`, `cluster_id="`, `cluster_id="other-`).Replace(s.Series)
	}

	return []alertCase{
		{"regions are linked", up, nil},
		{"a region is unreachable", slices.Concat(down, neighbour), []string{"RegionLinkDown"}},
		{"a region lags", up.with(t, "martinelli_region_lag_seconds", constant(61)), []string{"RegionLags"}},
		{"an erasure is unconfirmed", slices.Concat(up.with(t, "martinelli_region_erasure_due", constant(1)), neighbour), []string{"ErasureUnconfirmed"}},
	}
}

// promtoolTest returns the case in the form of promtool's test files.
func (c alertCase) promtoolTest(rules string) map[string]any {
	firing := []map[string]any{}
	for _, name := range c.firing {
		firing = append(firing, map[string]any{"labels": fmt.Sprintf("{alertname=%q}", name), "value": 1})
	}

	query := map[string]any{
		"expr": `max by (alertname) (ALERTS{alertstate="firing"})`, "eval_time": fmt.Sprint(minutes, "m"), "exp_samples": firing,
	}
	return map[string]any{
		"rule_files": []string{rules},
		"tests":      []any{map[string]any{"interval": "1m", "input_series": c.input, "promql_expr_test": []any{query}}},
	}
}

func TestAlertingRules(t *testing.T) {
	promtool := os.Getenv("MARTINELLI_PROMTOOL")
	if promtool == "" {
		t.Skip("make test-alerts runs this test")
	}

	rules, err := filepath.Abs("../../../samples/deploy/alerts.yaml")
	require.NoError(t, err)

	var tested []string
	for _, c := range slices.Concat(clusterCases(t), certificateCases(t), backgroundCases(t), regionCases(t)) {
		tested = append(tested, c.firing...)

		t.Run(c.name, func(t *testing.T) {
			text, err := json.Marshal(c.promtoolTest(rules)) // JSON is YAML
			require.NoError(t, err)

			file := filepath.Join(t.TempDir(), "test.yaml")
			require.NoError(t, os.WriteFile(file, text, 0o600))

			output, err := exec.CommandContext(t.Context(), promtool, "test", "rules", file).CombinedOutput()
			require.NoError(t, err, "%s", output)
		})
	}

	text, err := os.ReadFile(rules)
	require.NoError(t, err)
	for _, rule := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(text), -1) {
		require.Contains(t, tested, rule[1], "no case makes this alert fire")
	}
}
