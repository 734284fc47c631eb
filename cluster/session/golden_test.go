package session

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decode := func(b []byte) (greeting, error) { return decodeHandshake(append([]byte(magic), b...)) }
	decodetest.Golden(t, "Greeting", func(g greeting) []byte { return g.encode()[len(magic):] }, decode)
}
