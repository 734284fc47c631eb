package app

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// startUnderDev starts the server with the settings of martinelli dev, behind a proxy and a login like dev's. It returns the
// proxy's URL. A command cannot be imported, so the settings are read from its source.
func (m *machine) startUnderDev() (string, *logintest.Provider) {
	mux := http.NewServeMux()
	dev := httptest.NewServer(mux)
	m.Cleanup(dev.Close)
	provider, err := logintest.New(logintest.Config{Issuer: dev.URL + "/_dev/login"})
	require.NoError(m, err)

	proxyTo := func(addr string) http.Handler {
		return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: addr})
			r.Out.Host = r.In.Host
		}}
	}

	mux.Handle("/_dev/login/", provider)
	mux.Handle("/_dev/live/", http.StripPrefix("/_dev", proxyTo(m.env["MONITOR"])))
	mux.Handle("/", proxyTo(m.env["HTTP"]))

	source, err := os.ReadFile("../../codegen/martinelli/proxy.go")
	require.NoError(m, err)

	for _, setting := range regexp.MustCompile(`"([A-Z_]+)=(\w*)",`).FindAllStringSubmatch(string(source), -1) {
		m.env[setting[1]] = setting[2]
	}

	m.env["OIDC_ISSUER"], m.env["OIDC_AUDIENCE"], m.config.Page = dev.URL+"/_dev/login", "dev", fstest.MapFS{}
	m.start()
	return dev.URL, provider
}

// fromPage adds the headers that a browser sends for a page of the same origin.
type fromPage string

func (origin fromPage) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Sec-Fetch-Site", "same-origin")
	if r.Method == http.MethodPost {
		r.Header.Set("Origin", string(origin))
		r.Header.Set("Content-Type", "application/json")
	}

	return client.Transport.RoundTrip(r)
}

// The requests are those of cluster/live/ui/user.ts.
func TestUnderDevTheDashboardCallsAsAChosenUser(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.config.Silo.Rules = []rules.Rule{
		rules.Call(bank.GetAccount, bank.Account.Deposit, rules.Owner),
		rules.Call(bank.GetAccount, bank.Account.Balance, rules.Role[bank.AccountID]("teller")),
	}
	dev, provider := m.startUnderDev()
	page := func(path, bearer, body string) string {
		return ask(t.Context(), &http.Client{Transport: fromPage(dev)}, dev+path, bearer, body)
	}
	ada := provider.Token("dev", logintest.User{Name: "ada"})
	teller := provider.Token("dev", logintest.User{Name: "bob", Roles: []string{"teller"}})
	var user struct{ Principal string }
	require.NoError(t, json.Unmarshal([]byte(page("/login/user", ada, "")[len("200 "):]), &user))
	callAs := func(bearer, method, args string) string {
		return page("/api/grains/bank.Account/-/"+method+"?key="+url.QueryEscape(user.Principal), bearer, args)
	}

	require.Contains(t, page("/_dev/live/api/kinds", "", ""), `{"name":"Deposit"`)
	require.Equal(t, "200 5", callAs(ada, "Deposit", `{"amount":5}`))
	require.Regexp(t, "^403", callAs(teller, "Deposit", `{"amount":5}`))
	require.Regexp(t, "^403", callAs(ada, "Balance", `{}`))
	require.Equal(t, "200 5", callAs(teller, "Balance", `{}`))
	require.Regexp(t, `"principal":"`+user.Principal+`".*"rules":"Refused by rules.Call at app/dev_test.go:\d+`,
		page("/_dev/live/api/requests?failed&search=Balance", "", ""))

	t.Log("without a user, no rule applies")
	require.Equal(t, `200 {"result":5}`, page("/_dev/live/api/call", "", `{"kind":"bank.Account","key":"`+user.Principal+`","method":"Balance","args":{}}`))
}
