package host

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestOnlyInSmallClustersAllSilosHearOfALostCall(t *testing.T) {
	t.Parallel()

	told := func(silos int, doom error) (n int) {
		c, _ := coordinator(t, faults{})
		table := &view.Table{Number: 1, Members: []view.Member{{Addr: "gone", State: view.Dead}, {Addr: "here", State: view.Active}}}
		for i := range silos - 1 {
			table.Members = append(table.Members, view.Member{Addr: fmt.Sprint(i), State: view.Active})
		}

		c.Views = &view.Holder{}
		c.Views.Set(table)
		c.Tell = func(string, link.Notice) { n++ }
		ctx, cancel := context.WithCancel(t.Context())
		require.Error(t, c.Atomic(ctx, wire.Closure{Run: func(ctx context.Context) error {
			link.BranchOf(wire.BlockOf(ctx)).Doom(doom)
			cancel()
			return doom
		}}, nil))

		return n
	}
	require.Equal(t, tuning.Get().MostTold, told(tuning.Get().MostTold, wire.ErrUnknown))
	require.Equal(t, 1, told(tuning.Get().MostTold+1, wire.ErrUnknown))
	require.Equal(t, 1, told(tuning.Get().MostTold, commit.ErrWounded))
}
