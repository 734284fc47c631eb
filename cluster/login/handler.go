package login

import (
	"encoding/json"
	"errors"
	"net/http"
	"path"

	"github.com/martinelli-go/martinelli/cluster/login/internal/accounts"
	"github.com/martinelli-go/martinelli/grains"
)

// ServeHTTP answers pages, with or without http.StripPrefix:
//
//	GET /login/config  {"issuer", "client", "scope"}
//	GET /login/user    {"principal", "name", "email", "roles"} of the bearer token
//
// The status of the second is 401 for a bad token, and 503 if the silo cannot tell. After an erasure a renewed token would not
// help, so WWW-Authenticate then has the error insufficient_user_authentication of RFC 9470. Pages of any origin may ask, because
// no cookie counts here.
func (l *Login) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Access-Control-Allow-Origin", "*")
	switch name := path.Base(r.URL.Path); {
	case name != "config" && name != "user":
		http.NotFound(w, r)
	case r.Method == http.MethodOptions:
		header.Set("Access-Control-Allow-Headers", "Authorization")
		w.WriteHeader(http.StatusNoContent)
	case r.Method != http.MethodGet:
		header.Set("Allow", http.MethodGet)
		http.Error(w, "use GET", http.StatusMethodNotAllowed)
	case name == "config":
		answer(w, map[string]string{"issuer": l.config.Issuer, "client": l.config.Audience, "scope": l.config.Scope})
	default:
		l.serveUser(w, r)
	}
}

func (l *Login) serveUser(w http.ResponseWriter, r *http.Request) {
	switch principal, claims, err := l.identify(r); {
	case errors.Is(err, grains.ErrNotExecuted):
		w.Header().Set("Retry-After", "1")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case errors.Is(err, accounts.ErrErased):
		w.Header().Set("WWW-Authenticate", `Bearer error="insufficient_user_authentication"`)
		w.Header().Set("Access-Control-Expose-Headers", "WWW-Authenticate")
		http.Error(w, err.Error(), http.StatusUnauthorized)
	case err != nil:
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, err.Error(), http.StatusUnauthorized)
	default:
		answer(w, map[string]any{"principal": principal, "name": claims.Name, "email": claims.Email, "roles": append([]string{}, claims.Roles...)})
	}
}

func answer(w http.ResponseWriter, value any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // Nobody is left to tell.
}
