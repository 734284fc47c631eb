package main

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// signInAt returns what finds the principal of a person at a silo. Each silo has a provider of its own, under one issuer.
func signInAt(s *silo.Silo) func(ctx context.Context, person string) (principal string, err error) {
	const issuer, audience = "https://login.example", "shop"
	provider, err := logintest.New(logintest.Config{Issuer: issuer})
	var l *login.Login
	if err == nil {
		l, err = login.New(s, login.Config{Issuer: issuer, Audience: audience, Client: provider.Client()})
	}

	return func(ctx context.Context, person string) (string, error) {
		if err != nil {
			return "", err
		}
		token := provider.Token(audience, logintest.User{Name: person})
		return l.Who((&http.Request{Header: http.Header{"Authorization": {"Bearer " + token}}}).WithContext(ctx))
	}
}

// signInHandler answers processes.SignIn.
func signInHandler(s *silo.Silo) http.HandlerFunc {
	signIn := signInAt(s)
	return func(w http.ResponseWriter, r *http.Request) {
		principal, err := signIn(r.Context(), r.URL.Query().Get("principal"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}

		_, _ = io.WriteString(w, principal) // The caller tries again.
	}
}

func (p *processes) SignIn(ctx context.Context, person string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.about("/sign-in", person), nil)
	if err != nil {
		return "", err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("signing in: status %d: %s", response.StatusCode, answer)
	}

	return string(answer), err
}
