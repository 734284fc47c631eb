package operations

import (
	"context"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/bootstrap"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
)

// OrdersConfig is what [Orders] depends on.
type OrdersConfig struct {
	Self           *identity.Self
	Joiner         *bootstrap.Joiner
	Administrators access.Administrators
	Admin          func() *Admin // returns nil until the silo is a member of a cluster
}

// Orders receives the requests of administrators. It passes requests that bootstrap a cluster to the Joiner, and all others to
// the Admin.
type Orders struct {
	OrdersConfig
}

// NewOrders returns the Orders of an incarnation. It starts nothing.
func NewOrders(c OrdersConfig) *Orders {
	return &Orders{OrdersConfig: c}
}

// Serve is the handler of link.ServiceAdmin.
func (s *Orders) Serve(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeAdminRequest(payload)
	if err != nil {
		return nil, err
	}

	if !s.Administrators.Include(from) {
		s.Self.Log.Warn("refused: a command from somebody who has not proved to be an administrator", "from", from.Addr, "principal", from.Principal)
		return (&link.AdminReply{Status: link.AdminDenied, Detail: s.Administrators.Denial(from)}).Append(nil), nil
	}

	return s.administer(ctx, from, r).Append(nil), nil
}

// administer executes a request whose sender has been checked. Joiner.Invite bootstraps a cluster (siloctl init), Invitable
// checks whether it could, and Belongs reports this silo's cluster. Rights.Return frees a removed store's shares of bounded
// counters.
func (s *Orders) administer(ctx context.Context, from actor.Peer, r *link.AdminRequest) *link.AdminReply {
	switch r.Op {
	case link.AdminInit:
		return s.Joiner.Invite(from, r.Addrs)
	case link.AdminAsk:
		if len(r.Addrs) == 0 {
			return s.Joiner.Belongs()
		}
		return s.Joiner.Invitable(r.Addrs)
	}

	admin := s.Admin()
	if admin == nil {
		return access.Refused(link.AdminLater, "silo %s is not a member of a cluster yet", s.Self.Addr)
	}
	if r.Op == link.AdminDrain {
		return admin.drain(from, r)
	}
	if r.Op == link.AdminReturnRights {
		return admin.Rights.Return(ctx, from, r.Silo)
	}

	return admin.removeStore(ctx, from, r)
}
