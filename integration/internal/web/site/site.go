// Package site serves the application of package web by HTTP.
package site

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// addressTime is so short that a test can play a video for longer.
const addressTime = 8 * time.Second

// Who believes the bearer token, or else the cookie "user". It refuses "bad".
func Who(r *http.Request) (string, error) {
	user := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	if cookie, err := r.Cookie("user"); user == "" && err == nil {
		user = cookie.Value
	}

	if user == "bad" {
		return "", errors.New("sign in first")
	}

	return user, nil
}

// Handler serves /api/ and /edge to pages of this machine, and the files of a directory unless that is "".
func Handler(s *silo.Silo, static string) http.Handler {
	origins := []string{"http://127.0.0.1:*", "http://localhost:*"}
	config := silo.APIConfig{Serve: []string{"*"}, Origins: origins, AddressTime: addressTime}
	mux := http.NewServeMux()
	mux.Handle("/api/", http.StripPrefix("/api", s.API(Who, config)))
	mux.Handle("/edge", s.Edges(Who, silo.EdgeConfig{Origins: origins}))

	if static != "" {
		mux.Handle("/", http.FileServer(http.Dir(static)))
	}

	return mux
}
