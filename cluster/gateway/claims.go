package gateway

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/logins"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The login function returns only a principal. It passes the login's claims separately, in a logins.Note in the request's
// context. This file collects the claims, renews them when the login is checked again, and looks up the claims of an author, the
// principal who made a change that a friend pushes.

// errPrefix means that web pages and administrators would know a principal by a different name than the rules do.
var errPrefix = errors.New(`the principals of package login begin with "user:" already. Set Prefix to that, or leave it empty`)

// callLoginFunc calls the login function. It returns the principal without Config.Prefix. The claims are nil unless the login
// function has recorded claims for that same principal.
func (h *Handler) callLoginFunc(r *http.Request) (principal string, _ *wire.Claims, err error) {
	ctx, note := logins.Expect(r.Context())
	principal, err = h.loginFunc(r.WithContext(ctx))
	if note.Claims != nil {
		if host := h.host(); host != nil {
			host.Logins.NoteClaims()
		}
	}

	if err != nil || principal != note.Principal {
		return principal, nil, err
	}

	// Package login stores and shows its principals with their prefix. The caller adds Config.Prefix, so strip it here.
	if note.Whole {
		var hasPrefix bool
		principal, hasPrefix = strings.CutPrefix(principal, h.config.Prefix)
		if !hasPrefix {
			return "", nil, errPrefix
		}
	}

	return principal, note.Claims, nil
}

// claimsKey returns a string that is equal for two sets of claims only if they are equal.
func claimsKey(c *wire.Claims) string {
	if c == nil {
		return ""
	}

	b := wire.AppendText(wire.AppendText(nil, c.Name), c.Email)
	for _, role := range c.Roles {
		b = wire.AppendText(b, role)
	}

	return string(b)
}

var errClaimsChanged = &session.Refused{Reason: session.Unavailable, Detail: "the claims of the login have changed"}

// renewClaims gives the node the claims that a later check of its login has found. It returns an error if the client has to
// reconnect instead. That is the case if the node has lost a role, because everything that it has open must be authorized again.
// It is also the case if the claims differ and other requests share the API session.
func (g *Guest) renewClaims(current *wire.Claims, shared bool) error {
	previous := g.claims.Load()
	if claimsKey(previous) == claimsKey(current) {
		return nil
	}

	currentRoles := current.Copy().Roles
	if shared || slices.ContainsFunc(previous.Copy().Roles, func(role string) bool { return !slices.Contains(currentRoles, role) }) {
		return errClaimsChanged
	}

	g.claims.Store(current)
	return nil
}

// mayDecide returns an error if the node (a client or a device) may not commit the writes of d. It calls Silo.MayDecide with the
// node's claims in the context, where authorization hooks find them.
func (c *client) mayDecide(ctx context.Context, d commit.Decision) error {
	return c.silo.MayDecide(wire.Asking(ctx, &wire.Asked{Claims: c.node.claims.Load()}), c.node.Principal, d)
}

var errNoClaims = errors.New("logins have claims, and none are stored for the author")

// claimsOfAuthor returns the claims with which to authorize a change that a friend pushes. They are nil if no login has claims.
// After an error the change waits: without claims, a rule could allow something that it would refuse to the author.
func (o *friendRequest) claimsOfAuthor(author string) (claims *wire.Claims, err error) {
	// The author has no session here. So use the claims that the login service last stored for that principal.
	if sources := o.config.Logins.Sources(); len(sources) > 0 {
		ctx, cancel := context.WithTimeout(o.ctx, hookTimeout)
		defer cancel()
		claims, err = sources[0].LastClaims(ctx, author)
	}

	if err == nil && claims == nil && o.config.Logins.GivesClaims() {
		return nil, errNoClaims
	}

	return claims, err
}
