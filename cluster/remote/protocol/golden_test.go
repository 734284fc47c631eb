package protocol

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Request", (*Request).Append, DecodeRequest)
	decodetest.Golden(t, "Reply", (*Reply).Append, DecodeReply)
	decodetest.Golden(t, "NoRights", putNoRights, decodeNoRights)
	decodetest.Golden(t, "NotEverywhere", putNotEverywhere, decodeNotEverywhere)
}
