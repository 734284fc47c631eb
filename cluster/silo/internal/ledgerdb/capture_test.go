package ledgerdb

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The range itself changes the store. So that happens in the middle of the scan, which must not hold the lock then.
func TestACaptureHoldsUpNoWrite(t *testing.T) {
	t.Parallel()
	const states = 2048
	for _, cache := range []int{4 << 20, 64 << 20} {
		stores := storesOn(t, vfs.NewMem(), cache)
		s := addStore(stores, stores.FS)
		want := map[commit.StateKey]commit.Value{}
		got := map[commit.StateKey]commit.Value{}

		for n := range states {
			want[keyOf(n)] = valueOf(n)
			s.Put(keyOf(n), valueOf(n))
		}

		looks := 0
		scans := false
		c := s.Capture(commit.Range{Kinds: func(string) bool {
			require.True(t, scans, "Capture looks at a state")
			looks++
			s.Put(keyOf(3*looks), valueOf(0))
			s.Remove(keyOf(3*looks + 1))
			s.Put(keyOf(-looks), valueOf(0))

			return true
		}})

		scans = true
		require.NoError(t, c.Scan(func(k commit.StateKey, v commit.Value) bool {
			require.Zero(t, got[k])
			got[k] = v
			return true
		}))

		c.Release()
		require.Equal(t, want, got)
		s.Capture(commit.Range{}).Release()
		require.Empty(t, s.cache[0].storeSnapshots)
	}
}

func TestAScanLooksOnlyAtWhatItReturns(t *testing.T) {
	t.Parallel()

	stores := storesOn(t, vfs.NewMem(), 256<<20)
	s := addStore(stores, stores.FS)
	for n := range 10_000 {
		for _, kind := range []string{"a", "b", "c"} {
			s.Put(commit.StateKey{Grain: wire.NewID(kind, fmt.Sprintf("%05d", n))}, valueOf(n))
		}
	}

	looks := 0
	c := s.Capture(commit.Range{From: "05000", Kinds: func(kind string) bool {
		looks++
		return kind == "b"
	}})
	defer c.Release()

	var got []string
	require.NoError(t, c.Scan(func(k commit.StateKey, _ commit.Value) bool {
		got = append(got, k.Grain.String())
		return len(got) < 3
	}))

	require.Equal(t, []string{"b/05000", "b/05001", "b/05002"}, got)
	require.Less(t, looks, 10)
}
