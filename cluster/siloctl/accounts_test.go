package main

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bank"
)

func TestDeletedAccounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, siloctl := siloWith(t, silo.Config{Grains: bank.Grains(), Network: silo.NewNetwork(), Accounts: silo.Accounts{Kinds: []string{"bank.Account"}}})
		_, err := bank.GetAccount(s, "ada").Deposit(t.Context(), 5)
		require.NoError(t, err)
		require.Contains(t, siloctl(exitHealthy, "deleted-accounts"), "No deleted account")
		require.NoError(t, grains.DeleteAccount(t.Context(), s, "\x1bbob"))
		require.Regexp(t, `bob.*the next batch, at 2000-`, siloctl(exitHealthy, "deleted-accounts"))
		require.Contains(t, siloctl(exitHealthy, "deleted-accounts", "--json"), `"count": 1`)

		require.Contains(t, siloctl(exitUsage, "delete-account", "ada"), "add --yes")
		siloctl(exitHealthy, "get", "Account", "ada")
		require.Contains(t, siloctl(exitHealthy, "delete-account", "ada", "--yes"), "The account is erased")
		siloctl(exitUnhealthy, "get", "Account", "ada")
	})
}

func TestDeletingAnAccountRequiresItsKinds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := bankWith(t)
		require.Contains(t, siloctl(exitUnhealthy, "delete-account", "ada", "--yes"), "silo.Config.Accounts")
	})
}

func TestRevokeRequiresAPrincipal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, siloctl := bankWith(t)
		require.Contains(t, siloctl(exitHealthy, "revoke", "user:ada"), "have ended")
		require.Contains(t, siloctl(exitUnhealthy, "revoke", ""), "the principal is empty")
	})
}
