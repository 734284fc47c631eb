package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAnErasureKeepsOutcomesAndChosenSlots(t *testing.T) {
	t.Parallel()
	r, place := newRig(Config{}), StateKey{Grain: key("ada").Grain, State: wire.PlaceState}
	d := write(attempt(r.one(Register{}).Client, 1, 1), place, Attempt{}, "7")
	d.Reply, d.HasReply = []byte("Ada"), true
	require.Equal(t, Committed, r.one(d).Code)
	before := r.Remembered()
	for range 2 {
		require.Equal(t, Done, r.one(Erase{Grain: place.Grain, Replies: true}).Code)
		require.Equal(t, Result{Code: AlreadyCommitted, Attempt: d.Attempt}, r.one(d))
		require.Equal(t, before-len(d.Reply), r.Remembered())
		var left []Write
		r.Records(func(w Write) { left = append(left, w) })
		require.Equal(t, []Write{{Key: HiddenPlace(place.Grain), Value: []byte("7")}}, left)
	}
}
