package host

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
)

func TestAlignWaitsForAViewThatAReplicaHas(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		w.silent(true)
		require.NoError(t, bag.On(w.on(0)).Add(t.Context(), "a"))
		now := w.views.Current()
		newer := view.Frozen(now.Number+1, nil, now.Members...)
		w.host(1).placer.onView(newer)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err := w.host(0).Align(ctx, theBag)
		require.ErrorIs(t, err, errNewerView)

		w.views.Set(newer)
		_, absent, err := w.host(0).Align(t.Context(), theBag)
		require.NoError(t, err)
		require.Zero(t, absent)
		require.Equal(t, "a", of(t, w.host(2), theBag))
	})
}
