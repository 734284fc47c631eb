package main

import (
	"encoding/xml"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
)

// degradedFlow is a graph with bad names, a failure, a silent silo and an older one.
func degradedFlow() cluster.Report {
	id := func(name string) cluster.FlowID { return cluster.FlowID{Name: name, Silo: "a:1"} }
	source := id("stock")
	odd := id("</text><b a=\"&\">\x1b[31m\n\xff\u202e")
	failed := id("a name that is much longer than a box should ever be")
	lost := cluster.FlowID{Name: "items", Part: 2, Parts: 4, Silo: "b:1"}
	readers := cluster.FlowID{Name: "stock", Copy: true, Silo: "a:1"}
	return cluster.Report{
		Cluster: "7f3a", Problems: []string{"silo b:1 does not answer"},
		Silos: []cluster.SiloReport{{Addr: "a:1"}, {Addr: "b:1", Silent: "timeout"}, {Addr: "<c\x1b:1", OlderBuild: true}},
		Flow: &cluster.Flow{
			Nodes: []cluster.FlowNode{
				{FlowID: lost, State: cluster.FlowUnknown},
				{FlowID: source, Kind: "source", State: cluster.FlowRunning},
				{FlowID: odd, Kind: "join", State: cluster.FlowCutOff, Layer: 1, Elements: new(uint64(1200))},
				{FlowID: readers, Kind: "readers", State: cluster.FlowRunning, Layer: 1},
				{FlowID: failed, Kind: "union", State: cluster.FlowFailed, Layer: 2, Failure: corked},
			},
			Edges: []cluster.FlowEdge{
				{From: lost, To: odd, State: cluster.FlowCutOff, Rate: new(0.0), Lag: 12.34},
				{From: source, To: odd, State: cluster.FlowRunning, Rate: new(51234.4), Lag: 0.0421},
				{From: source, To: readers, State: cluster.FlowRunning, Rate: new(0.25), Lag: 0.00012},
				{From: source, To: failed, State: cluster.FlowClosed},
				{From: odd, To: failed, State: cluster.FlowClosed},
			},
		},
	}
}

func TestFlowOutput(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "flow.svg")
	got := run(t, is(degradedFlow()), "flow", "--silos", "a:1", "--svg", file)
	require.Equal(t, exitUnhealthy, got.code)
	require.NotContains(t, got.stdout, "\x1b")
	golden(t, "broken-flow", got.stdout)
	golden(t, "help-flow", run(t, nil, "flow", "--help").stdout)

	svg, err := os.ReadFile(file)
	require.NoError(t, err)
	var drawn struct {
		Nodes  []string `xml:"g>g>text"`
		Others []string `xml:"g>text"`
	}
	require.NoError(t, xml.Unmarshal(svg, &drawn))
	require.Subset(t, drawn.Nodes, []string{"</text><b a=\"&\">?[31m?\uFFFD?", "join, 1200 elements", "items (2/4)", "failed"})
	require.Subset(t, drawn.Others, []string{"51234/s", "42 ms", "Silo b:1 is not shown: it does not answer.", "Silo <c?:1 is not shown: its build is older."})
	require.NotContains(t, string(svg), corked)
}

func TestAnEmptyFlowSaysWhy(t *testing.T) {
	t.Parallel()
	const older = "Silo a:1 is not shown: its build is older.\n"
	for want, silos := range map[string][]cluster.SiloReport{
		"No operator runs: Config.Grains has none.\n": {{}},
		older: {{Addr: "a:1", OlderBuild: true}},
		older + "No operator runs on the other silos: Config.Grains has none.\n": {{Addr: "a:1", OlderBuild: true}, {}},
	} {
		r := cluster.Report{Silos: silos, Flow: &cluster.Flow{}}
		require.Equal(t, want, run(t, is(r), "flow", "--silos", "a:1").stdout)
		for line := range strings.Lines(want) {
			require.Contains(t, string(drawFlow(&r)), strings.TrimSpace(line))
		}
	}
}

func TestFlowFlags(t *testing.T) {
	t.Parallel()

	for want, args := range map[string][]string{
		"a positive number with a unit": {"flow", "--interval", "0s"},
		"shorter than --timeout 10s":    {"flow", "--interval", "10s"},
		"the name of a file is needed":  {"flow", "--svg", "--json"},
		"not defined: -svg":             {"status", "--svg", "a.svg"},
	} {
		got := run(t, nil, args...)
		require.Equal(t, exitUsage, got.code, want)
		require.Contains(t, got.stderr, want)
	}

	got := run(t, is(cluster.Report{Flow: &cluster.Flow{}}), "flow", "--silos", "a:1", "--svg", t.TempDir())
	require.Equal(t, exitUnhealthy, got.code)
	require.Contains(t, got.stderr, "siloctl: --svg: ")
}

// In random graphs all cells are inside the picture, in the order of their columns, and no two overlap.
func TestLayout(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var l layout
		var boxes []*cell
		for range 12 {
			boxes = append(boxes, l.add(2*rng.IntN(5), 20+rng.IntN(200), 64))
		}

		for range 20 {
			l.connect(boxes[rng.IntN(12)], boxes[rng.IntN(12)], 50, 32)
		}

		width, height := l.computePositions()
		all := slices.Concat(l.columns...)
		for i, c := range all {
			require.True(t, c.x >= 0 && c.x+c.width <= width && c.y >= c.height/2 && c.y+c.height/2 <= height, "seed %d", seed)
			if i > 0 {
				b := all[i-1]
				require.True(t, b.x+b.width < c.x || b.column == c.column && b.y+b.height/2 < c.y-c.height/2, "seed %d", seed)
			}
		}
	}
}
