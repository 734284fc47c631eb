package host

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Handover", appendHandover, decodeHandover)
	decodetest.Golden(t, "QueuePart", appendQueuePart, decodeQueuePart)
}
