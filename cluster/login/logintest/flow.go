package logintest

import (
	"cmp"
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

// This file is the authorization code flow with PKCE. authorize shows a form and redirects with a code, and exchange issues
// tokens for it. A code or a refresh token is a signed grant, so the provider stores only those that are revoked.

// form contains no data from the request. It posts to its own address, whose query is the client's authorization request.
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

// codeLifetime is how long a code is valid.
const codeLifetime = time.Minute

// grant is what a code or a refresh token stands for.
type grant struct {
	Type, Client string // Type is the grant_type that accepts it
	User         User
	Generation   int64 // Provider.generation at the login
	Offline      bool  // the scope had offline_access
	// Only a code has these.
	Challenge, Nonce string
	Until            time.Time
	Renewable        bool
}

// consent is a user's permission for a client, which all of the user's devices share.
type consent struct{ client, subject string }

func (g grant) consent() consent { return consent{g.Client, cmp.Or(g.User.Subject, g.User.Name)} }

// hasEnded reports whether the user must sign in again.
func (p *Provider) hasEnded(g grant) bool {
	if withdrawn, ok := p.withdrawn.Load(g.consent()); ok && g.Generation < withdrawn.(int64) {
		return true
	}

	outlastsSession := g.Offline && p.config.Imitate == Keycloak
	return g.Generation < p.signInRequiredAt.Load() || !outlastsSession && g.Generation < p.sessionsEndedAt.Load()
}

func (p *Provider) seal(g grant) string {
	return sign(jose.SigningKey{Algorithm: jose.HS256, Key: p.secret}, g)
}

// unseal returns the zero grant for a text that seal has not produced.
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
	query := r.URL.Query()
	name := strings.TrimSpace(r.PostFormValue("name"))
	redirectURL, err := url.Parse(query.Get("redirect_uri"))
	switch refusal := p.config.Imitate.authorizationError(query); {
	case err != nil || !isLocal(redirectURL):
		http.Error(w, "This login is only for pages on this machine. Open yours at localhost.", http.StatusBadRequest)
		return
	case query.Get("response_type") != "code" || query.Get("code_challenge_method") != "S256":
		http.Error(w, "Use response_type=code, with code_challenge_method=S256.", http.StatusBadRequest)
		return
	case refusal != "":
		redirect(w, r, redirectURL, "error", refusal)
		return
	case name == "":
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = io.WriteString(w, form) // An error means that the client has disconnected.
		return
	}

	roles := strings.FieldsFunc(r.PostFormValue("roles"), func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
	redirect(w, r, redirectURL, "code", p.seal(grant{
		Type: "authorization_code", Client: query.Get("client_id"), Generation: p.generation.Load(),
		User:      User{Name: name, Email: r.PostFormValue("email"), Roles: roles, SignedIn: time.Now()},
		Challenge: query.Get("code_challenge"), Nonce: query.Get("nonce"), Until: time.Now().Add(codeLifetime),
		Renewable: p.config.Imitate.issuesRefreshToken(query), Offline: hasWord(query, "scope", "offline_access"),
	}))
}

// redirect sends the browser back with the result of an authorization request.
func redirect(w http.ResponseWriter, r *http.Request, redirectURL *url.URL, name, value string) {
	result := redirectURL.Query()
	result.Set("state", r.URL.Query().Get("state"))
	result.Set(name, value)
	redirectURL.RawQuery = result.Encode()
	http.Redirect(w, r, redirectURL.String(), http.StatusSeeOther)
}

// isLocal reports whether a page is on this machine. RFC 6761 reserves the subdomains of localhost for that too.
func isLocal(u *url.URL) bool {
	host := u.Hostname()
	isLoopback := host == "localhost" || strings.HasSuffix(host, ".localhost") || net.ParseIP(host).IsLoopback()
	return (u.Scheme == "http" || u.Scheme == "https") && isLoopback
}

// logout sends the browser back. The provider keeps no session that it could end.
func (p *Provider) logout(w http.ResponseWriter, r *http.Request) {
	param := p.config.Imitate.logoutParam()
	switch redirectURL, err := url.Parse(r.FormValue(param)); {
	case param == "":
		http.NotFound(w, r)
	case err != nil || !isLocal(redirectURL):
		http.Error(w, "Set "+param+" to a page on this machine.", http.StatusBadRequest)
	default:
		http.Redirect(w, r, redirectURL.String(), http.StatusSeeOther)
	}
}

// authenticate returns the client id of a request. If the client's secret is wrong, it answers and returns false.
func (p *Provider) authenticate(w http.ResponseWriter, r *http.Request) (client string, ok bool) {
	client = r.PostFormValue("client_id")
	secret := r.PostFormValue("client_secret")
	if user, password, isBasic := r.BasicAuth(); isBasic {
		client, _ = url.QueryUnescape(user) // An error leaves them empty.
		secret, _ = url.QueryUnescape(password)
	}

	switch isPublic := p.config.ClientSecret == ""; {
	case !isPublic && secret != p.config.ClientSecret:
		refuse(w, http.StatusUnauthorized, "invalid_client")
	case p.config.Imitate == Entra && isPublic != (r.Header.Get("Origin") != ""):
		refuse(w, http.StatusBadRequest, "invalid_request")
	default:
		return client, true
	}

	return "", false
}

func refuse(w http.ResponseWriter, status int, code string) {
	writeJSON(w, status, map[string]string{"error": code})
}

// revoke ends a refresh token. As RFC 7009 requires, an unknown token is not an error.
func (p *Provider) revoke(w http.ResponseWriter, r *http.Request) {
	client, ok := p.authenticate(w, r)
	token := r.PostFormValue("token")
	g := p.unseal(token)
	if !ok || client == "" || g.Client != client {
		return
	}

	p.revoked.Store(token, true)
	if p.config.Imitate == Google && !p.hasEnded(g) {
		p.withdrawn.Store(g.consent(), p.generation.Add(1))
	}
}

// exchange issues tokens for a code or a refresh token.
func (p *Provider) exchange(w http.ResponseWriter, r *http.Request) {
	client, ok := p.authenticate(w, r)
	if !ok {
		return
	}

	g := p.unseal(r.PostFormValue("refresh_token"))
	_, revoked := p.revoked.Load(r.PostFormValue("refresh_token"))
	valid := g.Type == "refresh_token" && !revoked
	if r.PostFormValue("grant_type") == "authorization_code" {
		g = p.unseal(r.PostFormValue("code"))
		proof := sha256.Sum256([]byte(r.PostFormValue("code_verifier")))
		valid = g.Type == "authorization_code" && time.Now().Before(g.Until) && g.Challenge == base64.RawURLEncoding.EncodeToString(proof[:])
	}

	if !valid || g.Client != client {
		refuse(w, http.StatusBadRequest, "invalid_grant")
		return
	}

	if p.hasEnded(g) {
		status, code := p.config.Imitate.signInError()
		refuse(w, status, code)
		return
	}

	claims := p.claims(g.Client, g.User, g.Nonce)
	p.config.Imitate.adjustIssued(claims, g.Type == "refresh_token")
	tokens := map[string]any{
		"token_type": "Bearer", "access_token": rand.Text(), "expires_in": int(p.config.Imitate.accessTokenTime(p.config.TokenTime).Seconds()),
		"id_token": p.token(claims),
	}

	// Google and Cognito do not repeat the refresh token at a renewal.
	if v := p.config.Imitate; g.Renewable || g.Type == "refresh_token" && v != Google && v != Cognito {
		tokens["refresh_token"] = p.seal(grant{Type: "refresh_token", Client: g.Client, User: g.User, Generation: g.Generation, Offline: g.Offline})
	}

	writeJSON(w, http.StatusOK, tokens)
}
