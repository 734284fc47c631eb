package erasure

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/protocol"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/silos"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// TestSeed is the process of one seed. Simulated time requires a test.
func TestSeed(t *testing.T) {
	text := os.Getenv(plan.RunVariable)
	if text == "" {
		t.Skip("make simulate ARGS=--engine=erasure runs this test")
	}

	var run plan.Run
	require.NoError(t, json.Unmarshal([]byte(text), &run))
	drawn, err := run.Draw()
	require.NoError(t, err)

	t.Setenv(faults.Variable, faults.Consent)
	require.NoError(t, faults.Set(faults.Fault(run.Without)))

	if drawn.On("whole-silos") {
		silos.Simulate(t, run, drawn)
	} else {
		protocol.Simulate(t, run, drawn)
	}
}
