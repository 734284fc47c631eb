//go:build inside

package variable

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()

	decodetest.Golden(t, "ReadRequest", readCode.encode, consumeReadRequest)
	decodetest.Golden(t, "ReadRequest/record", putReadRequest, consumeReadRequest)
	counters := wire.Codec[*crdt.GCounter]{Append: func(b []byte, c *crdt.GCounter) []byte { return c.Append(b) }, Decode: crdt.DecodeGCounter}
	decodetest.Golden(t, "StoredOwnRecord", func(next uint16) []byte {
		part := crdt.NewGCounter()
		part.Add(7, 1)
		return draftWriterState[*crdt.GCounter]{crdt.Minter{Actor: 7, Next: uint64(next)}, part}.append(counters)
	}, func(b []byte) (crdt.Minter, []byte, error) {
		k, err := decodeWriterState(counters, 7, b)
		return k.minter, k.part.Append(nil), err
	})

	decodetest.Golden(t, "Cursor", (*Cursor).MarshalBinary, (*Cursor).UnmarshalBinary)
}
