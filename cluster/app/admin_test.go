package app

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/integration/bank"
)

func TestStatusAndEraseNeedNoSiloctl(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	server := httptest.NewUnstartedServer(nil)
	issuer := "http://" + server.Listener.Addr().String()
	provider, err := logintest.New(logintest.Config{Issuer: issuer})
	require.NoError(t, err)
	server.Config.Handler = provider
	server.Start()
	defer server.Close()
	m.env["OIDC_ISSUER"], m.env["OIDC_AUDIENCE"], m.env["API_TOKEN"] = issuer, "shop", ""
	_, err = m.run("erase", "ada", "--yes")
	require.ErrorContains(t, err, "Config.Silo.Accounts")
	m.config.Silo.Accounts.Kinds = []string{"bank.Account"}
	m.start()

	ada := provider.Token("shop", logintest.User{Name: "Ada\x1b", Email: "ada@example.org"})
	principal := strings.TrimPrefix(m.ask("/whoami", ada, ""), "200 ")
	m.await(func() bool {
		out, err := m.run("status")
		return err == nil && strings.Contains(out, "healthy")
	})
	out, err := m.run("status", "--json")
	require.NoError(t, err)
	require.Contains(t, out, `"silos":[`)

	for _, args := range [][]string{{"erase", "ADA@example.org"}, {"erase", "ada@example.org", "--yes"}, {"erase", principal}} {
		out, err = m.run(args...)
		require.ErrorContains(t, err, "nothing was erased")
		require.Regexp(t, "^"+principal+" is Ada.? <ada@example.org>$", out)
		require.NotContains(t, out, "\x1b")
	}
	require.Equal(t, "200 "+principal, m.ask("/whoami", ada, ""))

	out, err = m.run("erase", "--yes", principal)
	require.NoError(t, err)
	require.Contains(t, out, "The account is erased")
	require.Regexp(t, "^401", m.ask("/whoami", ada, ""))
	out, _ = m.run("erase", "ada@example.org")
	require.Contains(t, out, "No login has")

	m.stop()
	_, err = m.run("status")
	require.Error(t, err)
}

func TestAPackageServesWhatItsRulesName(t *testing.T) {
	t.Parallel()

	m := newMachine(t)
	photos := files.Of("photos", files.Limits{})
	drafts := files.Of("drafts", files.Limits{})
	m.config.Silo.Grains = nil
	m.config.Serve = nil
	m.config.Silo.Rules = []rules.Rule{rules.Others(rules.SignedIn)} // It would allow what is served by mistake.
	m.config.Packages = []Package{
		{Grains: bank.Grains(), Rules: []rules.Rule{rules.CallAll(bank.GetAccount, rules.SignedIn)}},
		{Grains: []grains.Kind{photos.Kind(), drafts.Kind()}, Rules: []rules.Rule{rules.Read(photos, rules.SignedIn)}},
	}

	m.start()
	require.Equal(t, "200 5", m.deposit(token))
	require.Contains(t, m.ask("/api/files/photos/a", token, ""), "NoFile")
	require.Contains(t, m.ask("/api/files/drafts/a", token, ""), "is served here")
	require.Contains(t, m.ask("/api/variables/bank.sent/a", token, ""), "served")
}
