package login

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/oauth2"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const secret = "a secret+/~"

// imitate starts an imitation, and returns a Login for it.
func (s *site) imitate(v logintest.Vendor, c Config) *Login {
	p := must(logintest.New(logintest.Config{Issuer: issuer, Imitate: v, ClientSecret: secret}))
	c.Issuer = issuer
	c.Client = p.Client()
	s.imitation = p
	return must(New(s.Silo(0), c))
}

// uuids returns n sorted names that are as long as the ids of Entra's groups.
func uuids(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%036d", i))
	}
	return names
}

func TestClaimsOfEachVendor(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		user := logintest.User{Name: "Ada", Email: "ada@example.org", Roles: []string{"editor"}, Groups: uuids(200)}
		for _, c := range []struct {
			vendor     logintest.Vendor
			rolesClaim string
			want       []string
		}{
			{logintest.Google, "", []string{}},
			{logintest.Cognito, "", []string{}},
			{logintest.Cognito, "cognito:groups", user.Groups},
			{logintest.Auth0, logintest.Auth0Roles, user.Roles},
			{logintest.Keycloak, "", []string{}},
			{logintest.Keycloak, "resource_access.CLIENT.roles", user.Roles},
			{logintest.Keycloak, "realm_access.roles", user.Groups},
			{logintest.Entra, "", user.Roles},
			{logintest.Entra, "groups", user.Groups},
			{logintest.Zitadel, "", []string{}},
			{logintest.Zitadel, "urn:zitadel:iam:org:project:roles", user.Roles},
		} {
			var l *Login
			for _, client := range []string{"shop.example", "phone"} {
				l = s.imitate(c.vendor, Config{Audience: "shop.example, phone", RolesClaim: strings.ReplaceAll(c.rolesClaim, "CLIENT", client)})
				status, body := s.ask(l, s.imitation.Token(client, user), "GET", "/login/user", "")
				require.Equal(s, http.StatusOK, status, "%s: %s", c.vendor, body)

				var got grains.Claims
				require.NoError(s, json.Unmarshal([]byte(body), &got))
				require.Equal(s, grains.Claims{Name: user.Name, Email: user.Email, Roles: c.want}, got, c.vendor)
			}

			for reason, token := range map[string]string{"audience": s.imitation.Token("bank", user), "logout token": s.imitation.LogoutToken("phone", user)} {
				status, body := s.ask(l, token, "GET", "/login/user", "")
				require.Equal(s, http.StatusUnauthorized, status, c.vendor)
				require.Contains(s, body, reason, c.vendor)
			}
		}
	})
}

func TestManyGroupsPassEveryEndpointAndReachOtherSilos(t *testing.T) {
	simulate(t, graintest.Config{Silos: 3}, func(s *site) {
		user := logintest.User{Name: "Ada", Roles: uuids(256)}
		token := s.token(user)
		require.Equal(s, everywhere("in"), s.outcomes(token))

		for _, api := range s.apis {
			_, caller := s.caller(api, token)
			require.Contains(s, caller, fmt.Sprint(user.Roles))
		}
	})
}

func TestOnlyGoogleIsAskedForConsentByDefault(t *testing.T) {
	t.Parallel()
	require.Equal(t, googleParams, Config{Issuer: googleIssuer}.withDefaults().AuthParams)
	require.Equal(t, "hd=example.org", Config{Issuer: googleIssuer, AuthParams: "hd=example.org"}.withDefaults().AuthParams)
	require.Empty(t, Config{Issuer: issuer}.withDefaults().AuthParams)
}

// post sends a form as a page does, and returns the status and the fields of the response.
func (s *site) post(l *Login, path, form string) (status int, fields map[string]string) {
	status, body := s.ask(l, "", "POST", path, form, "Content-Type", "application/x-www-form-urlencoded", "Origin", "http://localhost")
	require.NotContains(s, body, secret)
	require.NoError(s, json.Unmarshal([]byte(body), &fields), body)
	return status, fields
}

// codeGrant signs in at the imitation, and returns the form that redeems the code.
func (s *site) codeGrant(params string) string {
	client := oauth2.Config{ClientID: audience, RedirectURL: "http://localhost/"}
	verifier := oauth2.GenerateVerifier()
	client.Endpoint.AuthURL = issuer + "/authorize"
	r := httptest.NewRequest("POST", client.AuthCodeURL("", oauth2.S256ChallengeOption(verifier))+"&"+params, strings.NewReader("name=Ada"))
	w := httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	s.imitation.ServeHTTP(w, r)
	code := must(url.Parse(w.Header().Get("Location"))).Query().Get("code")

	return "grant_type=authorization_code&redirect_uri=http://localhost/&code_verifier=" + verifier + "&code=" + code
}

