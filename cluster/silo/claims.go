package silo

import (
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
)

// WithClaims makes the function who of [Silo.Edges] and [Silo.API] from one that also returns claims. Rules, hooks and grains see
// those. Return only what you have verified. For OpenID Connect, use package cluster/login instead.
//
// Your own function may call the result, with the request that it was given. The claims count if it returns the same principal.
//
// If the periodic check of a session finds other claims, the session gets them. One that has lost a role ends, and its client
// connects again. Silos do not store these claims, so a change that a friend hands in waits for its author. A silo knows that
// only after the first such login since it started. So with Config.Friends, give claims to all logins, if only empty ones.
func WithClaims(who func(*http.Request) (principal string, c grains.Claims, err error)) func(*http.Request) (principal string, err error) {
	if who == nil {
		return nil // which the handlers report
	}

	return func(r *http.Request) (string, error) {
		principal, given, err := who(r)
		if err != nil {
			return "", err
		}

		claims, err := logins.Checked(given)
		if err != nil {
			return "", err
		}

		logins.Tell(r.Context(), logins.Note{Principal: principal, Claims: claims})
		return principal, nil
	}
}

// EdgePipeWith is [Silo.EdgePipe] with the arguments of [Silo.Edges]. Who gets a request that has only the client's token.
func (s *Silo) EdgePipeWith(who func(*http.Request) (principal string, err error), options ...EdgeConfig) session.Conn {
	srv := serverOf(s)
	return gateway.NewHandler(who, srv.edgeHost, srv.log, options...).Pipe()
}
