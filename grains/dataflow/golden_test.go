//go:build inside

package dataflow

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Crossings", crossings.encode, decodeCrossings)
	decodetest.Golden(t, "Handled", handled.encode, decodeHandled)
}
