package world

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// TestSeed is the process of one seed. Simulated time requires a test.
func TestSeed(t *testing.T) {
	text := os.Getenv(plan.RunVariable)
	if text == "" {
		t.Skip("make simulate runs this test")
	}

	var run plan.Run
	require.NoError(t, json.Unmarshal([]byte(text), &run))
	Simulate(t, run)
}
