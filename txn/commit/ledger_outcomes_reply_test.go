package commit

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRepliesOfAnyLengthAreKept(t *testing.T) {
	t.Parallel()
	const text = "a reply that is too long to be stored in place"
	for n := range len(text) {
		b := []byte(text[:n])
		r := newStoredReply(b)
		clear(b)
		require.Equal(t, n, r.len())
		require.Equal(t, []byte(text[:n]), r.bytes())
	}
}
