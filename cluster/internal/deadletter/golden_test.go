package deadletter

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "DeadLetter", (*deadLetter).encode, decode)
}
