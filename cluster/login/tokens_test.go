package login

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login/internal/desks"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func encoded(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

// outcomes returns what each endpoint says of a token: "in", "refused" or "later".
func (s *site) outcomes(token string) map[string]string {
	byStatus := func(status int, _ string) string {
		return map[int]string{http.StatusOK: "in", http.StatusUnauthorized: "refused", http.StatusServiceUnavailable: "later"}[status]
	}
	all := map[string]string{
		"request":      byStatus(s.caller(s.apis[0], token)),
		"page":         byStatus(s.ask(s.logins[0], token, "GET", "/login/user", "")),
		"event stream": byStatus(s.ask(s.apis[0], token, "GET", "/variables/tally/a", "", "Accept", "text/event-stream")),
	}

	ws, answer := s.socket(s.apis[0], token)
	for word, outcome := range map[string]string{`"welcome"`: "in", `"Unauthenticated"`: "refused", `"Unavailable"`: "later"} {
		if strings.Contains(answer, word) {
			all["socket"] = outcome
		}
	}

	conn := s.Silo(0).EdgePipeWith(s.logins[0].Who)
	_, err := session.Greet(s.Context(), conn, session.Hello{Token: token})
	all["session"] = "in"

	if err != nil {
		all["session"] = map[session.Reason]string{session.Denied: "refused", session.Unavailable: "later"}[err.(*session.Refused).Reason]
	}

	_ = conn.Close()
	_ = ws.CloseNow()
	return all
}

func everywhere(outcome string) map[string]string {
	return map[string]string{"request": outcome, "page": outcome, "event stream": outcome, "socket": outcome, "session": outcome}
}

// badTokens are refused without a question to the provider.
func (s *site) badTokens() map[string]string {
	parts := strings.Split(s.token(ada), ".")
	payload := must(base64.RawURLEncoding.DecodeString(parts[1]))
	shared := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: make([]byte, 32)}, nil))
	return map[string]string{
		"none":             "",
		"no JWT":           "letmein",
		"expired":          s.token(logintest.User{Name: "Ada", Expires: time.Now()}),
		"unsigned":         encoded(`{"alg":"none"}`) + "." + parts[1] + ".",
		"shared secret":    must(must(shared.Sign(payload)).CompactSerialize()),
		"another issuer":   must(logintest.New(logintest.Config{Issuer: "https://other.example"})).Token(audience, ada),
		"another audience": s.provider.Token("bank", ada),
		"no subject":       s.token(logintest.User{}),
		"too many claims":  s.token(logintest.User{Name: "Ada", Roles: uuids(wire.MaxRoles + 1)}),
		"logout token":     s.provider.LogoutToken(audience, ada),
	}
}

func TestBadTokensAreRefusedAtEveryEndpoint(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		require.Equal(s, everywhere("in"), s.outcomes(s.token(ada)))
		require.Equal(s, http.StatusUnauthorized, s.status(s.token(logintest.User{Subject: strings.Repeat("a", maxToken)})), "too long")

		for _, down := range []bool{false, true} {
			s.down.Store(down)
			for name, token := range s.badTokens() {
				require.Equal(s, everywhere("refused"), s.outcomes(token), "%s, provider down: %v", name, down)
			}
		}
	})
}

func TestAWrongSignatureIsRefusedAfterAFetch(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		parts := strings.Split(s.token(ada), ".")
		other := strings.Split(s.token(bob), ".")
		for _, signature := range []string{"", other[2]} {
			time.Sleep(2 * minFetchInterval)
			token, before := parts[0]+"."+parts[1]+"."+signature, s.fetches.Load()
			require.Equal(s, http.StatusUnauthorized, s.status(token))
			require.Equal(s, everywhere("later"), s.outcomes(token), "the key may be newer than that fetch")
			require.Equal(s, before+1, s.fetches.Load())
		}
	})
}

// plainProvider gives all its keys one id, and signs any claims.
type plainProvider struct {
	id      string
	key     atomic.Pointer[ed25519.PrivateKey]
	options jose.SignerOptions
}

// usePlainProvider makes it the provider of the first silo's API.
func (s *site) usePlainProvider(keyID string) *plainProvider {
	p := &plainProvider{id: keyID}
	p.rotate()
	l := must(New(s.Silo(0), Config{Issuer: issuer, Audience: audience, Client: serving(func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, map[string]any{"issuer": issuer, "jwks_uri": issuer, "keys": []jose.JSONWebKey{{Key: p.key.Load().Public(), KeyID: p.id}}})
	})}))
	s.apis[0] = s.Silo(0).API(l.Who, silo.APIConfig{Serve: []string{"*"}})

	return p
}

func (p *plainProvider) rotate() {
	_, key, _ := ed25519.GenerateKey(nil) // The system's random source does not fail.
	p.key.Store(&key)
}

