package web

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
	"github.com/martinelli-go/martinelli/integration/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/web/site"
)

// This file has the silo process of the parts calls and purchases, and the HTTP client that calls it. The silo serves two
// methods twice, by Silo.API and by handwritten handlers, so that calls can compare the two.

const siloRole = "web-silo"

// serve runs a silo with rules, and tells its URL.
func serve(ctx context.Context, p *child.Parent) error {
	c := silo.Config{Grains: web.Grains(), Rules: web.Rules(), Streams: stream.NewMemory(), Secret: "known to all who run this benchmark"}
	return rig.Serve(ctx, p, c, func(_ context.Context, s *silo.Silo) error { return rig.ServeHTTP(p, "http", routes(s)) })
}

// routes has Silo.API below /api, and handwritten handlers below /own.
func routes(s *silo.Silo) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/api/", http.StripPrefix("/api", s.API(site.Who, silo.APIConfig{Serve: []string{"web.*"}})))
	mux.Handle("POST /own/grains/web.Room/{key}/Knock", handwritten(func(r *http.Request, args struct{ Millis int32 }) (int32, error) {
		return web.GetRoom(s, r.PathValue("key")).Knock(r.Context(), args.Millis)
	}))
	mux.Handle("POST /own/grains/web.Room/{key}/Echo", handwritten(func(r *http.Request, args struct{ Parcel web.Parcel }) (web.Parcel, error) {
		return web.GetRoom(s, r.PathValue("key")).Echo(r.Context(), args.Parcel)
	}))

	return mux
}

// handwritten checks the login, and calls as the silo: without rules and quotas.
func handwritten[A, R any](call func(*http.Request, A) (R, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, err := site.Who(r); err != nil {
			http.Error(w, err.Error(), http.StatusUnauthorized)
			return
		}

		var args A
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&args); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		result, err := call(r, args)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}

		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(result) // Nobody is left to tell.
	}
}

// callers is how many requests are on their way at a time.
const callers = 20

var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callers}, Timeout: time.Minute}

// answer is a response. Its status is 0 if none came.
type answer struct {
	status int
	body   string
}

// post sends JSON, with an idempotency key unless that is "". Any status but 200 is an error.
func post(ctx context.Context, url, key, body string) (answer, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}

	request.Header.Set("Authorization", "Bearer alice")
	request.Header.Set("Content-Type", "application/json")
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}

	response, err := client.Do(request)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		return answer{}, err
	}

	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, text)
	}

	return answer{response.StatusCode, strings.TrimSpace(string(text))}, err
}
