package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Claims is what a silo has verified about the user of a session, beside the principal. Only silos set claims: see package
// cluster/login and silo.WithClaims. Its fields:
//
//	Name  string   // for display. Users choose it, so it proves nothing
//	Email string   // "" unless the address is known to be the user's
//	Roles []string // sorted
//
// There are at most 256 roles, and all texts together have at most 16 KiB. A silo refuses a login with more.
type Claims = wire.Claims

// ClaimsOf returns the claims of the session that has begun the request which ctx serves. Give it the context of a method, an
// interceptor, a hook or a rule. Calls that a grain makes with that context keep the claims.
//
// Claims are personal data, and an erasure could not find copies of them. So they are never stored with work: durable calls,
// steps of sagas and subscribers have the [Origin], and zero claims. Pass them the principal, and look up
// what they need there. A name or an e-mail address in their arguments would survive an erasure too.
//
// Claims are also zero for a client at the silos' port, and after a call has passed through a silo of an earlier release.
func ClaimsOf(ctx context.Context) Claims { return wire.ClaimsOf(ctx).Copy() }
