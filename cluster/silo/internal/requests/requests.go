package requests

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config holds the dependencies of a [Server].
type Config struct {
	Self       *identity.Self
	Membership *membership.Membership
	Ledgers    *ledgers.Set
	Leaders    *ledgers.Leaders
	Variables  *variablehost.Host
	Policy     *access.Policy
	Hosts      *hosts.Hosts

	// As in silo.Config.
	MaxMessage int
}

// Server provides the handlers for calls, variables, dataflow, transactions and the membership.
type Server struct {
	Config
	viewWaiters atomic.Int64 // see awaitViewAfter
}

// New returns the Server of an incarnation. It starts nothing.
func New(c Config) *Server {
	return &Server{Config: c}
}

// Handle registers the handlers with the node.
func (s *Server) Handle() {
	s.Self.Node.Handle(link.ServicePropose, s.serveLeader)
	s.Self.Node.Handle(link.ServiceView, s.serveView)
	s.Self.Node.Handle(link.ServiceCalls, s.serveCall)
	s.Self.Node.Handle(link.ServicePrincipal, servePrincipal)
	s.Self.HandleForSilos(link.ServiceHandover, s.Hosts.Grains.ServeHandover)
	s.Self.HandleForSilos(link.ServiceTries, s.Hosts.Grains.ServeTry)
	s.Self.HandleForSilos(link.ServiceChanges, s.Hosts.Grains.Router.ServeChanges)
	s.Self.HandleForSilos(link.ServiceLoad, s.Hosts.Grains.ServeLoad)
	s.Self.HandleForSilos(link.ServiceObservers, s.Hosts.Observers.Serve)
	s.Self.HandleForSilos(link.ServiceKnown, s.Hosts.ServeKnown)
	s.Self.Node.HandleNotifyAtOnce(link.ServiceBlocks, s.serveNotification)
	s.Self.Node.Handle(link.ServiceStatus, s.serveStatus)
	s.Self.Node.Handle(link.ServicePlans, s.servePlan)
	s.Self.Node.Handle(link.ServiceVariables, s.serveVariables)

	s.Self.Node.Handle(link.ServiceRepairs, func(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
		if !from.Silo {
			return nil, identity.ErrSilosOnly
		}
		return s.askVariables(ctx, from, b)
	})

	for _, service := range []actor.Service{link.ServiceReplicas, link.ServiceRepairs} {
		s.Self.Node.HandleNotify(service, func(from actor.Peer, b []byte) {
			if id := s.Self.SiloAt(from); id != "" {
				s.Variables.ServeNotify(id, from.Incarnation, b)
			}
		})
	}

	s.Self.Node.Handle(link.ServiceSnapshots, s.serveSnapshots)
	s.Self.Node.HandleNotify(link.ServiceDataflow, func(from actor.Peer, b []byte) {
		if from.Silo {
			s.Hosts.Flows.ServeNotify(from.Addr, b)
		} else {
			s.Hosts.Flows.ServeClientNotify(from.Addr, b)
		}
	})
}

// serveCall is the handler of link.ServiceCalls.
func (s *Server) serveCall(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	if s.wasRemoved(from) && !faults.Is(faults.Epoch) { // This also stops most of the calls that fencing tokens would stop.
		return nil, errRemovedSilo
	}
	if from.Silo {
		return s.Hosts.Grains.Serve(ctx, b)
	}
	return s.Hosts.Grains.ServeClient(ctx, grainhost.Client{Addr: from.Addr, Principal: from.Principal}, b)
}

// servePrincipal is the handler of link.ServicePrincipal.
func servePrincipal(_ context.Context, from actor.Peer, _ []byte) ([]byte, error) {
	return []byte(from.Principal), nil
}

