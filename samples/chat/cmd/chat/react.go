package main

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// who takes the token for the user's name. A real server checks a login here.
func who(r *http.Request) (string, error) {
	return url.PathUnescape(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
}

// newReactSite serves the page that is built in dir, and all that it calls.
func newReactSite(s *silo.Silo, dir string) http.Handler {
	api := s.API(who, silo.APIConfig{Serve: []string{"chat.Room", "chat", "rooms", "likes"}})
	mux := http.NewServeMux()
	mux.Handle("/api/", http.StripPrefix("/api", api))
	mux.Handle("/", http.FileServer(http.Dir(dir)))
	return mux
}
