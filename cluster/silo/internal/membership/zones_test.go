package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestNoLedgerWaitsLongForAZone(t *testing.T) {
	t.Parallel()
	for ledger := 1; ledger <= 64; ledger++ {
		require.GreaterOrEqual(t, ZoneTime(ledger), 30*time.Second)
		require.LessOrEqual(t, ZoneTime(ledger), 85*time.Second)
		require.NotEqual(t, ZoneTime(ledger), ZoneTime(ledger+1))
	}
}
