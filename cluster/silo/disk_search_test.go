package silo

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

func TestSearchFindsATextAcrossChunks(t *testing.T) {
	t.Parallel()

	const text = "secret"
	for offset := searchChunk - len(text); offset <= searchChunk+2*len(text); offset++ {
		d := NewDisk()
		padding := strings.Repeat("-", offset)
		require.NoError(t, d.files.MkdirAll("data", 0o700))
		require.NoError(t, disk.Replace(d.files, "data/whole", []byte(padding+text)))
		require.NoError(t, disk.Replace(d.files, "data/part", []byte(padding+text[:len(text)-1])))

		found, err := d.Search("data", text)
		require.NoError(t, err)
		require.Equal(t, []string{"data/whole"}, found, "at byte %d", offset)
	}
}
