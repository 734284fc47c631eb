package gateway

import "github.com/martinelli-go/martinelli/grains/wire"

// Claims returns the claims of the API session's login, or nil if it has none. The caller must not change them.
func (v *Visitor) Claims() *wire.Claims { return v.node.claims.Load() }
