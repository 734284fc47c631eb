package main

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// partner is the principal of requests by HTTP.
const partner = "partner"

// api returns a silo's handler. Its keys outlast all days that a test lets pass.
func api(s *silo.Silo) http.Handler {
	who := func(*http.Request) (string, error) { return partner, nil }
	return s.API(who, silo.APIConfig{Serve: []string{"shop.Account", "steps", "secrets", "tickets"}, KeepKeys: 10 * 365 * 24 * time.Hour})
}

func (p *processes) Post(ctx context.Context, path, key, body string) (int, string, error) {
	address, _, _ := strings.Cut(p.about("/api"+path, partner), "?") // the API refuses parameters that it does not know
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+address, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}

	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	return response.StatusCode, string(answer), err
}
