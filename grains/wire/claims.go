package wire

import (
	"context"
	"slices"
)

// Claims is what a login has verified about its user; see grains.Claims. Engines share a Claims by pointer, and never modify it.
type Claims struct {
	Name, Email string
	Roles       []string
}

const (
	// MaxRoles is the maximum number of roles in a Claims.
	MaxRoles = 256
	// MaxClaimBytes is the maximum total size of the strings in a Claims.
	MaxClaimBytes = 16 << 10
)

// Copy returns claims that the application may keep and change. c may be nil.
func (c *Claims) Copy() Claims {
	if c == nil {
		return Claims{}
	}
	return Claims{c.Name, c.Email, slices.Clone(c.Roles)}
}

// ClaimsOf returns the claims of the request that ctx serves, or nil if it has none.
func ClaimsOf(ctx context.Context) *Claims {
	v, _ := ctx.Value(OriginKey{}).(*Values)
	return v.Claims()
}

// Claims returns the claims of the origin, or nil if it has none. v may be nil.
func (v *Values) Claims() *Claims {
	if v == nil {
		return nil
	}
	return v.claims
}

// WithClaims returns the values with their claims replaced by c, which may be nil. The values for nested calls (Onward) get the
// same claims. Nil values have no origin, and stay nil.
func (v *Values) WithClaims(c *Claims) *Values {
	if v == nil || v.claims == c {
		return v
	}

	return v.withChange(func(next *Values) { next.claims = c })
}
