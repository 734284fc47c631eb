package presence

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "ShowRequest", showRequestCodec.Append, showRequestCodec.Decode)
	decodetest.Golden(t, "WatchRequest", watchRequestCodec.Append, watchRequestCodec.Decode)
	decodetest.Golden(t, "RoomUpdate", watchReplyCodec.Append, watchReplyCodec.Decode)
}
