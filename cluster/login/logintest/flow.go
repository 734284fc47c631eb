package logintest

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"

	"github.com/go-jose/go-jose/v4"
)

// This file is the authorization code flow with PKCE. authorize shows a form and redirects with a code, and exchange gives
// tokens for it. The provider stores nothing: a code or a refresh token is a signed grant.

// form has nothing of the request. It posts to its own address, whose query is that of the client.
const form = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Sign in</title>
<style>
  form { font: 1rem system-ui; max-width: 20rem; margin: 4rem auto; display: grid; gap: 1rem }
  label { display: grid }
  input, button { font: inherit; padding: .4rem }
</style>
<form method="post">
  <h1>Sign in</h1>
  <p>This login is for development. The same name is the same user.</p>
  <label>Name <input name="name" required autofocus></label>
  <label>E-mail address (optional) <input name="email" type="email"></label>
  <label>Roles (optional) <input name="roles" placeholder="admin, editor"></label>
  <button type="submit">Sign in</button>
</form>
`

// codeTime is for how long a code is valid.
const codeTime = time.Minute

// grant is what a code or a refresh token stands for.
type grant struct {
	Type, Client string // Type is the grant_type that takes it
	User         User
	// Only a code has these.
	Challenge, Nonce string
	Until            time.Time
}

func (p *Provider) seal(g grant) string {
	return sign(jose.SigningKey{Algorithm: jose.HS256, Key: p.secret}, g)
}

// unseal returns the zero grant for a text that seal has not made.
func (p *Provider) unseal(text string) (g grant) {
	if signed, err := jose.ParseSignedCompact(text, []jose.SignatureAlgorithm{jose.HS256}); err == nil {
		if payload, err := signed.Verify(p.secret); err == nil {
			_ = json.Unmarshal(payload, &g) // seal has encoded it
		}
	}
	return g
}

// authorize shows the form, and then sends the browser back with a code.
func (p *Provider) authorize(w http.ResponseWriter, r *http.Request) {
	query, name := r.URL.Query(), strings.TrimSpace(r.PostFormValue("name"))
	back, err := url.Parse(query.Get("redirect_uri"))
	switch {
	case err != nil || !isLocal(back):
		http.Error(w, "This login is only for pages on this machine. Open yours at localhost.", http.StatusBadRequest)
		return
	case query.Get("response_type") != "code" || query.Get("code_challenge_method") != "S256":
		http.Error(w, "Use response_type=code, with code_challenge_method=S256.", http.StatusBadRequest)
		return
	case name == "":
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = io.WriteString(w, form) // Nobody is left to tell.
		return
	}
	roles := strings.FieldsFunc(r.PostFormValue("roles"), func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
	result := back.Query()
	result.Set("state", query.Get("state"))
	result.Set("code", p.seal(grant{
		Type: "authorization_code", Client: query.Get("client_id"),
		User:      User{Name: name, Email: r.PostFormValue("email"), Roles: roles, SignedIn: time.Now()},
		Challenge: query.Get("code_challenge"), Nonce: query.Get("nonce"), Until: time.Now().Add(codeTime),
	}))
	back.RawQuery = result.Encode()
	http.Redirect(w, r, back.String(), http.StatusSeeOther)
}

func isLocal(u *url.URL) bool {
	host := u.Hostname()
	return (u.Scheme == "http" || u.Scheme == "https") && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// exchange gives tokens for a code or a refresh token.
func (p *Provider) exchange(w http.ResponseWriter, r *http.Request) {
	g := p.unseal(r.PostFormValue("refresh_token"))
	valid := g.Type == "refresh_token"
	if r.PostFormValue("grant_type") == "authorization_code" {
		g = p.unseal(r.PostFormValue("code"))
		proof := sha256.Sum256([]byte(r.PostFormValue("code_verifier")))
		valid = g.Type == "authorization_code" && time.Now().Before(g.Until) && g.Challenge == base64.RawURLEncoding.EncodeToString(proof[:])
	}
	if !valid || g.Client != r.PostFormValue("client_id") {
		answer(w, http.StatusBadRequest, map[string]string{"error": "invalid_grant"})
		return
	}
	answer(w, http.StatusOK, map[string]any{
		"token_type": "Bearer", "access_token": rand.Text(), "expires_in": int(p.config.TokenTime.Seconds()),
		"id_token": p.token(g.Client, g.User, g.Nonce), "refresh_token": p.seal(grant{Type: "refresh_token", Client: g.Client, User: g.User}),
	})
}
