package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/rules"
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
		require.Contains(t, siloctl(exitHealthy, "revoke", "ada@shop.example"), "siloctl cannot check that it is one")
		require.Contains(t, siloctl(exitHealthy, "revoke", "user:ada", "--json"), `"principal_found": false`)
		require.Contains(t, siloctl(exitUnhealthy, "revoke", ""), "the principal is empty")
	})
}

func TestAnAddressIsNotTakenForAPrincipal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const issuer = "http://127.0.0.1:7100"
		s, siloctl := siloWith(t, silo.Config{
			Grains: append(login.Grains(), bank.Grains()...), Network: silo.NewNetwork(), Rules: []rules.Rule{rules.Others(rules.SignedIn)},
			Accounts: silo.Accounts{Kinds: []string{"bank.Account"}},
		})
		provider, err := logintest.New(logintest.Config{Issuer: issuer})
		require.NoError(t, err)
		l, err := login.New(s, login.Config{Issuer: issuer, Audience: "shop", Client: provider.Client()})
		require.NoError(t, err)

		signIn := func(name, email string) (principal string) {
			request := httptest.NewRequestWithContext(t.Context(), "GET", "/", nil)
			request.Header.Set("Authorization", "Bearer "+provider.Token("shop", logintest.User{Name: name, Email: email}))
			who, err := l.Who(request)
			require.NoError(t, err)
			return "user:" + strings.TrimPrefix(who, "user:")
		}
		ed := signIn("Ed", "ed@shop.example")
		edward := signIn("Edward", "ed@shop.example")
		rita := signIn("Rita", "rita@shop.example")

		out := siloctl(exitUnhealthy, "revoke", "Ed@shop.example")
		require.Contains(t, out, "have not ended")
		require.Contains(t, out, "siloctl revoke "+ed)
		require.Contains(t, out, "siloctl revoke "+edward)
		require.NotContains(t, out, rita)

		for _, unknown := range []string{"de@shop.example", ed[:len(ed)-1], strings.TrimPrefix(ed, "user:")} {
			require.Contains(t, siloctl(exitUnhealthy, "revoke", unknown), "no login has")
		}

		out = siloctl(exitUnhealthy, "delete-account", "rita@shop.example", "--yes")
		require.Contains(t, out, "is not erased")
		require.Contains(t, out, rita)

		require.Contains(t, siloctl(exitHealthy, "revoke", ed), "The principal's sessions")
		require.Contains(t, siloctl(exitHealthy, "revoke", rita, "--json"), `"principal_found": true`)
	})
}
