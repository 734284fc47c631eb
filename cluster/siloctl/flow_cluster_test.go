package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// corked is the element at which the operator checked panics.
const corked = "corked bottle of alice"

var (
	carts   = variable.By[string](variable.Set[string]("carts", variable.Everywhere, variable.Split(2)))
	stock   = variable.Set[string]("stock", variable.Everywhere)
	items   = flow.Map("items", flow.Each(carts), func(e flow.Entry[string, string]) string { return e.Value })
	checked = flow.Filter("checked", flow.From(stock), func(s string) bool {
		if s == corked {
			panic(s)
		}
		return true
	})
	known = flow.Union("known", items, checked)
)

func shop() []grains.Kind {
	text := wire.StringCodec[string]()
	return []grains.Kind{
		variable.SetKindBy(carts, text), variable.SetKind(stock, text),
		wire.NewNode(items, text, 1), wire.NewNode(checked, text, 2), wire.NewNode(known, text, 3),
	}
}

func runOn(t *testing.T, c *graintest.Cluster, args ...string) ran {
	return run(t, func(ctx context.Context, _ cluster.Config, what cluster.Inspection) (*cluster.Report, error) {
		return c.Inspect(ctx, what)
	}, append(args, "--silos", "a:1")...)
}

func read(t *testing.T, s *silo.Silo, node flow.Node[string]) {
	_, err := dataflow.On(s, node).Len(t.Context())
	require.NoError(t, err)
}

func TestFlowOfACluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, shop())
		ctx := t.Context()
		require.Contains(t, runOn(t, c, "flow").stdout, "No operator runs (3 declared). An operator starts at its first reader")

		read(t, c.Silo(0), known)
		read(t, c.Silo(1), items)

		done := make(chan ran, 1)
		go func() { done <- runOn(t, c, "flow", "--json", "--interval", "4s") }()
		time.Sleep(time.Second)

		for i := range 20 {
			require.NoError(t, carts.At(c, fmt.Sprint(i)).Add(ctx, fmt.Sprint("wine ", i)))
		}

		got := <-done
		require.Equal(t, exitHealthy, got.code, got.stderr)
		var r cluster.Report
		require.NoError(t, json.Unmarshal([]byte(got.stdout), &r))

		var nodes []string
		for _, n := range r.Flow.Nodes {
			require.Equal(t, cluster.FlowRunning, n.State, n.Label())
			nodes = append(nodes, fmt.Sprintf("%d %s %s", n.Layer, n.Kind, n.Label()))
		}

		require.Equal(t, []string{
			"0 source carts (1/2)", "0 source carts (2/2)", "0 source stock", "1 filter checked", "1 map items (1/2)", "1 map items (2/2)",
			"2 gather items", "2 union known", "3 readers items (copy)", "3 readers known (copy)",
		}, nodes)

		require.EqualValues(t, 20, *r.Flow.Nodes[7].Elements)
		require.Equal(t, c.Silo(0).Addr(), r.Flow.Nodes[9].Silo)
		into := map[string]float64{}
		for _, e := range r.Flow.Edges {
			into[e.To.Label()] += *e.Rate
		}

		for node, want := range map[string]float64{"checked": 0, "items": 5, "known": 5, "known (copy)": 5} {
			require.InDelta(t, want, into[node], 0.1, node)
		}

		require.NoError(t, stock.On(c).Add(ctx, corked))
		time.Sleep(100 * time.Millisecond)
		got = runOn(t, c, "flow", "--interval", "1500ms")
		require.Equal(t, exitUnhealthy, got.code)
		require.Regexp(t, `checked +│ filter .* failed`, got.stdout)
		require.Regexp(t, `stock +│ checked .* closed`, got.stdout)
		require.Regexp(t, `known +│ union .* behind`, got.stdout)
		require.NoError(t, stock.On(c).Remove(ctx, corked))

		time.Sleep(6 * time.Second)
		got = runOn(t, c, "flow")
		require.Equal(t, exitHealthy, got.code, got.stderr)
		require.NotContains(t, got.stdout, "behind")
	})
}

func TestFlowInAPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, shop())
		for i := range 3 {
			read(t, c.Silo(i), checked)
		}

		c.Partition(0)
		c.Partition(1)
		time.Sleep(6 * time.Second)
		got := runOn(t, c, "flow")
		require.Equal(t, exitUnhealthy, got.code)
		require.Regexp(t, `checked +│ checked \(copy\) .* cut off`, got.stdout)
		require.Regexp(t, `checked \(local\) +│ checked \(copy\) .* running`, got.stdout)

		c.Heal()
	})
}

func TestVariablesAndOperatorsAreCounted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, shop())
		for i := range 5 {
			require.NoError(t, carts.At(c, fmt.Sprint(i)).Add(t.Context(), "rioja"))
		}

		read(t, c.Silo(0), known)
		stats := c.Silo(0).Stats()
		require.Equal(t, map[string]int{"items": 2, "checked": 1, "known": 1}, stats.ActiveOperators)
		require.Equal(t, 5, stats.ActiveVariables["carts"])
		require.Empty(t, stats.Activations)
		require.Regexp(t, `(?s)variable .* carts +│ +5 │ +5 │.* operator .* items +│ +2 │ +2 │`, runOn(t, c, "grains").stdout)

		w := httptest.NewRecorder()
		c.Silo(0).Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))

		for _, line := range []string{`martinelli_operators 4`, `martinelli_operators_active{kind="items"} 2`, `martinelli_variables_active{kind="carts"} 5`} {
			require.Contains(t, w.Body.String(), "\n"+line+"\n")
		}
	})
}

func TestFlowShowsElementsOnlyToOperators(t *testing.T) {
	ctx := t.Context()
	ca, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	cert, key, err := ca.Issue("silo-1", actor.DefaultSiloName)
	require.NoError(t, err)
	s, err := silo.Start(ctx, silo.Config{
		Grains: shop(), Listen: porttest.Addr(t), DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		TLS: actor.TLS{Cert: cert, Key: key, CA: ca.File}, Operators: []string{"ops"},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(ctx)) }()

	require.NoError(t, stock.On(s).Add(ctx, corked))
	_, err = dataflow.On(s, checked).Len(ctx)
	require.ErrorContains(t, err, corked)

	for name, told := range map[string]bool{"ops": true, "eve": false} {
		cert, key, err := ca.Issue(name)
		require.NoError(t, err)
		var got ran
		require.Eventually(t, func() bool { // it is starting whenever it is tried again
			got = run(t, cluster.Inspect, "flow", "--json", "--interval", "1ms", "--silos", s.Addr(), "--cert", cert, "--key", key, "--ca", ca.File)
			return strings.Contains(got.stderr, "checked has failed")
		}, time.Minute, 20*time.Millisecond)

		require.Equal(t, told, strings.Contains(got.stdout+got.stderr, corked), name)
		require.Equal(t, !told, strings.Contains(got.stdout, `"failure_hidden": true`), name)
	}
}
