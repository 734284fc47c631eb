package flow

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Items around the limits of the short form, whole, cut off, and with one byte changed.
func TestShortItemsAreReadLikeAllOthers(t *testing.T) {
	t.Parallel()
	compare := func(b []byte) {
		elem, weight, next, err := readItem(b, 0)
		wantElem, wantWeight, wantNext, wantErr := readAnyItem(b, 0)
		if !bytes.Equal(elem, wantElem) || weight != wantWeight || next != wantNext || (err == nil) != (wantErr == nil) {
			t.Fatalf("the two read %x differently", b)
		}
	}

	for _, size := range []int{0, 1, maxShortElem, maxShortElem + 1} {
		for _, weight := range []int64{-65, -64, 1, 63, 64} {
			item := appendItem(nil, make([]byte, size), weight)
			elem, got, next, err := readAnyItem(item, 0)
			require.NoError(t, err)
			require.Equal(t, []any{size, weight, len(item)}, []any{len(elem), got, next})

			for _, at := range []int{0, 1, 2, 3, len(item) - 2, len(item) - 1} {
				compare(item[:at])
				for b := range 256 {
					changed := slices.Concat(item, item)
					changed[at] = byte(b)
					compare(changed)
				}
			}
		}
	}
}
