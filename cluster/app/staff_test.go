package app

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
)

// withStaff has a page, and staff at the host localhost. The application is at 127.0.0.1.
func withStaff(t *testing.T) (*machine, *logintest.Provider) {
	server := httptest.NewUnstartedServer(nil)
	issuer := "http://" + server.Listener.Addr().String()
	provider, err := logintest.New(logintest.Config{Issuer: issuer})
	require.NoError(t, err)
	server.Config.Handler = provider
	server.Start()
	t.Cleanup(server.Close)

	m := newMachine(t)
	m.config.Page = onePage
	for name, value := range map[string]string{
		"OIDC_ISSUER": issuer, "OIDC_AUDIENCE": "shop", "API_TOKEN": "", "LIVE_STAFF_HOST": "Localhost",
		"LIVE_STAFF_READERS": "role:sales, role:support", "LIVE_STAFF_EDITORS": "ed@shop.example", "LIVE_STAFF_DOMAINS": "shop.example",
	} {
		m.env[name] = value
	}
	return m, provider
}

func (m *machine) askAsStaff(path, bearer, body string) string {
	_, port, _ := net.SplitHostPort(m.env["HTTP"])
	toServer := &http.Client{Transport: withHost("localhost:" + port)}
	return ask(m.Context(), toServer, "http://"+m.env["HTTP"]+path, bearer, body)
}

// withHost sets the header Host, as a proxy does.
type withHost string

func (h withHost) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Host = string(h)
	return client.Transport.RoundTrip(r)
}

var rita = logintest.User{Name: "Rita", Email: "rita@shop.example", Roles: []string{"support"}}

func TestStaffHaveAHostOfTheirOwn(t *testing.T) {
	t.Parallel()
	m, provider := withStaff(t)
	m.start()
	reader := provider.Token("shop", rita)
	editor := provider.Token("shop", logintest.User{Name: "Ed", Email: "ed@shop.example"})
	const deposit = `{"kind":"bank.Account","key":"ada","method":"Deposit","args":{"amount":5}}`

	require.Contains(t, m.askAsStaff("/", "", ""), "martinelli-staff")
	require.Contains(t, m.askAsStaff("/api/kinds", reader, ""), "bank.Account")
	require.Regexp(t, "^403", m.askAsStaff("/api/call", reader, deposit))
	require.Equal(t, `200 {"result":5}`, m.askAsStaff("/api/call", editor, deposit))
	for _, path := range []string{"/accounts/7", "/whoami", "/api/grains/bank.Account/ada/Balance", "/edge", "/metrics"} {
		require.Regexp(t, "^401", m.askAsStaff(path, "", ""), path)
		require.Regexp(t, "^404", m.askAsStaff(path, editor, ""), path)
	}

	require.Equal(t, "200 the page", m.ask("/session", editor, ""))
	require.Regexp(t, "^403", m.monitor("/live/api/kinds"))
}

func TestStaffWithAClientOfTheirOwn(t *testing.T) {
	t.Parallel()
	m, provider := withStaff(t)
	m.env["LIVE_STAFF_AUDIENCE"] = "staff"
	m.start()

	require.Contains(t, m.askAsStaff("/login/config", "", ""), `"client":"staff"`)
	require.Regexp(t, "^200", m.askAsStaff("/api/kinds", provider.Token("staff", rita), ""))
	require.Regexp(t, "^401", m.askAsStaff("/api/kinds", provider.Token("shop", rita), ""))
}

func TestTheCommandRevokeEndsASignIn(t *testing.T) {
	t.Parallel()
	m, provider := withStaff(t)
	m.start()
	token := provider.Token("shop", rita)
	require.Regexp(t, "^200", m.askAsStaff("/api/kinds", token, ""))

	out, err := m.run("revoke", rita.Email)
	require.ErrorContains(t, err, "nothing was revoked")
	require.Regexp(t, "^200", m.askAsStaff("/api/kinds", token, ""))

	_, err = m.run("revoke", "user:"+strings.Repeat("a", 26))
	require.ErrorContains(t, err, "check the spelling")

	principal, _, _ := strings.Cut(out, " is Rita")
	_, err = m.run("revoke", principal)
	require.NoError(t, err)
	require.Regexp(t, "^401.*revoked", m.askAsStaff("/api/kinds", token, ""))
}

func TestEraseLooksUpAPrincipalWithoutAccounts(t *testing.T) {
	t.Parallel()
	m, provider := withStaff(t)
	m.start()
	require.Regexp(t, "^200", m.askAsStaff("/api/kinds", provider.Token("shop", rita), ""))

	out, err := m.run("erase", rita.Email)
	require.ErrorIs(t, err, errNoAccounts)
	require.Regexp(t, `^user:\w+ is Rita`, out)
}

func TestWrongSettingOfStaffIsNamed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ set, blamed string }{
		{"LIVE_STAFF_HOST=", "LIVE_STAFF_HOST"},
		{"LIVE_STAFF_HOST=https://staff.example", "LIVE_STAFF_HOST"},
		{"LIVE_STAFF_READERS= LIVE_STAFF_EDITORS= LIVE_STAFF_DOMAINS=", "LIVE_STAFF_READERS"},
		{"LIVE_STAFF_EDITORS=admin", "LIVE_STAFF_EDITORS"},
		{"LIVE_STAFF_DOMAINS=", "LIVE_STAFF_DOMAINS"},
		{"LIVE_STAFF_CLIENT_SECRET=s", "LIVE_STAFF_AUDIENCE"},
		{"OIDC_ISSUER=", "OIDC_ISSUER"},
	} {
		m, _ := withStaff(t)
		for pair := range strings.FieldsSeq(c.set) {
			name, value, _ := strings.Cut(pair, "=")
			m.env[name] = value
		}

		_, err := m.run()
		require.Regexp(t, "(?s)^"+c.blamed+": .*For example: "+c.blamed+"=.", err, c.set)
	}
}