const refreshGrant = "grant_type=refresh_token&refresh_token="

func TestTheSiloAddsTheClientSecret(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		for vendor, params := range map[logintest.Vendor]string{logintest.Google: googleParams, logintest.Entra: "scope=offline_access"} {
			l := s.imitate(vendor, Config{Audience: "shop,phone", ClientSecret: secret})
			_, config := s.ask(l, "", "GET", "/login/config", "")
			require.JSONEq(s, fmt.Sprintf(`{"issuer":%q,"client":"shop","scope":%q,"isDefaultScope":true,"authParams":"","hasSecret":true,
				"revokesAll":false,"now":%d}`, issuer, defaultScope, time.Now().UnixMilli()), config)

			status, first := s.post(l, "/login/token", s.codeGrant(params))
			require.Equal(s, http.StatusOK, status, first)
			require.NotContains(s, first, "access_token")
			_, renewed := s.post(l, "/login/token", refreshGrant+first["refresh_token"])
			status, _ = s.ask(l, renewed["id_token"], "GET", "/login/user", "")
			require.Equal(s, http.StatusOK, status)

			want := "invalid_grant"
			s.post(l, "/login/revoke", "token_type_hint=refresh_token&token="+first["refresh_token"])
			if vendor == logintest.Entra { // It has no revocation endpoint.
				s.imitation.RequireSignIn()
				want = "interaction_required"
			}
			status, renewed = s.post(l, "/login/token", refreshGrant+first["refresh_token"])
			require.Equal(s, http.StatusBadRequest, status)
			require.Equal(s, want, renewed["error"])
		}
		status, _ := s.ask(s.logins[0], "", "POST", "/login/token", "")
		require.Equal(s, http.StatusNotFound, status, "without a secret")
	})
}

// renews reports whether the imitation accepts the refresh token of a login.
func (s *site) renews(l *Login, tokens map[string]string) bool {
	status, _ := s.post(l, "/login/token", refreshGrant+tokens["refresh_token"])
	return status == http.StatusOK
}

func TestOnlyGoogleRevokesTheTokensOfAllDevices(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		for vendor, revokesAll := range map[logintest.Vendor]bool{logintest.Google: true, logintest.Cognito: false} {
			l := s.imitate(vendor, Config{Audience: audience, ClientSecret: secret})
			_, laptop := s.post(l, "/login/token", s.codeGrant(googleParams))
			time.Sleep(time.Second)
			_, phone := s.post(l, "/login/token", s.codeGrant(googleParams))

			s.post(l, "/login/revoke", "token_type_hint=refresh_token&token="+laptop["refresh_token"])
			require.Equal(s, !revokesAll, s.renews(l, phone), vendor)

			_, later := s.post(l, "/login/token", s.codeGrant(googleParams))
			require.True(s, s.renews(l, later), vendor)
		}

		google := must(New(s.Silo(0), Config{Issuer: googleIssuer, Audience: audience, Client: s.provider.Client()}))
		_, config := s.ask(google, "", "GET", "/login/config", "")
		require.Contains(s, config, `"revokesAll":true`)
	})
}

func TestOnlyKeycloaksOfflineTokensOutlastASession(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		for _, c := range []struct {
			vendor   logintest.Vendor
			scope    string
			outlasts bool
		}{
			{logintest.Keycloak, defaultScope, true},
			{logintest.Keycloak, "openid profile email", false},
			{logintest.Zitadel, defaultScope, false},
		} {
			l := s.imitate(c.vendor, Config{Audience: audience, ClientSecret: secret})
			_, tokens := s.post(l, "/login/token", s.codeGrant("scope="+url.QueryEscape(c.scope)))
			require.True(s, s.renews(l, tokens), c)

			s.imitation.EndSessions()
			require.Equal(s, c.outlasts, s.renews(l, tokens), c)
		}
	})
}

