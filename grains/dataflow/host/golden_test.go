package host

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Message", func(m message) []byte {
		m.From = min(m.From, m.To/2)
		return m.append(nil)
	}, decodeMessage)
}
