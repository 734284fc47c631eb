// Package logins connects an application's authentication function (the first parameter of Silo.API and similar handlers) with its
// silo. A [Note] carries claims from that function to the silo, although the function returns only a principal. A [Registry] lets
// the silo reach package cluster/login, which it must not import. A [Directory] gives a person the same principal in all linked
// regions.
//
// # Terms
//
//   - An issuer is an OpenID Connect provider. A subject identifies one person at one issuer.
//   - A first login is a person's sign-in in a region that has no principal for their subject yet.
//   - A derived principal is computed from the subject, so all regions compute the same one. An alias is another principal of the
//     same person, such as a random one: see [Directory].
//   - To publish a principal is to make it known to the other regions.
//   - To erase a principal is to delete it permanently, together with its login.
//   - A global variable is replicated between regions.
package logins

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Note is what the authentication function passes to the silo in addition to its results.
type Note struct {
	// Principal is the principal that Claims describes. The note applies only if the authentication function returns this
	// principal.
	Principal string
	Claims    *wire.Claims
	// Whole is true if Principal is stored and shown as it is, so no prefix may be added.
	Whole bool
}

type noteKey struct{}

// Expect returns the context for a request that is passed to the authentication function, and the note that the function may
// fill.
func Expect(ctx context.Context) (context.Context, *Note) {
	n := new(Note)
	return context.WithValue(ctx, noteKey{}, n), n
}

// Tell fills the note in ctx. There is no note if the application has called the authentication function itself.
func Tell(ctx context.Context, n Note) {
	if expected, ok := ctx.Value(noteKey{}).(*Note); ok {
		*expected = n
	}
}

// Checked returns a copy of the claims with sorted roles, or an error if they are too large. Dropping a role instead would not be
// safe, because a rule may refuse the users who have that role.
func Checked(c wire.Claims) (*wire.Claims, error) {
	c.Roles = slices.Compact(slices.Sorted(slices.Values(c.Roles)))
	size := len(c.Name) + len(c.Email)
	for _, role := range c.Roles {
		size += len(role)
	}

	if len(c.Roles) > wire.MaxRoles || size > wire.MaxClaimBytes {
		return nil, fmt.Errorf("the claims of the login have %d roles and %d bytes, of %d and %d at most. Give the user fewer roles, or a shorter name",
			len(c.Roles), size, wire.MaxRoles, wire.MaxClaimBytes)
	}

	return &c, nil
}
