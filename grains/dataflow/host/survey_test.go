package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/dataflow"
)

// An operator that hangs holds the locks of its instance and its subscription. A survey is needed most then.
func TestSurveyWaitsForNoOperator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newWorld(t, 1, 1).at(0)
		require.NoError(t, favorites.At(n.place(), "ann").Add(t.Context(), "rioja"))
		_, err := dataflow.On(n.place(), likes).Len(t.Context())
		require.NoError(t, err)
		time.Sleep(quick.heartbeat / 2)
		synctest.Wait()

		for _, sub := range n.host.openSubscriptions() {
			sub.mu.Lock()
			defer sub.mu.Unlock()
		}

		s := n.host.findRunning(&message{Node: "likes"})
		s.mu.Lock()
		defer s.mu.Unlock()

		got := n.host.Survey()
		require.Contains(t, got.Stations, SurveyedStation{
			Site:     Site{Node: "likes"},
			Kind:     s.node.Op,
			Ready:    true,
			Code:     n.host.builds["likes"].Fingerprint,
			Counted:  true,
			Elements: 1,
		})

		require.Len(t, got.Links, 2)
		require.Equal(t, map[string]int{"likes": 1}, n.host.Operators())
	})
}
