//go:build inside

package variable

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller whose mask has none of the fields means every element by any.
func TestARemoveNamesEachElementOnce(t *testing.T) {
	t.Parallel()

	elemType := &elementType{codec: wire.StringCodec[encoding](), mask: func() string { return "" }}
	var held []string
	for _, text := range strings.Fields("a b c d e f g h i j") {
		held = append(held, string(wire.AppendString(nil, 1, text)))
	}

	removes := slices.Repeat(held[:1], 100)
	blind := string(wire.AppendUint(nil, 9, uint64(1)))
	require.Equal(t, slices.Concat(removes, held[1:]), elemType.expandRemovals(blind, slices.Values(held), removes))
}

func TestProjectionsHaveTheirFieldsInOrder(t *testing.T) {
	t.Parallel()
	mask := []byte{1 << 3, 1, 2<<3 | 2, 2, 1 << 3, 1}
	encoded := []byte{2<<3 | 2, 4, 2 << 3, 7, 1 << 3, 8, 3 << 3, 9, 1 << 3, 6, 1 << 3, 5}
	require.Equal(t, []byte{1 << 3, 6, 1 << 3, 5, 2<<3 | 2, 2, 1 << 3, 8}, decodeMask(mask, 0).project(encoded))
}
