package main

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// authenticate treats the bearer token as the user's name. A real server would verify a login here.
func authenticate(r *http.Request) (string, error) {
	return url.PathUnescape(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
}

// newReactSite serves the built page from dir, and the endpoints that the page calls.
func newReactSite(s *silo.Silo, dir string) http.Handler {
	api := s.API(authenticate, silo.APIConfig{Serve: []string{"chat.Room", "chat", "rooms", "likes"}})
	mux := http.NewServeMux()
	mux.Handle("/api/", http.StripPrefix("/api", api))
	mux.Handle("/", http.FileServer(http.Dir(dir)))
	return mux
}
