package silo

import (
	"context"
	"net/http"
	"sync"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// EdgeConfig says which sessions the handler of [Silo.Edges] admits. The zero value works.
type EdgeConfig = gateway.Config

// Edges returns the handler at which edge nodes, browsers and clients without a listening port connect by WebSocket.
// Mount it in your own HTTPS server:
//
//	mux.Handle("/edge", s.Edges(who))
//
// Who returns the principal of a request, from its cookie, its certificate or its token. Config.Authorize and
// Config.AuthorizeRead see that principal. A client's token is in the header "Authorization: Bearer …". An error
// refuses the session, and its text goes to the client. Who is asked again every five minutes, with the same request
// and the client's present token; an error or another principal then ends the session. If who is nil, every session
// is refused. [Silo.Revoke] has it asked at once. The request's context does not have the values that a router's
// middleware has put there.
//
// A refused login loses its ticket for peers. If who cannot find out whether a login is valid, have its error wrap
// grains.ErrNotExecuted. The session ends then too, but the node tries again soon, and keeps its peers.
//
// Set Config.Rules, or both hooks. Otherwise, without Config.Authorize every device may change every variable and call every grain. Without
// Config.AuthorizeRead every device may read everything, whatever Authorize says. Edges logs a warning if one is missing.
//
// Only pages of the handler's own origin may connect. Pass one EdgeConfig to change that, or the limits.
//
// Sessions end when the silo stops or has to join again. Stopping the HTTP server does not end them.
func (s *Silo) Edges(who func(*http.Request) (principal string, err error), options ...EdgeConfig) http.Handler {
	if writes, reads := s.config.Authorize != nil, s.config.AuthorizeRead != nil; s.rules == nil && (!writes || !reads) {
		s.log.Warn("edges: set both Config.Authorize and Config.AuthorizeRead; a missing hook allows every device everything",
			"writes_checked", writes, "reads_checked", reads)
	}
	prefix := ""
	if len(options) > 0 {
		prefix = options[0].Prefix
	}
	s.prefixes.Store(prefix, nil)
	return gateway.NewHandler(who, s.edgeHost, s.log, options...)
}

// EdgePipe returns a connection in memory that the silo serves as [Silo.Edges] would, for a principal that it does not check.
// It is for tests and simulations: return it from edge.Config.Dial. The caller closes it.
func (s *Silo) EdgePipe(principal string) session.Conn {
	return gateway.NewHandler(func(*http.Request) (string, error) { return principal, nil }, s.edgeHost, s.log).Pipe()
}

// edgeParts returns what serves the guests of this run. It is called once, for the first of them.
func (s *run) edgeParts() []gateway.Part {
	clients := s.edgeClients()
	return []gateway.Part{s.holds(clients), gateway.NewViews(&s.engine, s.kinds), s.peerPart(), clients}
}

// edgeClients returns the part that makes the calls and blocks of guests. It asks what is asked about other clients.
func (s *run) edgeClients() *gateway.Clients {
	return gateway.NewClients(gateway.Silo{
		Self: s.id, Views: s.views, Kinds: s.kinds, MaxMessage: s.config.MaxMessage, MaxKey: s.config.MaxKey,
		Router: s.grains.Router, Blocks: s.blocks, Observers: &s.observers,
		Replicas:  link.Transport{Peers: s.peers.With(link.ServiceVariables)},
		ServeCall: s.grains.Serve, MayUse: s.mayUse, MayAsk: s.mayAsk,
		ServeVariables: func(ctx context.Context, b []byte) ([]byte, error) { return s.variables.ServeRequest(ctx, "", b) },
		MayDecide: func(ctx context.Context, principal string, d commit.Decision) error {
			return s.decisionDenied(ctx, actor.Peer{Principal: principal}, d)
		},
	})
}

// edges holds the sessions of a run.
type edges struct {
	mu     sync.Mutex
	host   *gateway.Host // nil until the first guest comes
	closed bool
}

// edgeHost returns the host of the present run; nil while the silo takes no sessions. Older silos would not know whose
// a call or an id is.
func (s *Silo) edgeHost() *gateway.Host {
	r := s.serving.Load()
	if r == nil || s.stop.Load() || r.membership.Format() < formatOfOwners {
		return nil
	}
	r.edges.mu.Lock()
	defer r.edges.mu.Unlock()
	if r.edges.host == nil && !r.edges.closed {
		r.edges.host = &gateway.Host{
			Cluster: r.store.Cluster(), MaxMessage: r.config.MaxMessage, Logger: r.log,
			Authorize: r.config.Authorize, AuthorizeRead: r.config.AuthorizeRead, Parts: r.edgeParts(),
			Quotas: r.newQuotas(),
		}
	}
	return r.edges.host
}

// close ends the sessions. What guests have begun may finish until ctx ends.
func (e *edges) close(ctx context.Context) {
	e.mu.Lock()
	host := e.host
	e.closed = true
	e.mu.Unlock()
	if host != nil {
		host.Drain(ctx)
		host.Close()
	}
}

// present returns the host; nil if no guest has come.
func (e *edges) present() *gateway.Host {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.host
}

// sessions returns how many there are.
func (e *edges) sessions() int {
	if host := e.present(); host != nil {
		return host.Sessions()
	}
	return 0
}
