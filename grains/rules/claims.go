package rules

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
)

// Claims returns what the login has shown of who asks. For a change that a friend hands in, these are the claims of its author.
func (r Request[K]) Claims() grains.Claims { return r.claims.Copy() }

// Role returns the [Who] of all whose claims have that role. Go cannot infer the type of the key here, so name it:
//
//	rules.Write(Prices, rules.Role[string]("sales"))
//	rules.Admin(rules.Role[rules.Single]("admin"))
func Role[K comparable](role string) Who[K] {
	return func(_ context.Context, r Request[K]) (bool, error) {
		return r.claims != nil && slices.Contains(r.claims.Roles, role), nil
	}
}