// token returns one for Ada. More begins with a comma.
func (p *plainProvider) token(more string) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: jose.JSONWebKey{Key: *p.key.Load(), KeyID: p.id}}, &p.options))
	claims := fmt.Appendf(nil, `{"iss":%q,"aud":[%q,"bank"],"sub":"Ada","exp":%d%s}`, issuer, audience, time.Now().Unix()+3600, more)
	return must(must(signer.Sign(claims)).CompactSerialize())
}

func TestATokenOfAnotherClientIsRefused(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		p := s.usePlainProvider("key")
		for more, want := range map[string]int{``: 200, `,"azp":"shop"`: 200, `,"azp":"bank"`: 401, `,"azp":["bank"]`: 401} {
			require.Equal(s, want, s.status(p.token(more)), more)
		}
	})
}

func TestALogoutTokenIsKnownByItsTypeOrItsEvent(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		p := s.usePlainProvider("key")
		for more, want := range map[string]int{`,"events":["gala"]`: 200, `,"events":{"gala":{}}`: 200, `,"events":{"` + logoutEvent + `":{}}`: 401} {
			require.Equal(s, want, s.status(p.token(more)), more)
		}

		for kind, want := range map[jose.ContentType]int{"JWT": 200, "logout+jwt": 401, "application/logout+JWT": 401} {
			p.options.WithType(kind)
			require.Equal(s, want, s.status(p.token("")), kind)
		}
	})
}

func TestAKeyRotatesUnderItsOldID(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		for _, id := range []string{"key", ""} {
			p := s.usePlainProvider(id)
			require.Equal(s, http.StatusOK, s.status(p.token("")))
			time.Sleep(minFetchInterval)
			p.rotate()
			require.Equal(s, http.StatusOK, s.status(p.token("")))
		}
	})
}

func TestAProviderThatIsDownRefusesNobody(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		const warningMetric = `martinelli_trouble_seconds{area="silo",name="login"`
		s.provider.Rotate() // The silo may have fetched the first key.
		s.down.Store(true)
		token := s.token(ada)
		require.Equal(s, everywhere("later"), s.outcomes(token))
		time.Sleep(refreshInterval)
		require.Contains(s, s.metrics(0), warningMetric)

		s.down.Store(false)
		time.Sleep(3 * minFetchInterval)
		require.NotContains(s, s.metrics(0), warningMetric, "without a request")
		require.Equal(s, everywhere("in"), s.outcomes(token))

		s.hangs.Store(true)
		time.Sleep(refreshInterval + 3*fetchTimeout)
		require.Contains(s, s.metrics(0), warningMetric)
		require.Equal(s, everywhere("in"), s.outcomes(s.token(bob)), "the known key goes on")
		s.provider.Rotate()
		require.Equal(s, everywhere("later"), s.outcomes(s.token(bob)))
	})
}

func TestKeysRotateWithoutARestart(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		first := s.token(ada)
		require.Equal(s, http.StatusOK, s.status(first))
		time.Sleep(minFetchInterval)
		s.provider.Rotate()
		second := s.token(ada)
		require.Equal(s, everywhere("in"), s.outcomes(second))
		require.Equal(s, http.StatusUnauthorized, s.status(first))

		s.provider.Rotate() // and no token tells the silo
		time.Sleep(refreshInterval + 2*minFetchInterval)
		require.Equal(s, http.StatusUnauthorized, s.status(second))
	})
}

func TestUnknownKeysCauseFewFetches(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		require.Equal(s, http.StatusOK, s.status(s.token(ada)))
		stranger := must(logintest.New(logintest.Config{Issuer: issuer}))
		before := s.fetches.Load()

		for range 20 {
			var requests sync.WaitGroup
			for range 10 {
				stranger.Rotate()
				token := stranger.Token(audience, ada)
				requests.Go(func() {
					if status := s.status(token); status != http.StatusUnauthorized && status != http.StatusServiceUnavailable {
						s.Errorf("status %d", status)
					}
				})
			}

			requests.Wait()
			time.Sleep(time.Second)
		}

		require.LessOrEqual(s, s.fetches.Load()-before, int64(5))

		time.Sleep(minFetchInterval)
		require.Equal(s, http.StatusUnauthorized, s.status(stranger.Token(audience, ada)))
		s.provider.Rotate()
		good := s.token(ada)
		require.Equal(s, http.StatusServiceUnavailable, s.status(good), "the stranger has had the fetch")

		time.Sleep(minFetchInterval)
		require.Equal(s, http.StatusOK, s.status(good))
	})
}

