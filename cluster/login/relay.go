package login

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file forwards the token requests of pages (the application in a browser) to the provider, and adds the client secret.
// Anybody can send such a request. So the relay forwards only listed grants and fields, to the provider's own endpoints. In
// particular, nobody gets a token for the client itself (client_credentials).

const (
	// relayTimeout bounds a forwarded request, including its wait while maxRelayed other requests are in flight. A page waits for
	// eight seconds.
	relayTimeout = 7 * time.Second
	// maxRelayed bounds the concurrent requests to the provider.
	maxRelayed = 64
	// maxRelayRequest and maxRelayResponse bound the bodies, in bytes.
	maxRelayRequest, maxRelayResponse = 64 << 10, 256 << 10
)

// grantFields has the fields of each permitted grant. All but scope are required, and no other is forwarded.
var grantFields = map[string][]string{
	"authorization_code": {"grant_type", "code", "code_verifier", "redirect_uri"},
	"refresh_token":      {"grant_type", "refresh_token", "scope"},
}

// tokenResponse is the part of the provider's response that a page gets. A page has no use for the access token.
type tokenResponse struct {
	ID          string `json:"id_token,omitempty"`
	Refresh     string `json:"refresh_token,omitempty"`
	Scope       string `json:"scope,omitempty"`
	Error       string `json:"error,omitempty"`
	Description string `json:"error_description,omitempty"`
}

type relay struct {
	provider  *provider
	semaphore chan struct{} // has an element for each request to the provider
	failing   wire.Failing
}

func newRelay(p *provider) *relay {
	return &relay{provider: p, semaphore: make(chan struct{}, maxRelayed)}
}

func (rl *relay) serveToken(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxRelayRequest)
	fields := grantFields[r.PostFormValue("grant_type")]
	if fields == nil {
		writeJSON(w, http.StatusBadRequest, tokenResponse{Error: "unsupported_grant_type", Description: "Send a form with a code or a refresh token"})
		return
	}

	rl.forward(w, r, fields, func(p *providerMetadata) string { return p.Token })
}

func (rl *relay) serveRevoke(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxRelayRequest)
	rl.forward(w, r, []string{"token", "token_type_hint"}, func(p *providerMetadata) string { return p.Revocation })
}

// forward sends some fields of a request to an endpoint. If the provider does not answer, the page is told to try again.
func (rl *relay) forward(w http.ResponseWriter, r *http.Request, fields []string, endpoint func(*providerMetadata) string) {
	form := url.Values{}
	for _, name := range fields {
		if value := r.PostFormValue(name); value != "" {
			form.Set(name, value)
		} else if name != "scope" {
			writeJSON(w, http.StatusBadRequest, tokenResponse{Error: "invalid_request", Description: "Add the field " + name})
			return
		}
	}

	ctx, cancel := context.WithTimeout(r.Context(), relayTimeout)
	defer cancel()

	if rl.provider.metadata.Load().Keys == "" {
		_, _ = rl.provider.fetchOnDemand(ctx) // If it fails, the endpoints remain unknown.
	}

	unavailable := tokenResponse{Error: "temporarily_unavailable", Description: "The server does not reach the identity provider. Try again"}
	metadata := rl.provider.metadata.Load()
	if metadata.Keys == "" {
		writeJSON(w, http.StatusServiceUnavailable, unavailable)
		return
	}

	if !isSecureURL(endpoint(metadata)) {
		writeJSON(w, http.StatusNotImplemented, tokenResponse{Error: "server_error", Description: "The identity provider has no such endpoint with https"})
		return
	}

	status, response, err := rl.postWithSecret(ctx, endpoint(metadata), form)
	switch {
	case r.Context().Err() != nil: // The page has disconnected, which says nothing about the provider.
	case err != nil:
		rl.failing.NoteFor(err, refreshInterval)
	case refusesClient(status, response) || status >= http.StatusInternalServerError:
		rl.failing.NoteFor(fmt.Errorf("status %d, %.100q", status, response.Error), refreshInterval)
	case response.ID != "":
		rl.failing.Note(nil)
	}

	if err != nil {
		status = http.StatusServiceUnavailable
		response = unavailable
	}

	writeJSON(w, status, response)
}

func refusesClient(status int, response tokenResponse) bool {
	return status == http.StatusUnauthorized || response.Error == "invalid_client"
}

// postWithSecret posts a form with the client secret. It tries HTTP Basic first, as RFC 6749, section 2.3.1 recommends, and then
// fields of the form. Providers register one method per client, and their metadata does not say which.
func (rl *relay) postWithSecret(ctx context.Context, address string, form url.Values) (int, tokenResponse, error) {
	select {
	case rl.semaphore <- struct{}{}:
		defer func() { <-rl.semaphore }()
	case <-ctx.Done():
		return 0, tokenResponse{}, fmt.Errorf("%d requests to the provider are under way", maxRelayed)
	}

	status, response, err := rl.post(ctx, address, form)
	if err != nil || !refusesClient(status, response) {
		return status, response, err
	}

	form.Set("client_id", rl.provider.clients[0])
	form.Set("client_secret", rl.provider.config.ClientSecret)
	return rl.post(ctx, address, form)
}

// post uses HTTP Basic unless the form has the secret.
func (rl *relay) post(ctx context.Context, address string, form url.Values) (status int, result tokenResponse, _ error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(form.Encode()))
	if err != nil {
		return 0, result, err
	}

	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	secret := rl.provider.config.ClientSecret
	client := *rl.provider.config.Client

	if !form.Has("client_secret") {
		request.SetBasicAuth(url.QueryEscape(rl.provider.clients[0]), url.QueryEscape(secret))
	}

	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse } // A redirect would carry the secret along.
	response, err := client.Do(request)
	if err != nil {
		return 0, result, err
	}
	defer response.Body.Close()

	status = response.StatusCode
	err = json.NewDecoder(io.LimitReader(response.Body, maxRelayResponse)).Decode(&result)
	switch {
	case status == http.StatusOK && form.Has("token"): // The body of a revocation has no meaning.
		return status, tokenResponse{}, nil
	case status == http.StatusUnauthorized:
		result.Error = cmp.Or(result.Error, "invalid_client")
	case err != nil || status != http.StatusOK && status < http.StatusBadRequest:
		return 0, tokenResponse{}, fmt.Errorf("%s has answered with status %d, and no complete token response", address, status)
	}

	if strings.Contains(result.Description, secret) || strings.Contains(result.Description, url.QueryEscape(secret)) {
		result.Description = ""
	}

	return status, result, nil
}
