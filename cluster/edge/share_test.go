package edge_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// The tests with silos are in integration/suites/devices.
func TestFriendsNeedASiloOnce(t *testing.T) {
	t.Parallel()

	clicks := variable.Counter("clicks")
	open := func(f *edge.Friends) *edge.Node {
		n, err := edge.Open(t.Context(), edge.Config{Grains: []grains.Kind{variable.CounterKind(clicks)}, Friends: f})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		return n
	}

	enabled := friends.Enable(friends.Config{})
	alice := open(enabled)
	bob := open(enabled)
	loner := open(nil)
	require.NoError(t, alice.Create(t.Context(), clicks.On(alice)))
	require.ErrorIs(t, alice.Share(t.Context(), clicks.On(alice)), edge.ErrOffline)
	require.NoError(t, clicks.On(alice).Add(t.Context(), 1))

	_, err := alice.Pipe(bob)
	require.ErrorContains(t, err, "no certificate")
	_, err = alice.Pipe(loner)
	require.ErrorAs(t, err, new(*edge.ConfigError))
}
