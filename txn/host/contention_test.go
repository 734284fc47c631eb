package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestNoPlanIsAdvisedWithSeveralLedgers(t *testing.T) {
	t.Parallel()
	placed := &wire.GrainKind{KindOptions: wire.KindOptions{WithLedger: true}}
	require.Contains(t, remedy(placed, false), "txn.Planned")
	require.NotContains(t, remedy(placed, true), "txn.Planned")
	require.Regexp(t, "^First keep .* in one ledger", remedy(placed, true))
}
