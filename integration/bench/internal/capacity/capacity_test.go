package capacity

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func TestCapacityGrowsWithTheSilos(t *testing.T) {
	var r report.Report
	require.NoError(t, Bars(&r, !testing.Verbose(), io.Discard))
	var table strings.Builder
	r.Print(&table)
	t.Log("\n" + table.String())
	require.Len(t, r.Bars, 2)
	require.True(t, r.Bars[0].OK && r.Bars[1].OK)
}

func TestABlockWithinALedgerIsOneEntryThere(t *testing.T) {
	const transactions = perRound - 1
	entries, err := load{ledgers: view.Ledgers{Count: 2, Replicas: 3}}.run(transactions)
	require.NoError(t, err)
	require.Equal(t, 12, entries[0], "the numbers of clients, and nothing else")
	require.Equal(t, transactions, entries[1]+entries[2])
}
