package actor

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	full := &Envelope{
		Codec: 1, Kind: 2, Id: 3, Service: 4, Sender: "s", SenderIncarnation: 6, TargetIncarnation: 7, Remaining: 8,
		Status: 1, Payload: []byte("p"), Text: "t", Size: 12, Limit: 13,
	}

	decodetest.Golden(t, "Envelope", func() []byte { return putEnvelope(nil, full) },
		func(to *Envelope, b []byte) error { return decodeEnvelope(to, b, "") })
}