func TestWhichClaimsOfATokenCount(t *testing.T) {
	t.Parallel()

	many := func(n int) string {
		var roles []string
		for i := range n {
			roles = append(roles, fmt.Sprintf(`"%d"`, i))
		}
		return `{"roles":[` + strings.Join(roles, ",") + `]}`
	}

	read := func(claim, payload string) (*grains.Claims, error) {
		var all object
		require.NoError(t, json.Unmarshal([]byte(payload), &all))
		return claimsOf(all, Config{RolesClaim: claim}.withDefaults().RolesClaim)
	}

	for _, c := range []struct {
		claim, payload string
		want           grains.Claims
	}{
		{"roles", `{"name":"Ada","preferred_username":"a","roles":null}`, grains.Claims{Name: "Ada"}},
		{"roles", `{"name":1,"preferred_username":"a"}`, grains.Claims{Name: "a"}},
		{"roles", `{"email":"a@b","email_verified":true}`, grains.Claims{Email: "a@b"}},
		{"roles", `{"email":"a@b","email_verified":"true"}`, grains.Claims{Email: "a@b"}},
		{"roles", `{"email":"a@b"}`, grains.Claims{}},
		{"roles", `{"email":"a@b","email_verified":"false"}`, grains.Claims{}},
		{"roles", `{"email":"a@b","email_verified":false,"Email_Verified":true,"Roles":["admin"]}`, grains.Claims{}},
		{"roles", `{"roles":["b","a","b"]}`, grains.Claims{Roles: []string{"a", "b"}}},
		{"roles", `{"roles":"a b"}`, grains.Claims{Roles: []string{"a b"}}},
		{"realm.roles", `{"realm":{"roles":["a"]},"roles":["b"]}`, grains.Claims{Roles: []string{"a"}}},
		{"realm.roles", `{"realm":null}`, grains.Claims{}},
		{"https://shop.example/roles", `{"https://shop.example/roles":["a"]}`, grains.Claims{Roles: []string{"a"}}},
		{"access.shop.example.roles", `{"access":{"shop":{"roles":["b"]},"shop.example":{"roles":["a"]}}}`, grains.Claims{Roles: []string{"a"}}},
		{"", `{"cognito:username":"a"}`, grains.Claims{Name: "a"}},
		{"", `{"email":"a@b","xms_edov":"1"}`, grains.Claims{Email: "a@b"}},
		{"", `{"email":"a@b","xms_edov":false}`, grains.Claims{}},
		{"", `{"email":"a@b","xms_edov":true,"email_verified":false}`, grains.Claims{}},
		{"project", `{"project":{"a":{"1":"org"},"b":{},"c":null}}`, grains.Claims{Roles: []string{"a"}}},
		// By default, only the claim "roles" counts.
		{"", `{"roles":["a"],"resource_access":{"shop":{"roles":["b"]}}}`, grains.Claims{Roles: []string{"a"}}},
		{"", `{"realm_access":{"roles":["a"]},"groups":["b"],"cognito:groups":["c"],"wids":["d"]}`, grains.Claims{}},
	} {
		require.Equal(t, &c.want, must(read(c.claim, c.payload)), c.payload)
	}

	require.Len(t, must(read("roles", many(256))).Roles, 256)
	require.Len(t, must(read("roles", `{"name":"`+strings.Repeat("a", wire.MaxClaimBytes)+`"}`)).Name, wire.MaxClaimBytes)

	for payload, wantText := range map[string]string{
		many(257): "257 roles", `{"roles":{"a":1}}`: "not a list of strings", `{"roles":[1]}`: "not a list of strings",
		`{"roles":{"admin":{"roles":["a"]}}}`: "not a list of strings",
	} {
		_, err := read("roles", payload)
		require.ErrorContains(t, err, wantText)
	}
}

func TestWrongSettingsSayWhatToDo(t *testing.T) {
	simulate(t, graintest.Config{}, func(s *site) {
		for c, advice := range map[Config]string{
			{Audience: audience}: "https", {Issuer: "http://login.example", Audience: audience}: "https", {Issuer: issuer}: "audience",
			{Issuer: issuer, Audience: "shop,"}: "empty entry", {Issuer: issuer, Audience: audience, AuthParams: "consent"}: "query string",
			{Issuer: issuer, Audience: audience, AuthParams: "client_secret=s"}: "must not set client_secret",
		} {
			_, err := New(s.Silo(0), c)
			require.ErrorContains(s, err, advice)
		}

		_, err := New(graintest.Start(s.T, 1, desks.Grains()).Silo(0), Config{Issuer: issuer, Audience: audience})
		require.ErrorContains(s, err, "Add login.Grains()")

		token := s.token(bob)
		for prefix, want := range map[string]string{"": s.principal(0, token), "user:": s.principal(0, token), "member:": "Set Prefix"} {
			api := s.Silo(0).API(s.logins[0].Who, silo.APIConfig{Serve: []string{"*"}, Prefix: prefix})
			_, body := s.ask(api, token, "POST", "/grains/desks.Desk/front/Caller", "{}")
			require.Regexp(s, `[" ]`+want, body)
		}
	})
}

func TestKeysAreFetchedOnlyByHTTPS(t *testing.T) {
	t.Parallel()
	_, err := fetchKeys(t.Context(), Config{Issuer: issuer, Client: serving(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":"http://login.example/keys"}`, issuer)
	})})
	require.ErrorContains(t, err, "not an https address")
}
