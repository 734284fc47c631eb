package crdt

import (
	"crypto/sha256"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPagesHashAsSilosDo(t *testing.T) {
	t.Parallel()
	for b := []byte{}; len(b) < 600; {
		want := sha256.Sum256(b)
		require.Equal(t, want, standaloneSum256(b), len(b))
		b = append(b, want[0])
	}
}