// relayTo returns a Login with a secret, whose provider has a function as its token endpoint.
func (s *site) relayTo(endpoint string, token http.HandlerFunc) *Login {
	return must(New(s.Silo(0), Config{Issuer: issuer, Audience: audience, ClientSecret: secret, Client: serving(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			token(w, r)
		case r.URL.Path == "/keys":
			s.provider.ServeHTTP(w, r)
		default:
			writeJSON(w, http.StatusOK, map[string]string{"issuer": issuer, "jwks_uri": issuer + "/keys", "token_endpoint": endpoint})
		}
	})}))
}

func TestTheSecretServesNoOtherRequests(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		var forwarded []string
		record := func(w http.ResponseWriter, r *http.Request) {
			forwarded = append(forwarded, string(must(io.ReadAll(r.Body))))
			writeJSON(w, http.StatusOK, tokenResponse{ID: "id"})
		}

		l := s.relayTo(issuer+"/token", record)
		for _, form := range []string{
			"", "grant_type=client_credentials", "grant_type=password&username=a&password=b", refreshGrant,
			"grant_type=authorization_code&code=c&redirect_uri=r", refreshGrant + strings.Repeat("a", maxRelayRequest),
		} {
			status, _ := s.post(l, "/login/token", form)
			require.Equal(s, http.StatusBadRequest, status, "%.80s", form)
		}

		status, _ := s.post(s.relayTo("http://login.example/token", record), "/login/token", refreshGrant+"r")
		require.Equal(s, http.StatusNotImplemented, status, "without https")
		s.post(l, "/login/token", refreshGrant+"r&grant_type=client_credentials&scope=openid&audience=bank&client_id=bank")
		require.Equal(s, []string{refreshGrant + "r&scope=openid"}, forwarded)
	})
}

func TestATokenEndpointThatMisbehaves(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		reply := func(status int, body string) http.HandlerFunc {
			return func(w http.ResponseWriter, r *http.Request) {
				require.Equal(s, "/token", r.URL.Path, "a redirect was followed")
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(status)
				_, _ = io.WriteString(w, body)
			}
		}

		for _, c := range []struct {
			endpoint http.HandlerFunc
			want     string
		}{
			{reply(307, "{}"), "503 temporarily_unavailable"},
			{reply(502, "<html>"), "503 temporarily_unavailable"},
			{reply(200, `{"id_token":"cut`), "503 temporarily_unavailable"},
			{reply(429, `{"error":"busy"}`), "429 busy"},
			{reply(403, `{"error":"mfa_required"}`), "403 mfa_required"},
			{reply(401, ""), "401 invalid_client"},
			{reply(400, `{"error":"invalid_client","error_description":"`+secret+` is wrong"}`), "400 invalid_client"},
			{func(w http.ResponseWriter, r *http.Request) { // It takes the secret only in the form.
				if r.PostFormValue("client_secret") != secret || r.Header.Get("Authorization") != "" {
					w.WriteHeader(http.StatusUnauthorized)
				}
				_, _ = io.WriteString(w, "{}")
			}, "200 "},
		} {
			status, fields := s.post(s.relayTo(issuer+"/token", c.endpoint), "/login/token", refreshGrant+"r")
			require.Equal(s, c.want, fmt.Sprint(status, " ", fields["error"]))
		}

		var open atomic.Int64
		l := s.relayTo(issuer+"/token", func(_ http.ResponseWriter, r *http.Request) {
			open.Add(1)
			<-r.Context().Done()
		})

		var requests sync.WaitGroup
		var unavailable atomic.Int64
		for range 2 * maxRelayed {
			requests.Go(func() {
				if status, _ := s.post(l, "/login/token", refreshGrant+"r"); status == http.StatusServiceUnavailable {
					unavailable.Add(1)
				}
			})
		}

		time.Sleep(relayTimeout / 2)
		require.EqualValues(s, maxRelayed, open.Load())
		time.Sleep(relayTimeout)
		require.EqualValues(s, 2*maxRelayed, unavailable.Load())

		requests.Wait()
	})
}

func TestAWrongSecretIsAHealthWarning(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		const warning = `martinelli_trouble_seconds{area="silo",name="login"`
		for _, given := range []string{secret, "expired"} {
			l := s.imitate(logintest.Cognito, Config{Audience: audience, ClientSecret: given})
			for range 3 {
				s.post(l, "/login/token", refreshGrant+"unknown")
			}

			time.Sleep(time.Minute)
			require.Equal(s, given != secret, strings.Contains(s.metrics(0), warning))
		}
	})
}
