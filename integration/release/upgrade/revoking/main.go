// Command revoking is the silo of samples/comments with the grains of logins, and with a route that revokes a principal.
package main

import (
	"net/http"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/samples/comments"
)

func main() {
	app.Main(app.Config{
		Silo: silo.Config{
			Grains: slices.Concat(comments.Grains(), login.Grains()),
			Rules:  []rules.Rule{rules.CallAll(comments.GetWine, rules.SignedIn)},
		},
		Serve: []string{"comments.Wine"},
		Routes: func(s *silo.Silo, mux *http.ServeMux, _ func(*http.Request) (string, error)) {
			mux.HandleFunc("POST /revoke", func(w http.ResponseWriter, r *http.Request) {
				if err := s.Revoke(r.Context(), "bob"); err != nil {
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
				}
			})
		},
	})
}
