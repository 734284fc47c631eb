package grains

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Claims holds what a silo has verified about the user of a session, in addition to the principal. Only silos set claims: see
// package cluster/login and silo.WithClaims. Its fields are:
//   - [wire.Claims.Name] is a display name. Users choose it, so it proves nothing.
//   - [wire.Claims.Email] is the e-mail address, or "" unless the address is known to be the user's.
//   - [wire.Claims.Roles] lists the roles, sorted.
//
// [wire.Claims.Copy] returns a copy that you may keep and change.
//
// There are at most 256 roles, and all strings together take at most 16 KiB. A silo refuses a login that exceeds these limits.
type Claims = wire.Claims

// ClaimsOf returns the claims of the session that has begun the request which ctx serves. Pass it the context of a method, an
// interceptor, an authorization hook or a rule. Calls that a grain makes with that context keep the claims.
//
// Claims are personal data, and an erasure could not find copies of them. So they are never stored with background work: durable
// calls, steps of sagas and subscribers have the [Origin], and zero claims. Pass them the principal, and let them look up what
// they need. A name or an e-mail address in their arguments would survive an erasure too.
//
// Claims are also zero for a client that connects to the silos' own port, and so has no login session, and after a call has passed
// through a silo whose release has no claims.
func ClaimsOf(ctx context.Context) Claims { return wire.ClaimsOf(ctx).Copy() }
