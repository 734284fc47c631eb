//go:build inside

package txn

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "SagaRecord", appendSagaRecord, decodeSagaRecord)
	decodetest.Golden(t, "SagaRequest", appendSagaRequest, decodeSagaRequest)
	decodetest.Golden(t, "SagaReply", appendSagaReply, decodeSagaReply)
	decodetest.Golden(t, "SagaRow", appendSagaRow, decodeSagaRow)
}
