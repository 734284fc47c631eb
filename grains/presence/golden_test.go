package presence

import (
	"testing"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Showing", showingCodec.Append, showingCodec.Decode)
	decodetest.Golden(t, "Watching", watchingCodec.Append, watchingCodec.Decode)
	decodetest.Golden(t, "News", watchReplyCodec.Append, watchReplyCodec.Decode)
}
