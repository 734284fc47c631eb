package silo

import (
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
)

// WithClaims adapts a function that also returns claims to the authenticate parameter of [Silo.Edges] and [Silo.API]. Rules,
// hooks and grains see the claims. Return only claims that you have verified. For OpenID Connect, use package cluster/login
// instead.
//
// Your own function may call the returned function, with the request that it was given. The claims apply if your function returns
// the same principal.
//
// If the periodic check of a session finds different claims, the session gets the new claims. A session that has lost a role
// ends, and its client reconnects. Silos do not store these claims, so a change that another user's device (a friend: see
// [Friends]) pushes on its author's behalf waits until the author connects. A silo knows that logins have such claims only after
// the first such login since it started. So with Config.Friends, give claims to all logins, even if the claims are empty.
func WithClaims(authenticate func(*http.Request) (principal string, c grains.Claims, err error)) func(*http.Request) (principal string, err error) {
	if authenticate == nil {
		return nil // the handlers report the missing function
	}

	return func(r *http.Request) (string, error) {
		principal, rawClaims, err := authenticate(r)
		if err != nil {
			return "", err
		}

		claims, err := logins.Checked(rawClaims)
		if err != nil {
			return "", err
		}

		// Tell passes the claims, through the context, to the handler that has called this function.
		logins.Tell(r.Context(), logins.Note{Principal: principal, Claims: claims})
		return principal, nil
	}
}

// EdgePipeWith is [Silo.EdgePipe] with the arguments of [Silo.Edges]. The authenticate function gets a request that has only the
// client's token.
func (s *Silo) EdgePipeWith(authenticate func(*http.Request) (principal string, err error), options ...EdgeConfig) session.Conn {
	srv := serverOf(s)
	return gateway.NewHandler(authenticate, srv.edgeHost, srv.log, options...).Pipe()
}
