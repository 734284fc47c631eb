// Package logins connects the function who of an application with its silo. A [Note] takes claims from that function to the
// silo, although the function returns only a principal. A [Registry] lets the silo reach package cluster/login, which it must not
// import.
package logins

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Note is what the function who tells the silo beside its results.
type Note struct {
	// Principal is whom Claims describes. The note counts only if who returns this principal.
	Principal string
	Claims    *wire.Claims
	// Whole says that Principal is stored and shown as it is, so no prefix may be added.
	Whole bool
}

type noteKey struct{}

// Expect returns the context of a request that who is asked about, and the note that who may fill.
func Expect(ctx context.Context) (context.Context, *Note) {
	n := new(Note)
	return context.WithValue(ctx, noteKey{}, n), n
}

// Tell fills the note of ctx. There is none if the application has called who itself.
func Tell(ctx context.Context, n Note) {
	if expected, ok := ctx.Value(noteKey{}).(*Note); ok {
		*expected = n
	}
}

// Checked returns a copy of claims with sorted roles. The error says that they are too large. To leave a role out would be no
// cure: a rule may refuse those who have it.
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
