package consensus

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestEachEntryOfABundleHasItsOwnFate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, func(cfg *Config) { cfg.MaxEntry = 4 })
		l := c.leader()
		g := c.groups[l]
		b := g.Bundle(5)
		first := b.Add(0, []byte("b"))
		second := b.Add(1, []byte("a"))
		large := b.Add(2, []byte("large"))
		lost := b.Add(3, []byte("lost"))
		late := b.Add(4, []byte("late"))
		before := g.Stats().Batches
		g.Queue([]*Pending{second, large, first})
		require.False(t, b.Wait(t.Context()))
		require.Equal(t, before+1, g.Stats().Batches)

		result, err := b.Outcome(0)
		require.NoError(t, err)
		require.Equal(t, "2", string(result))

		_, err = b.Outcome(2)
		require.ErrorAs(t, err, new(*TooLarge))
		require.False(t, b.Known(3))

		c.net.Isolate(c.servers[l].Addr)
		g.Queue([]*Pending{lost})
		synctest.Wait()
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		require.True(t, b.Wait(ended))

		_, err = b.Outcome(3)
		require.ErrorIs(t, err, ErrInDoubt)
		_, err = b.Outcome(4)
		require.ErrorIs(t, err, ErrNotSubmitted)

		g.Queue([]*Pending{late})
		require.Zero(t, g.Stats().Waiting, "it was called not submitted")
	})
}
