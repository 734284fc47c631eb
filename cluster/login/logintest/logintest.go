package logintest

import (
	"cmp"
	"crypto/ecdsa"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Config describes a provider. Only Issuer is required.
type Config struct {
	// Issuer is the address at which the provider is served, such as "http://127.0.0.1:7100". It may have a path. Keep it the
	// same, or all users get new principals.
	Issuer string
	// KeyFile keeps the key, so that logins outlast a restart. New makes the file if there is none. Default: a new key.
	KeyFile string
	// TokenTime is for how long a token is valid. Default one hour.
	TokenTime time.Duration
}

// Provider signs tokens, and serves the code flow with PKCE for any client id. Its methods may be called from any goroutine.
type Provider struct {
	config Config
	key    atomic.Pointer[jose.JSONWebKey] // private
	secret []byte                          // seals codes and refresh tokens, so that the provider stores nothing
}

// New returns a provider. It does not listen: serve it at Config.Issuer.
func New(c Config) (*Provider, error) {
	if c.Issuer == "" {
		return nil, errors.New("logintest: Config.Issuer is empty. Set it to the address at which you serve the provider")
	}
	key, err := loadKey(c.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("logintest: %w", err)
	}
	c.TokenTime = cmp.Or(c.TokenTime, time.Hour)
	p := &Provider{config: c, secret: must(key.Bytes())}
	p.use(key)
	return p, nil
}

// User is whom a token is for. Only Name is required.
type User struct {
	Name string
	// Subject tells users apart. Default: Name.
	Subject string
	// Email counts as verified, unless Unverified is set.
	Email      string
	Unverified bool
	// Roles are in the claim "roles".
	Roles []string
	// Expires is when the token does. Default: after Config.TokenTime.
	Expires time.Time
	// SignedIn is the claim auth_time, which a renewal keeps. Default: the token has none.
	SignedIn time.Time
}

// Token returns an ID token for the client whose id is audience.
func (p *Provider) Token(audience string, u User) string { return p.token(audience, u, "") }

func (p *Provider) token(audience string, u User, nonce string) string {
	now := time.Now()
	claims := map[string]any{
		"iss": p.config.Issuer, "aud": audience, "sub": cmp.Or(u.Subject, u.Name), "name": u.Name, "roles": u.Roles,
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
	return sign(jose.SigningKey{Algorithm: jose.ES256, Key: p.key.Load()}, claims)
}

// Rotate withdraws the key, and signs with a new one from now on. Config.KeyFile keeps the first.
func (p *Provider) Rotate() { p.use(newKey()) }

func (p *Provider) use(key *ecdsa.PrivateKey) {
	p.key.Store(&jose.JSONWebKey{Key: key, KeyID: idOf(key), Algorithm: string(jose.ES256), Use: "sig"})
}

// Client returns a client for login.Config. The provider answers all its requests in memory.
func (p *Provider) Client() *http.Client { return &http.Client{Transport: inMemory{p}} }

type inMemory struct{ http.Handler }

func (m inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	answer := httptest.NewRecorder()
	m.ServeHTTP(answer, r.Clone(r.Context()))
	return answer.Result(), nil
}

// ServeHTTP serves the provider, with or without http.StripPrefix.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Access-Control-Allow-Origin", "*")
	switch base := strings.TrimSuffix(p.config.Issuer, "/"); path.Base(r.URL.Path) {
	case "openid-configuration":
		answer(w, http.StatusOK, map[string]any{
			"issuer": p.config.Issuer, "authorization_endpoint": base + "/authorize", "token_endpoint": base + "/token", "jwks_uri": base + "/keys",
			"response_types_supported": []string{"code"}, "subject_types_supported": []string{"public"},
			"id_token_signing_alg_values_supported": []string{string(jose.ES256)}, "code_challenge_methods_supported": []string{"S256"},
		})
	case "keys":
		answer(w, http.StatusOK, jose.JSONWebKeySet{Keys: []jose.JSONWebKey{p.key.Load().Public()}})
	case "authorize":
		p.authorize(w, r)
	case "token":
		p.exchange(w, r)
	default:
		http.NotFound(w, r)
	}
}

func answer(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // Nobody is left to tell.
}
