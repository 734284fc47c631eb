package logintest

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/stretchr/testify/require"
	"golang.org/x/oauth2"
)

const issuer = "http://127.0.0.1:7100/dev"

func post(p *Provider, address string, form url.Values) *httptest.ResponseRecorder {
	r := httptest.NewRequest("POST", address, strings.NewReader(form.Encode()))
	w := httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	p.ServeHTTP(w, r)
	return w
}

func TestVendorsRefuseWhatTheirDocumentationRefuses(t *testing.T) {
	t.Parallel()

	verifier := oauth2.GenerateVerifier()
	client := oauth2.Config{ClientID: "shop", Endpoint: oauth2.Endpoint{AuthURL: issuer + "/authorize"}, RedirectURL: "http://localhost/"}
	signIn := func(p *Provider, params, secret string) string {
		address := client.AuthCodeURL("", oauth2.S256ChallengeOption(verifier)) + "&" + params
		back := must(url.Parse(post(p, address, url.Values{"name": {"Ada"}}).Header().Get("Location"))).Query()
		if back.Has("error") {
			return back.Get("error")
		}

		exchange := func(form url.Values) (tokens map[string]any) {
			form["client_id"], form["client_secret"] = []string{"shop"}, []string{secret}
			require.NoError(t, json.Unmarshal(post(p, issuer+"/token", form).Body.Bytes(), &tokens))
			return tokens
		}

		tokens := exchange(url.Values{"grant_type": {"authorization_code"}, "code": back["code"], "code_verifier": {verifier}})
		if refresh, ok := tokens["refresh_token"].(string); ok {
			p.RequireSignIn()
			return "later " + exchange(url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refresh}})["error"].(string)
		}

		code, _ := tokens["error"].(string)
		return cmp.Or(code, "no refresh token")
	}

	for _, c := range []struct {
		vendor               Vendor
		params, secret, want string
	}{
		{Google, "scope=offline_access", "s", "invalid_scope"},
		{Google, "prompt=login", "s", "invalid_request"},
		{Google, "", "", "invalid_client"},
		{Google, "access_type=offline", "s", "no refresh token"},
		{Google, "access_type=offline&prompt=consent", "s", "later invalid_grant"},
		{Cognito, "scope=offline_access", "s", "invalid_scope"},
		{Cognito, "", "s", "later invalid_grant"},
		{Auth0, "", "s", "no refresh token"},
		{Auth0, "scope=offline_access", "s", "later mfa_required"},
		{Keycloak, "", "s", "later invalid_grant"},
		{Entra, "prompt=consent", "s", "access_denied"},
		{Entra, "scope=offline_access", "s", "later interaction_required"},
		{Zitadel, "", "s", "no refresh token"},
	} {
		require.Equal(t, c.want, signIn(must(New(Config{Issuer: issuer, Imitate: c.vendor, ClientSecret: "s"})), c.params, c.secret), c)
	}

	require.Equal(t, "invalid_request", signIn(must(New(Config{Issuer: issuer, Imitate: Entra})), "", ""), "a public client without Origin")

	cognito := must(New(Config{Issuer: issuer, Imitate: Cognito}))
	for query, want := range map[string]int{
		"logout_uri=http://localhost/": 303, "post_logout_redirect_uri=http://localhost/": 400, "logout_uri=https://stranger.example/": 400,
	} {
		require.Equal(t, want, post(cognito, issuer+"/logout?"+query, nil).Code, query)
	}

	for vendor, advice := range map[Vendor]string{Google: "Set Config.ClientSecret", "unknown": "Set it to one of"} {
		_, err := New(Config{Issuer: issuer, Imitate: vendor})
		require.ErrorContains(t, err, advice)
	}
}

func TestTheCodeFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := Config{Issuer: issuer, KeyFile: filepath.Join(t.TempDir(), "key")}
		p := must(New(config))
		ctx := oidc.ClientContext(t.Context(), p.Client())
		proof := oauth2.GenerateVerifier()
		found := must(oidc.NewProvider(ctx, issuer))
		client := oauth2.Config{ClientID: "shop", Endpoint: found.Endpoint(), RedirectURL: "http://localhost:5173/"}
		address := client.AuthCodeURL("<state>", oauth2.S256ChallengeOption(proof), oidc.Nonce("once"))
		require.Equal(t, form, post(p, address, nil).Body.String())

		user := url.Values{"name": {"Ada <b>"}, "roles": {"admin, sales"}}
		back := must(url.Parse(post(p, address, user).Header().Get("Location"))).Query()
		require.Equal(t, "<state>", back.Get("state"))
		exchange := func(pairs ...string) (tokens map[string]any) {
			form := url.Values{"client_id": {"shop"}, "grant_type": {"authorization_code"}, "code": {back.Get("code")}, "code_verifier": {proof}}
			for i := 0; i < len(pairs); i += 2 {
				form.Set(pairs[i], pairs[i+1])
			}
			require.NoError(t, json.Unmarshal(post(p, issuer+"/token", form).Body.Bytes(), &tokens))
			return tokens
		}
		verify := func(tokens map[string]any) string {
			var claims struct {
				Name, Nonce string
				Roles       []string
			}
			require.NoError(t, must(found.Verifier(&oidc.Config{ClientID: "shop"}).Verify(ctx, tokens["id_token"].(string))).Claims(&claims))
			return claims.Name + " " + strings.Join(claims.Roles, "+") + " " + claims.Nonce
		}
		tokens := exchange()
		require.Equal(t, "Ada <b> admin+sales once", verify(tokens))
		refused := map[string]any{"error": "invalid_grant"}
		require.Equal(t, refused, exchange("code_verifier", "another"))
		require.Equal(t, refused, exchange("client_id", "bank"))
		require.Equal(t, refused, exchange("grant_type", "refresh_token", "refresh_token", back.Get("code")))
		time.Sleep(codeLifetime)
		require.Equal(t, refused, exchange())

		refresh := []string{"grant_type", "refresh_token", "refresh_token", tokens["refresh_token"].(string)}
		p = must(New(config))
		require.Equal(t, "Ada <b> admin+sales ", verify(exchange(refresh...)), "after a restart")
		p = must(New(Config{Issuer: issuer}))
		require.Equal(t, refused, exchange(refresh...))

		client.RedirectURL = "https://stranger.example/"
		require.Equal(t, http.StatusBadRequest, post(p, client.AuthCodeURL("", oauth2.S256ChallengeOption(proof)), user).Code)

		require.NoError(t, os.WriteFile(config.KeyFile, nil, 0o600))
		_, err := New(config)
		require.ErrorContains(t, err, "Delete it")
	})
}

func TestOnlyLocalPagesMaySignIn(t *testing.T) {
	t.Parallel()
	p := must(New(Config{Issuer: issuer}))
	for page, want := range map[string]int{
		"http://staff.localhost:8080/": http.StatusSeeOther,
		"http://127.0.0.1:8080/":       http.StatusSeeOther,
		"http://localhost.example/":    http.StatusBadRequest,
		"http://a.localhost.example/":  http.StatusBadRequest,
		"http://notlocalhost/":         http.StatusBadRequest,
	} {
		client := oauth2.Config{ClientID: "shop", Endpoint: oauth2.Endpoint{AuthURL: issuer + "/authorize"}, RedirectURL: page}
		address := client.AuthCodeURL("", oauth2.S256ChallengeOption(oauth2.GenerateVerifier()))
		require.Equal(t, want, post(p, address, url.Values{"name": {"Ada"}}).Code, page)
	}
}
