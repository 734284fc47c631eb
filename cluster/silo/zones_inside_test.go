package silo

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Zoned says whether builds without zones would refuse the store.
func (m *Memory) Zoned() bool { return m.store.Zoned() }

func TestNoLedgerWaitsLongForAZone(t *testing.T) {
	t.Parallel()
	for ledger := 1; ledger <= 64; ledger++ {
		require.GreaterOrEqual(t, zoneTime(ledger), 30*time.Second)
		require.LessOrEqual(t, zoneTime(ledger), 85*time.Second)
		require.NotEqual(t, zoneTime(ledger), zoneTime(ledger+1))
	}
}
