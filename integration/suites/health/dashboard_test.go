package health

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
)

// scrape returns the labels of each metric: of a cluster in which everything fails, and of a silo with a disk and TLS.
func scrape(t *testing.T) map[string][]string {
	var texts []string
	run(t, withAllWork(), func(ctx context.Context, w *world) {
		_, err := dataflow.On(w.silos[0], Shares).Len(ctx)
		require.NoError(w.t, err)
		texts = w.get("/metrics")
		w.breakAll(ctx)
		time.Sleep(12 * time.Second)
		texts = append(texts, w.get("/metrics")...)
	})

	s, err := silo.Start(t.Context(), silo.Config{DataDir: t.TempDir(), TLS: issue(t, newAuthority(t, certtest.Validity{})), Logger: quiet})
	require.NoError(t, err)
	answer := httptest.NewRecorder()
	s.Handler().ServeHTTP(answer, httptest.NewRequest("GET", "/metrics", nil))
	require.NoError(t, s.Stop(t.Context()))

	// Prometheus adds job, namespace and instance. Silos in one process do not compare their clocks.
	there := map[string][]string{"martinelli_clock_ahead_seconds": {"job", "instance"}}

	// This cluster is no region. The tests of regions look for these names.
	for _, name := range []string{"link_up", "lag_seconds", "erasure_due", "log_bytes", "log_limit_bytes"} {
		there["martinelli_region_"+name] = []string{"job", "namespace", "instance", "region"}
	}

	sample := regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? \S+$`)
	label := regexp.MustCompile(`(\w+)="`)
	for _, text := range append(texts, answer.Body.String()) {
		for _, line := range sample.FindAllStringSubmatch(text, -1) {
			there[line[1]] = append(there[line[1]], "job", "namespace", "instance")
			for _, l := range label.FindAllStringSubmatch(line[2], -1) {
				there[line[1]] = append(there[line[1]], l[1])
			}
		}

		problems, err := promlint.New(strings.NewReader(text)).Lint()
		require.NoError(t, err)

		for _, p := range problems {
			assert.NotContains(t, p.Metric, "martinelli_", p.Text)
		}
	}

	return there
}

// The dashboard and the alerts name only metrics, and labels of them, that silos have.
func TestDashboardAndAlertsNameWhatThereIs(t *testing.T) {
	there := scrape(t)
	metric := regexp.MustCompile(`\b(?:martinelli|go|process)_\w+`)
	by := regexp.MustCompile(`by \(([\w, ]+)\)`)
	shown := regexp.MustCompile(`\{\{(?: \$labels\.)?(\w+) ?\}\}`)
	joined := regexp.MustCompile(`group_left \((\w+)\) (\w+)`)
	queries := 0
	check := func(expr, text string) {
		queries++
		names := metric.FindAllString(expr, -1)
		require.NotEmpty(t, names, expr)

		for _, name := range names {
			assert.NotEmpty(t, there[name], expr)
		}

		known := there[names[0]]
		if join := joined.FindStringSubmatch(expr); join != nil {
			assert.Contains(t, there[join[2]], join[1], expr)
			known = append(slices.Clone(known), join[1])
		}

		for _, labels := range slices.Concat(by.FindAllStringSubmatch(expr, -1), shown.FindAllStringSubmatch(text, -1)) {
			for l := range strings.SplitSeq(labels[1], ", ") {
				assert.True(t, slices.Contains(known, l), "%s has no label %s", expr, l)
			}
		}
	}

	text, err := os.ReadFile("../../../samples/deploy/grafana.json")
	require.NoError(t, err)

	var board struct {
		Panels []struct {
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	require.NoError(t, json.Unmarshal(text, &board))

	for _, p := range board.Panels {
		for _, q := range p.Targets {
			check(q.Expr, q.LegendFormat)
		}
	}

	require.Greater(t, queries, 20)

	text, err = os.ReadFile("../../../samples/deploy/alerts.yaml")
	require.NoError(t, err)
	alerts := regexp.MustCompile(`(?s)expr: (.+?)\n +(?:for|labels):.*?annotations: ([^\n]+)`).FindAllStringSubmatch(string(text), -1)
	require.Len(t, alerts, strings.Count(string(text), "- alert:"))

	for _, alert := range alerts {
		check(alert[1], alert[2])
	}
}