// serveVariables is the handler of link.ServiceVariables. variablehost.Written returns the variable that a request writes, or
// zero for a read. No write is accepted before the silo is serving, because its data directory may still turn out to be an
// outdated copy of the real one. A client's writes and reads must be allowed by the Policy.
func (s *Server) serveVariables(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	if !s.Membership.IsServing() && !variablehost.Written(b).IsZero() {
		return nil, identity.ErrStarting
	}

	if s.Policy.Asked(from) { // Config.Authorize applies to this sender
		if id := variablehost.Written(b); !id.IsZero() {
			if err := s.Policy.Denied(ctx, from, wire.Access{Variable: id}, &wire.Asked{Op: variablehost.Operation(b)}); err != nil {
				return variablehost.Refused(err), nil
			}
		}
	}

	if err := s.Policy.VariableUnreadable(ctx, from, b); err != nil {
		return variablehost.Refused(err), nil
	}

	return s.askVariables(ctx, from, b)
}

// askVariables passes a request to the host of variables. A removed silo gets no data, but can still hand over its writes.
func (s *Server) askVariables(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	reply, err := s.Variables.ServeRequest(ctx, s.Self.SiloAt(from), b)
	if s.wasRemoved(from) && variablehost.Fetches(b) { // This is checked last, because the request may have waited.
		return variablehost.Refused(fmt.Errorf("%w: %w", errRemovedSilo, wire.ErrNotExecuted)), nil
	}

	return reply, err
}

// serveSnapshots is the handler of link.ServiceSnapshots, which reads the views of the dataflow. A client must be allowed to
// read the view, or the rows of the one key that it asks for.
func (s *Server) serveSnapshots(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	// Asked and AskedGroup decode the view's name and the key from the request.
	if view := flowhost.Asked(b); view != "" && !from.Silo {
		if err := s.Policy.GroupUnreadable(ctx, from, wire.Reading{View: view}, flowhost.AskedGroup(b)); err != nil {
			return flowhost.Denied(err), nil
		}
	}

	reply, err := s.Hosts.Flows.ServeRequest(ctx, from.Addr, b)
	if s.wasRemoved(from) { // This is checked last, because the request may have waited.
		return nil, errRemovedSilo
	}

	return reply, err
}

var errRemovedSilo = actor.Refuse("the requesting silo was removed from the membership, and has to join again")

// wasRemoved reports whether the sender is a silo that must get no new data: see view.Holder.WasRemoved.
func (s *Server) wasRemoved(from actor.Peer) bool {
	return from.Silo && s.Self.Views.WasRemoved(s.Self.SiloAt(from))
}

// serveNotification is the handler of link.ServiceBlocks. It must not block, because it runs on the goroutine that reads the
// connection.
func (s *Server) serveNotification(from actor.Peer, payload []byte) {
	n, err := link.DecodeNotice(payload)
	if err != nil {
		s.Self.Log.Warn("cannot decode a notice about a transaction", "error", err)
		return
	}

	// Attempt ids are not secret, so a client may send notifications only about attempts that it coordinates, and may never send
	// a wound, which aborts an attempt in favour of an older transaction (as in wound-wait locking). An attempt is one execution
	// of a transaction.
	if !from.Silo && s.Policy.IsOthers(from.Principal, n.Attempt.ID.Client) {
		s.Self.Log.Debug("refused: a notice about another principal's transaction", "from", from.Addr)
		return
	}

	if !from.Silo && (n.Kind == link.NoticeWound || !s.Hosts.Grains.Coordinates(from.Addr, n.Attempt)) {
		if n.Kind == link.NoticeAborted { // the attempt's call may still be on its way to this silo
			s.Hosts.Grains.Over(from.Addr, n.Attempt) // record the abort
			return
		}

		s.Self.Log.Debug("refused: a notice about another node's transaction", "from", from.Addr)
		return
	}

	s.Hosts.Told(from.Addr, n) // dispatch the notification
}

// serveStatus is the handler of link.ServiceStatus.
func (s *Server) serveStatus(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, identity.ErrSilosOnly
	}

	n, err := link.DecodeNotice(payload)
	if err != nil {
		return nil, err
	}

	return s.Hosts.Blocks.Status(n.Attempt).Append(nil), nil
}

// servePlan is the handler of link.ServicePlans.
func (s *Server) servePlan(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, identity.ErrSilosOnly
	}
	return s.Hosts.Grains.ServePlan(from.Addr, payload)
}
