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

// The function who returns only a principal. It passes the login's claims on the side, in a logins.Note in the request's
// context. This file collects the claims, renews them when the login is checked again, and finds those of an absent author.

// errPrefix says that a page and an administrator would know a principal by another name than rules do.
var errPrefix = errors.New(`the principals of package login begin with "user:" already. Set Prefix to that, or leave it empty`)

// askWho calls the function who. It returns the principal without Config.Prefix. The claims are nil unless who has noted
// claims for that same principal.
func (h *Handler) askWho(r *http.Request) (principal string, _ *wire.Claims, err error) {
	ctx, note := logins.Expect(r.Context())
	principal, err = h.who(r.WithContext(ctx))
	if note.Claims != nil {
		if host := h.host(); host != nil {
			host.Logins.NoteClaims()
		}
	}

	if err != nil || principal != note.Principal {
		return principal, nil, err
	}

	// Package login stores and shows its principals with their prefix. The caller adds Config.Prefix, so take it off here.
	if note.Whole {
		var fits bool
		principal, fits = strings.CutPrefix(principal, h.config.Prefix)
		if !fits {
			return "", nil, errPrefix
		}
	}

	return principal, note.Claims, nil
}

// claimsKey returns a text that only equal claims have.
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

// renew gives the guest the claims that a later check of its login has found. It returns an error if the client has to
// connect again instead. That is so if the guest has lost a role, because all that it has open must be authorized anew. It
// is also so if the claims differ and other requests share the guest.
func (g *Guest) renew(now *wire.Claims, shared bool) error {
	before := g.claims.Load()
	if claimsKey(before) == claimsKey(now) {
		return nil
	}

	kept := now.Copy().Roles
	if shared || slices.ContainsFunc(before.Copy().Roles, func(role string) bool { return !slices.Contains(kept, role) }) {
		return errClaimsChanged
	}

	g.claims.Store(now)
	return nil
}

// mayDecide is Silo.MayDecide for the guest. Hooks find its claims in the context.
func (c *client) mayDecide(ctx context.Context, d commit.Decision) error {
	return c.silo.MayDecide(wire.Asking(ctx, &wire.Asked{Claims: c.guest.claims.Load()}), c.guest.Principal, d)
}

var errNoClaims = errors.New("logins have claims, and none are stored for the author")

// claimsOfAuthor returns the claims by which a change is judged that a friend hands in. They are nil where no login has any.
// After an error the change waits: without claims, a rule could allow what it refuses to the author.
func (o *friendRequest) claimsOfAuthor(author string) (claims *wire.Claims, err error) {
	// The author has no session here. So use the claims that the login service has stored last for that principal.
	if sources := o.config.Logins.Sources(); len(sources) > 0 {
		ctx, cancel := context.WithTimeout(o.ctx, hookTime)
		defer cancel()
		claims, err = sources[0].LastClaims(ctx, author)
	}

	if err == nil && claims == nil && o.config.Logins.GivesClaims() {
		return nil, errNoClaims
	}

	return claims, err
}
