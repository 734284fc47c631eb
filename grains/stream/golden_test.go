//go:build inside

package stream

import (
	"context"
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()

	decodetest.Golden(t, "DeliveryRequest", deliveryCodec.Append, deliveryCodec.Decode)
	decodetest.Golden(t, "Event", eventCodec.Append, eventCodec.Decode)
	decodetest.Golden(t, "Query", queryCodec.Append, queryCodec.Decode)
	decodetest.Golden(t, "StoredEvent", storedCodec.Append, storedCodec.Decode)
	decode := func(b []byte) (progress, error) { return decodeProgress(nil, b) }
	decodetest.Golden(t, "ProgressRecord/plain", func(p progress) []byte {
		b, _ := p.encode()
		return b
	}, decode)

	decodetest.Golden(t, "ProgressRecord/full", func(p progress) []byte {
		_, b := p.encode()
		return b
	}, decode)

	decodetest.Golden(t, "TriesRecord", func(failed map[uint64]failures) []byte {
		r := attemptCounter{failed: failed, ledgerRecord: ledgerRecord{replace: func(context.Context, []byte) error { return nil }}}
		_ = r.write(t.Context())
		return r.value
	}, func(b []byte, all *[]failedAt) error {
		return wire.EachField(b, func(f wire.Field) error {
			r, err := wire.DecodeMessage(f, decodeFailed)
			*all = append(*all, r)
			return err
		})
	})
}
