package seam

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Record", func(b []byte, r Record) []byte { return r.Append(b) }, DecodeRecord)
	decodetest.Golden(t, "Note", func(b []byte, n Note) []byte { return n.Append(b) }, DecodeNote)
}
