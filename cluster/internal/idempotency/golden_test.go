package idempotency

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Bucket", func(b bucket) []byte { return b.append(nil) }, decodeBucket)
}
