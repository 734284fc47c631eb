//go:build inside

package reminder

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestRecordsThatWereReadEarlyNeverGoBack(t *testing.T) {
	t.Parallel()

	var e prefetchCache
	var requests uint32
	id := func(key string) wire.ID { return wire.NewID("Till", key) }

	// load returns the number of the request that has read the record.
	load := func(key string, meanwhile func()) int {
		s, err := e.load(id(key), func(keys []commit.StateKey) (all []link.Stored, _ error) {
			requests++
			for range keys {
				all = append(all, link.Stored{Version: commit.Attempt{N: requests}})
			}

			meanwhile()
			return all, nil
		})
		require.NoError(t, err)

		return int(s.Version.N)
	}

	nothing := func() {}
	for _, key := range []string{"same", "changed", "changed later", "overtaken"} {
		e.expect(id(key))
	}

	require.Equal(t, 1, load("first", func() {
		e.invalidate([]wire.ID{id("changed")})
		require.Equal(t, 2, load("overtaken", nothing))
	}))

	e.invalidate([]wire.ID{id("changed later")})
	require.Equal(t, 1, load("same", nothing))

	for i, key := range []string{"same", "changed", "changed later", "overtaken"} {
		require.Equal(t, 3+i, load(key, nothing), key)
	}

	require.Zero(t, e.bytes)
}
