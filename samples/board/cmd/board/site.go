package main

import (
	"context"
	"net/http"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/board"
)

// authenticate treats the bearer token as the user's name. A real server would verify a login here.
func authenticate(r *http.Request) (string, error) {
	name := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	return name, board.CheckName(name)
}

// newSite serves the built page from dir, and the endpoints that the page calls. NoBlocks keeps devices from starting
// transactions of their own.
func newSite(s *silo.Silo, dir string) http.Handler {
	api := s.API(authenticate, silo.APIConfig{Serve: []string{
		"board.Account", "board.Board", "saga:purchase", "boards", "roles", "offers", "candidates", "plans", "inbox", "open-cards",
		"layout", "columns", "titles", "assignees", "due", "done", "comments", "descriptions", "visits", "carets", "attachments", "uploads",
	}})

	files := http.FileServer(http.Dir(dir))
	mux := http.NewServeMux()
	mux.Handle("/api/", http.StripPrefix("/api", api))
	mux.Handle("/edge", s.Edges(authenticate, silo.EdgeConfig{NoBlocks: true}))

	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".wasm") && strings.Contains(r.Header.Get("Accept-Encoding"), "br") {
			w.Header().Set("Content-Type", "application/wasm")
			w.Header().Set("Content-Encoding", "br")
			w.Header().Set("Vary", "Accept-Encoding")
			r = r.Clone(r.Context())
			r.URL.Path += ".br"
		}

		files.ServeHTTP(w, r)
	})

	return mux
}

// grant decides which variables the devices of two users may exchange without the silo.
func grant(ctx context.Context, s silo.Sharing) (write bool, err error) {
	return board.MayEdit(ctx, s.Principal, s.Variable.Key())
}

// fakePayments is a fake payment service that charges nothing. It declines all cards except 4242.
type fakePayments struct{}

// Charge implements board.Payments.
func (fakePayments) Charge(_ context.Context, _, token string, _ int64) error {
	if token != "4242" {
		return board.ErrDeclined
	}
	return nil
}

// Refund implements board.Payments.
func (fakePayments) Refund(context.Context, string) error { return nil }
