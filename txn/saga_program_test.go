//go:build inside

package txn

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Release 0.3 did not store the name of a pivot. The pivots of a later version do not say which step it was.
func TestARunWithoutTheNameOfItsPivotNeedsAllItsSteps(t *testing.T) {
	step := func(name string, pivot bool) *sagaStep {
		s := &sagaStep{label: "step " + name}
		s.name, s.isPivot = name, pivot
		return s
	}

	r := &sagaRecord{Phase: Running, Past: true, Done: []string{"step check", "step pay"}}
	renamed := &sagaDefinition{steps: []*sagaStep{step("check", true), step("charge", false)}}
	require.Contains(t, renamed.findMissingForMigration(r), `.Named("pay")`)

	kept := &sagaDefinition{steps: []*sagaStep{step("check", false), step("pay", true), step("ship", false)}}
	require.Empty(t, kept.findMissingForMigration(r))
}
