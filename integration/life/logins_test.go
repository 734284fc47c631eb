package main

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

func (s *simulation) SignIn(ctx context.Context, person string) (string, error) {
	return s.signIn(ctx, person)
}

func TestNoFileHasAnErasedLogin(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startSomeOnDisks(t, silo.Config{Grains: login.Grains(), StateCache: 4000, Ledgers: 2}, "login")
		signIn := signInAt(c.silos[0])
		principalOf := func(name string) string {
			principal, err := signIn(t.Context(), name)
			require.NoError(t, err)
			return principal
		}
		erased, kept := principalOf(ada.name), principalOf(bob.name)
		for i := range 60 { // The states leave the cache for tables.
			principalOf(fmt.Sprint("somebody ", i))
		}
		personal := []string{ada.name, erased}
		require.Len(t, c.search("data", personal...), 2)

		// The second erasure no longer finds the key of the subject in the ledger.
		keys := []cluster.EraseKey{{Kind: "login.User", Key: erased}}
		c.kill(2)
		time.Sleep(8 * time.Second)
		_, err := c.erase(keys)
		require.ErrorIs(t, err, cluster.ErrNotErased)
		c.start(2)
		_, err = c.erase(keys)
		require.NoError(t, err)
		require.Empty(t, c.search("data", personal...))
		require.Empty(t, c.searchBackup("after", personal...))

		c.restore("after")
		signIn = signInAt(c.silos[1])
		require.Equal(t, kept, principalOf(bob.name))
		require.NotEqual(t, erased, principalOf(ada.name))
	})
}
