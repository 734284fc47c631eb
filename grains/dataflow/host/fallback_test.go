package host

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The membership does not change here, so no operator moves to the client's side.
func TestClientFallsBackToASiloThatItReaches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 1)
		client := w.addClient("client")
		m := model{"alice": {}}
		m.check(t, client)
		owner, err := client.client.messenger.owner("likes")
		require.NoError(t, err)

		for i, cut := range []bool{true, false, true, false} {
			w.mu.Lock()
			w.apart = map[string]bool{owner.Addr: cut}
			w.mu.Unlock()

			wine := fmt.Sprint("wine", i)
			m["alice"][wine] = true
			require.NoError(t, favorites.At(w.at(0).place(), "alice").Add(t.Context(), wine))
			m.check(t, client)
			time.Sleep(2 * quick.inactivityTimeout)
			require.Equal(t, cut, isLocal(t, client.place(), "likes"))
		}
	})
}

// isLocal reports whether a local instance feeds the copy of a view at p.
func isLocal(t *testing.T, p wire.Place, node string) bool {
	followed, err := wire.Of(p).Follow(t.Context(), node)
	require.NoError(t, err)
	f := followed.(*outputCopy)
	f.switching.Lock()
	defer f.switching.Unlock()

	return f.local
}
