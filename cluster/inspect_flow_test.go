//go:build inside

package cluster

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Silo a has one edge of each sort. Silo old has an older build, and silo gone does not run.
func TestFlowFromTwoSamples(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &actor.Network{}
		began := time.Now()

		start := func(addr string) *actor.Node {
			n, err := actor.Start(actor.Config{Network: network, Addr: addr, Logger: slog.New(slog.DiscardHandler)})
			require.NoError(t, err)
			t.Cleanup(func() { _ = n.Stop(context.Background()) })
			return n
		}

		at := func(node string) link.ReportSite { return link.ReportSite{Node: node} }
		members := []link.ReportMember{
			{ID: "a", Addr: "a", State: "active", Log: link.Voter},
			{ID: "old", Addr: "old", State: "active"},
			{ID: "gone", Addr: "gone", State: "active"},
		}

		for _, addr := range []string{"a", "old"} {
			start(addr).Handle(link.ServiceReport, func(context.Context, actor.Peer, []byte) ([]byte, error) {
				r := link.Report{Silo: view.SiloID(addr), Version: "v0.1.0", Members: members}
				if ms := uint64(time.Since(began).Milliseconds()); addr == "a" {
					r.Leads, r.Flow = true, &link.ReportFlow{Links: []link.ReportLink{
						{ID: 1, From: at("busy"), Silo: "old", Elements: 500 + ms, Delay: time.Second / 4},
						{ID: 2, From: at("idle"), Silo: "a", Elements: 9, Delay: time.Minute},
						{ID: 3, From: at("queued"), Silo: "a", Elements: 9, Delay: time.Minute, Queued: true},
						{ID: 4, From: at("cut"), Silo: "gone", Behind: 3 * time.Second, Cut: true},
						{ID: 5, From: at("x"), To: at("y"), Silo: "a", Behind: 2 * time.Second},
						{ID: 6 + ms, From: at("y"), To: at("x"), Silo: "a", Elements: ms}, // new in each sample, and closes a cycle
					}}
				}

				return r.Append(nil), nil
			})
		}

		client := start("client")
		r, err := inspect(t.Context(), client, []string{"a"}, Inspection{Flow: 2 * time.Second})
		require.NoError(t, err)
		edges := map[string]FlowEdge{}
		states := map[string]FlowState{}

		for _, e := range r.Flow.Edges {
			edges[e.From.Name] = FlowEdge{State: e.State, Rate: e.Rate, Lag: e.Lag}
		}

		require.Equal(t, map[string]FlowEdge{
			"busy":   {State: FlowRunning, Rate: new(1000.0), Lag: 0.25},
			"idle":   {State: FlowRunning, Rate: new(0.0)},
			"queued": {State: FlowRunning, Rate: new(0.0), Lag: 60},
			"cut":    {State: FlowCutOff, Rate: new(0.0), Lag: 3},
			"x":      {State: FlowBehind, Rate: new(0.0), Lag: 2},
			"y":      {State: FlowRunning},
		}, edges)

		for _, n := range r.Flow.Nodes {
			states[n.Label()] = n.State
		}

		require.Subset(t, states, map[string]FlowState{"busy": FlowUnknown, "cut": FlowUnknown, "idle": FlowAbsent, "cut (copy)": FlowCutOff})
		require.Equal(t, []string{"silo old has an older build (v0.1.0), which does not report its variables and operators"}, r.Warnings)
		require.Len(t, r.Problems, 2)
		require.Contains(t, r.Problems[0], "silo gone does not answer")
		require.Contains(t, r.Problems[1], "cut (copy) on silo a is cut off")

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		r, err = inspect(ctx, client, []string{"a"}, Inspection{Flow: time.Hour})
		require.NoError(t, err)
		require.Nil(t, r.Flow.Edges[0].Rate)
		require.Contains(t, r.Warnings[1], "the edges have no rates")
	})
}
