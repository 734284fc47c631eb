package logintest

import (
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
	r, w := httptest.NewRequest("POST", address, strings.NewReader(form.Encode())), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	p.ServeHTTP(w, r)
	return w
}

func TestTheCodeFlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := Config{Issuer: issuer, KeyFile: filepath.Join(t.TempDir(), "key")}
		p := must(New(config))
		ctx, proof := oidc.ClientContext(t.Context(), p.Client()), oauth2.GenerateVerifier()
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
		time.Sleep(codeTime)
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
