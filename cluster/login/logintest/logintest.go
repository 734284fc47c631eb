package logintest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Config describes a provider. Only Issuer is required.
type Config struct {
	// Issuer is the address at which the provider is served, such as "http://127.0.0.1:7100". It may have a path. Keep it the
	// same, or all users get new principals.
	Issuer string
	// KeyFile keeps the key, so that logins outlast a restart. New creates the file if there is none. Default: a new key.
	KeyFile string
	// TokenTime is how long a token is valid. Default one hour.
	TokenTime time.Duration
	// Imitate selects a vendor's claims, scopes, errors and logout. Default: none.
	Imitate Vendor
	// ClientSecret is what all clients must send with their token requests. [Google] requires one. Default: clients are public.
	ClientSecret string
}

// Provider signs tokens, and serves the code flow with PKCE for any client id. Its methods may be called from any goroutine.
type Provider struct {
	config Config
	key    atomic.Pointer[jose.JSONWebKey] // private
	secret []byte                          // seals codes and refresh tokens, so that the provider need not store them

	generation       atomic.Int64 // counts the events that end earlier logins
	signInRequiredAt atomic.Int64 // the generation that the last RequireSignIn has begun
	sessionsEndedAt  atomic.Int64 // the same for EndSessions
	revoked          sync.Map     // has the revoked refresh tokens as keys
	withdrawn        sync.Map     // maps a consent to the generation that its last revocation has begun
}

// New returns a provider. It does not listen: serve it at Config.Issuer.
func New(c Config) (*Provider, error) {
	if c.Issuer == "" {
		return nil, errors.New("logintest: Config.Issuer is empty. Set it to the address at which you serve the provider")
	}
	if !slices.Contains(vendors, c.Imitate) {
		return nil, fmt.Errorf("logintest: Config.Imitate is %q. Set it to one of %q", c.Imitate, vendors[1:])
	}
	if c.Imitate == Google && c.ClientSecret == "" {
		return nil, errors.New("logintest: Google requires a client secret. Set Config.ClientSecret")
	}

	key, err := loadKey(c.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("logintest: %w", err)
	}

	c.TokenTime = cmp.Or(c.TokenTime, time.Hour)
	p := &Provider{config: c, secret: must(key.Bytes())}
	p.useKey(key)

	return p, nil
}

// User is the user for whom a token is issued. Only Name is required.
type User struct {
	Name string
	// Subject tells users apart. Default: Name.
	Subject string
	// Email counts as verified, unless Unverified is set.
	Email      string
	Unverified bool
	// Roles were assigned for the client. They are in the claim "roles", or where the imitated [Vendor] has them.
	Roles []string
	// Groups belong to no particular client. They are in the claim "groups", or where the imitated [Vendor] has them.
	Groups []string
	// Expires is when the token expires. Default: after Config.TokenTime.
	Expires time.Time
	// SignedIn is the claim auth_time, which a renewal keeps. Default: the token has none.
	SignedIn time.Time
}

// Token returns an ID token for the client whose id is audience.
func (p *Provider) Token(audience string, u User) string { return p.token(p.claims(audience, u, "")) }

func (p *Provider) token(claims map[string]any) string {
	return sign(jose.SigningKey{Algorithm: jose.ES256, Key: p.key.Load()}, claims)
}

func (p *Provider) claims(audience string, u User, nonce string) map[string]any {
	now := time.Now()
	claims := map[string]any{
		"iss": p.config.Issuer, "aud": audience, "sub": p.config.Imitate.subject(audience, u), "name": u.Name,
		"iat": now.Unix(), "exp": cmp.Or(u.Expires, now.Add(p.config.TokenTime)).Unix(),
	}

	if u.Email != "" {
		claims["email"], claims["email_verified"] = u.Email, !u.Unverified
	}
	if !u.SignedIn.IsZero() {
		claims["auth_time"] = u.SignedIn.Unix()
	}
	if nonce != "" {
		claims["nonce"] = nonce
	}

	p.config.Imitate.addClaims(claims, audience, u)
	return claims
}

// LogoutToken returns a token of OpenID Connect Back-Channel Logout. It resembles an ID token, but must not pass as a login.
func (p *Provider) LogoutToken(audience string, u User) string {
	now := time.Now()
	return p.token(map[string]any{
		"iss": p.config.Issuer, "aud": audience, "sub": p.config.Imitate.subject(audience, u), "jti": rand.Text(),
		"iat": now.Unix(), "exp": now.Add(p.config.TokenTime).Unix(),
		"events": map[string]any{"http://schemas.openid.net/event/backchannel-logout": struct{}{}},
	})
}

// RequireSignIn makes the provider refuse all refresh tokens that it has issued so far, with the error of the imitated [Vendor].
// ID tokens remain valid until they expire.
func (p *Provider) RequireSignIn() { p.signInRequiredAt.Store(p.generation.Add(1)) }

// EndSessions signs all users out, as an administrator does. It is like [Provider.RequireSignIn], except that the offline tokens of
// [Keycloak] keep working.
func (p *Provider) EndSessions() { p.sessionsEndedAt.Store(p.generation.Add(1)) }

// Rotate withdraws the key, and signs with a new one from now on. Config.KeyFile keeps the first key.
func (p *Provider) Rotate() { p.useKey(newKey()) }

func (p *Provider) useKey(key *ecdsa.PrivateKey) {
	p.key.Store(&jose.JSONWebKey{Key: key, KeyID: idOf(key), Algorithm: string(jose.ES256), Use: "sig"})
}

// Client returns a client for login.Config. The provider answers all its requests in memory.
func (p *Provider) Client() *http.Client { return &http.Client{Transport: inMemory{p}} }

type inMemory struct{ http.Handler }

func (m inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}

	recorder := httptest.NewRecorder()
	m.ServeHTTP(recorder, r.Clone(r.Context()))
	return recorder.Result(), nil
}

// ServeHTTP serves the provider, with or without http.StripPrefix.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Access-Control-Allow-Origin", "*")

	switch base := strings.TrimSuffix(p.config.Issuer, "/"); path.Base(r.URL.Path) {
	case "openid-configuration":
		metadata := map[string]any{
			"issuer": p.config.Issuer, "authorization_endpoint": base + "/authorize", "token_endpoint": base + "/token", "jwks_uri": base + "/keys",
			"response_types_supported": []string{"code"}, "subject_types_supported": []string{"public"},
			"id_token_signing_alg_values_supported": []string{string(jose.ES256)}, "code_challenge_methods_supported": []string{"S256"},
			"scopes_supported": p.config.Imitate.scopes(),
		}

		if p.config.Imitate.logoutParam() != "" {
			metadata["end_session_endpoint"] = base + "/logout"
		}
		if p.config.Imitate != "" && p.config.Imitate != Entra {
			metadata["revocation_endpoint"] = base + "/revoke"
		}

		writeJSON(w, http.StatusOK, metadata)
	case "keys":
		writeJSON(w, http.StatusOK, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.key.Load().Public()}})
	case "authorize":
		p.authorize(w, r)
	case "token":
		p.exchange(w, r)
	case "revoke":
		p.revoke(w, r)
	case "logout":
		p.logout(w, r)
	default:
		http.NotFound(w, r)
	}
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // An error means that the client has disconnected.
}
