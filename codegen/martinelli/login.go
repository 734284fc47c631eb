package main

import (
	"fmt"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/login/logintest"
)

const audience = "dev"

// mountLogin adds the login of dev to the proxy's mux: an OpenID Connect provider that accepts any name, and a path that
// returns a token, for curl. url is the public address of dev.
func mountLogin(mux *http.ServeMux, url string, p project) error {
	provider, err := logintest.New(logintest.Config{Issuer: url + issuerPath, KeyFile: p.path(devDir, "login-key.json")})
	if err != nil {
		return err
	}

	mux.Handle(issuerPath+"/", provider)
	mux.HandleFunc("GET "+tokenPath, func(w http.ResponseWriter, r *http.Request) {
		user := logintest.User{Name: r.FormValue("name"), Email: r.FormValue("email"), Roles: r.Form["role"]}
		if user.Name == "" {
			http.Error(w, "add a name, and perhaps an address and roles: ?name=ada&email=ada@example.com&role=admin", http.StatusBadRequest)
			return
		}

		fmt.Fprint(w, provider.Token(audience, user))
	})

	return nil
}
