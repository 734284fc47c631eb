package label_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/samples/wine/internal/label"
)

func TestOnlyAWholeThumbnailIsRecognized(t *testing.T) {
	t.Parallel()

	page := label.Text(rand.New(rand.NewPCG(1, 2)))
	index, err := label.New(map[string][]byte{"page": page})
	require.NoError(t, err)
	small, err := label.Reduce(page)
	require.NoError(t, err)
	require.Len(t, small, 60*80, "silos store thumbnails, so their size is a format")

	_, err = index.Recognize(small)
	require.NoError(t, err)

	for _, wrong := range []label.Thumbnail{"", small[1:], small + "x"} {
		_, err = index.Recognize(wrong)
		require.ErrorIs(t, err, label.ErrSize)
	}
}
