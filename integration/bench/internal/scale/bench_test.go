package scale

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func TestBroadcastsThatMissANodeAreNoticed(t *testing.T) {
	a, err := newAudience(1, 20)
	require.NoError(t, err)
	var sound, cut broadcasts
	require.NoError(t, a.steady(t.Context(), 2, &sound))
	require.Equal(t, 4, sound.complete)
	require.GreaterOrEqual(t, sound.payloads, 19)

	a.Sim.Partition([]machine.NodeID{1, 2, 3, 4, 5, 6, 7, 8, 9, 10})
	require.NoError(t, a.steady(t.Context(), 1, &cut))
	require.NoError(t, a.massacre(&cut))
	require.Zero(t, cut.complete)
	require.Equal(t, patience, cut.repaired)
}

func TestSmallMeshesMeetTheirBars(t *testing.T) {
	b := &bench{&report.Run{Short: true, Progress: new(bytes.Buffer)}}
	require.NoError(t, b.churn(t.Context()))
	require.NoError(t, b.interest(t.Context()))
	require.Len(t, b.Bars, 9)

	for _, bar := range b.Bars {
		require.True(t, bar.OK, "%+v", bar)
	}
}

func TestAnUnknownPartIsRefused(t *testing.T) {
	var stdout, stderr bytes.Buffer
	require.Equal(t, report.ExitUsage, Benchmark.Run(t.Context(), []string{"--short", "--only", "lasp,lisp"}, &stdout, &stderr))
	require.Contains(t, stderr.String(), `there is no part "lisp". Choose from lasp, large`)
}
