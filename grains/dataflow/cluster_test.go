package dataflow_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var textCodec = wire.StringCodec[string]()

// inBubble runs a test in a time that passes at once.
func inBubble(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

// holder returns which of three silos runs a process for a key.
func holder(c *graintest.Cluster, process, key string) int {
	owner, _ := c.View().Owner(wire.NewID(process, key))
	return indexOf(owner.Addr)
}

// indexOf returns the number of the silo with an address; -1 if that is none.
func indexOf(addr string) int {
	i := -1
	_, _ = fmt.Sscanf(addr, "silo-%d:", &i)
	return i
}

// becomes waits until a set or a view has these elements.
func becomes(t *testing.T, all func(context.Context) (iter.Seq[string], error), want ...string) {
	t.Helper()
	want = slices.Sorted(slices.Values(want))
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(250 * time.Millisecond) {
		elements, err := all(t.Context())
		var got []string
		if err == nil {
			got = slices.Sorted(elements)
			if slices.Equal(want, got) {
				return
			}
		}

		require.True(t, time.Now().Before(end), "%d elements, not %d: %.20q; error: %v", len(got), len(want), got[:min(len(got), 10)], err)
	}
}

func numbered(prefix string, n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprint(prefix, i))
	}
	return all
}
