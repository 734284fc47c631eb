package operations

import (
	"context"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// revoke does the same as Silo.Revoke, on behalf of an administrator.
func (s *Admin) revoke(ctx context.Context, from actor.Peer, principal string) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	s.Self.Log.InfoContext(sparse.Always(ctx), "an administrator revokes a principal", "revoked", principal, "from", from.Addr, "principal", from.Principal)
	return wire.Revoke(ctx, &s.Hosts.Engine, principal)
}
