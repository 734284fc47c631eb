package operations

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestKeysShareAScanUnlessTheyAreFarApart(t *testing.T) {
	t.Parallel()

	const end = 100 * maxScanGap
	id := func(n int) wire.ID { return wire.NewID("k", fmt.Sprintf("%08d", n)) }
	states := func(n int) []commit.StateKey {
		return []commit.StateKey{{Grain: id(n), State: 1}, {Grain: id(n), State: 2}}
	}
	grains := []wire.ID{id(end + 2), id(end), id(end)}
	var want []commit.StateKey
	for n := 0; n < 600; n += 3 {
		grains = append(grains, id(n))
		if n%2 == 0 {
			want = append(want, states(n)...)
		}
	}

	scans := 0
	stored, err := findStoredStates(func(r commit.Range, each func(commit.Write) bool) error { // even keys have states
		scans++
		n, err := strconv.Atoi(r.From)
		for n += n % 2; n <= end; n += 2 {
			for _, key := range states(n) {
				if !each(commit.Write{Key: key}) {
					return err
				}
			}
		}

		return err
	}, grains)
	require.NoError(t, err)
	require.Equal(t, append(want, states(end)...), stored)
	require.Equal(t, 2, scans)
}
