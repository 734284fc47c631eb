package rules

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
)

// Claims returns what the login has verified about the requester. For a change that another device pushes on its author's behalf,
// these are the claims of the author.
func (r Request[K]) Claims() grains.Claims { return r.claims.Copy() }

// Role returns a [Who] that matches everyone whose claims include the role. Go cannot infer the type of the key here, so name it:
//
//	rules.Write(Prices, rules.Role[string]("sales"))
//	rules.Admin(rules.Role[rules.Single]("admin"))
func Role[K comparable](role string) Who[K] {
	return func(_ context.Context, r Request[K]) (bool, error) {
		return r.claims != nil && slices.Contains(r.claims.Roles, role), nil
	}
}
