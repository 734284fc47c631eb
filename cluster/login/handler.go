package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"time"

	"github.com/martinelli-go/martinelli/cluster/login/internal/accounts"
	"github.com/martinelli-go/martinelli/grains"
)

// ServeHTTP answers the requests of pages (the application in a browser), with or without http.StripPrefix:
//
//	GET  /login/config   {"issuer", "client", "scope", "isDefaultScope", "authParams", "hasSecret", "revokesAll", "now"}
//	GET  /login/user     {"principal", "name", "email", "roles"} of the bearer token
//	GET  /login/erasure  {"at"}: when the token's user was last erased, in seconds since 1970, or 0 if no erasure is remembered
//	POST /login/token    with a ClientSecret: the provider's token endpoint, for codes with PKCE and for refresh tokens
//	POST /login/revoke   with a ClientSecret: the provider's revocation endpoint
//
// The status of /login/user is 401 for a bad token, and 503 if the silo cannot tell. After an erasure a renewed token would not
// help, so WWW-Authenticate then has the error insufficient_user_authentication of RFC 9470. Pages of any origin may ask, because
// cookies are ignored here.
func (l *Login) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Access-Control-Allow-Origin", "*")
	var serve http.HandlerFunc
	method := http.MethodGet
	switch name, hasSecret := path.Base(r.URL.Path), l.config.ClientSecret != ""; {
	case name == "config":
		serve = l.serveConfig
	case name == "user":
		serve = l.serveUser
	case name == "erasure":
		serve = l.serveErasure
	case name == "token" && hasSecret:
		method = http.MethodPost
		serve = l.relay.serveToken
	case name == "revoke" && hasSecret:
		method = http.MethodPost
		serve = l.relay.serveRevoke
	default:
		http.NotFound(w, r)
		return
	}

	switch r.Method {
	case method:
		serve(w, r)
	case http.MethodOptions:
		header.Set("Access-Control-Allow-Headers", "Authorization")
		w.WriteHeader(http.StatusNoContent)
	default:
		header.Set("Allow", method)
		http.Error(w, "use "+method, http.StatusMethodNotAllowed)
	}
}

func (l *Login) serveConfig(w http.ResponseWriter, _ *http.Request) {
	c := l.config
	writeJSON(w, http.StatusOK, map[string]any{
		"issuer": c.Issuer, "client": l.provider.clients[0], "scope": cmp.Or(c.Scope, defaultScope), "isDefaultScope": c.Scope == "",
		"authParams": c.AuthParams, "hasSecret": c.ClientSecret != "", "revokesAll": l.revokesAll, "now": time.Now().UnixMilli(),
	})
}

func (l *Login) serveUser(w http.ResponseWriter, r *http.Request) {
	identity, err := l.Identify(r)
	if err != nil {
		writeError(w, err)
		return
	}

	claims := identity.Claims
	writeJSON(w, http.StatusOK, map[string]any{
		"principal": identity.Principal,
		"name":      claims.Name,
		"email":     claims.Email,
		"roles":     append([]string{}, claims.Roles...),
	})
}

// serveErasure lets a page find out why its user has a new principal. After an erasure the page deletes its copies of the old
// principal's data. After a restore, or in another region, the page must keep them.
func (l *Login) serveErasure(w http.ResponseWriter, r *http.Request) {
	key, _, err := l.verify(r)
	if err != nil {
		writeError(w, err)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), lookupTimeout)
	defer cancel()
	at, err := accounts.LastErasure(ctx, l.principals.silo, l.principals.directory(), key)
	if err != nil {
		writeError(w, errNoPrincipal)
		return
	}

	writeJSON(w, http.StatusOK, map[string]int64{"at": at})
}

func writeError(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, grains.ErrNotExecuted):
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case errors.Is(err, accounts.ErrErased):
		w.Header().Set("WWW-Authenticate", `Bearer error="insufficient_user_authentication"`)
		w.Header().Set("Access-Control-Expose-Headers", "WWW-Authenticate")
		http.Error(w, err.Error(), http.StatusUnauthorized)
	default:
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, err.Error(), http.StatusUnauthorized)
	}
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // An error means that the client has disconnected.
}
