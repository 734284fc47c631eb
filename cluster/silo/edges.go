package silo

import (
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
)

// EdgeConfig configures which sessions the handler of [Silo.Edges] admits. The zero value works.
//
//	Origins         []string      // other origins whose pages may connect, with the user's cookies: "https://*.shop.example"
//	MaxSessions     int           // limits the sessions of the handler, which principals share. Default 10,000
//	Every           time.Duration // how often a session's login and rights are checked again. Default 5 minutes
//	RefuseAnonymous bool          // refuses the empty principal
//	Prefix          string        // prepended to each principal ("user:"), so that none has the name of a certificate
//	Reserved        []string      // principals that no session may have
//	NoBlocks        bool          // refuses the transactions that sessions begin; grains still begin their own
//	BlockTime       time.Duration // how long the atomic block of such a transaction may run and hold locks. Default 10 seconds
type EdgeConfig = gateway.Config

// Edges returns the handler at which edge nodes, browsers and clients without a listening port connect by WebSocket.
// Mount it in your own HTTPS server:
//
//	mux.Handle("/edge", s.Edges(authenticate))
//
// The authenticate function returns the principal of a request, from its cookie, its certificate or its token. Config.Authorize
// and Config.AuthorizeRead see that principal. A client's token is in the header "Authorization: Bearer …". An error refuses the
// session, and its text goes to the client. The function is called again every five minutes, with the same request and the
// client's current token; an error or another principal then ends the session. [Silo.Revoke] makes the silo call it at once. If
// authenticate is nil, every session is refused. The request's context does not have the values that a router's middleware has
// put there.
//
// A device whose login is refused loses its peer ticket, the secret with which it authenticates to the principal's other devices.
// If the authenticate function cannot determine whether a login is valid, have its error wrap grains.ErrNotExecuted. The session
// ends in that case too, but the node retries soon, and keeps its peers. A timeout of the function is not a refusal either.
//
// Set Config.Rules, or both hooks. Otherwise, without Config.Authorize every device may change every variable and call every grain. Without
// Config.AuthorizeRead every device may read everything, whatever Authorize says. Edges logs a warning if one is missing.
//
// Only pages of the handler's own origin may connect. Pass one EdgeConfig to change that, or the limits.
//
// Sessions end when the silo stops or has to join again. Stopping the HTTP server does not end them. A silo that stops gives
// their calls and transactions 2 seconds to finish.
func (s *Silo) Edges(authenticate func(*http.Request) (principal string, err error), options ...EdgeConfig) http.Handler {
	srv := serverOf(s)
	srv.warnUnguarded("edges", "device")
	prefix := ""
	if len(options) > 0 {
		prefix = options[0].Prefix
	}

	srv.prefixes.Store(prefix, nil)
	return gateway.NewHandler(authenticate, srv.edgeHost, srv.log, options...)
}

// warnUnguarded logs a warning if a handler is created without rules, and without one of the two hooks.
func (s *server) warnUnguarded(handler, caller string) {
	if checksWrites, checksReads := s.config.Authorize != nil, s.config.AuthorizeRead != nil; s.rules == nil && (!checksWrites || !checksReads) {
		s.log.Warn(handler+": set Config.Rules, or both Config.Authorize and Config.AuthorizeRead; a missing hook allows every "+caller+" everything",
			"writes_checked", checksWrites, "reads_checked", checksReads)
	}
}

// EdgePipe returns an in-memory connection that the silo serves as [Silo.Edges] would, for a principal that it does not check. It
// is for tests and simulations: return it from edge.Config.Dial. The caller closes it.
func (s *Silo) EdgePipe(principal string) session.Conn {
	return s.EdgePipeWith(func(*http.Request) (string, error) { return principal, nil })
}

// edgeHost returns the session host of the current incarnation, or nil while the silo accepts no sessions. It accepts none while
// the cluster has silos of an old format, which would not know which principal a call or an id belongs to.
func (s *server) edgeHost() *gateway.Host {
	r := s.serving.Load()
	if r == nil || s.stopping.Load() || r.membership.Format() < versions.FormatOfOwners {
		return nil
	}
	return r.edges.Host()
}

// Quota limits how much of a silo's resources the sessions of one principal may use. The zero value works. A field that is zero
// gives the principal its fair share: the default amount listed below, beyond which it may borrow unused capacity. A positive
// number is a strict limit, and a negative one turns the limit off.
//
//	Sessions     int   // its sessions. Share: 64
//	Calls, Bytes int   // its requests that wait or run, and their size. Shares: by default 1,024 and 8 MiB
//	Memory       int   // the bytes of its messages that arrive, are served, or wait to be read. Share: 64 MiB
//	Rate         int   // its requests and pushes per second. Default: no limit, but a busy silo slows it down
//	Readers      int   // its observers, its watches of variables, its key ranges, and the views that it follows. Share: 1,024
//	Held         int   // the variables that its devices hold. Share: 65,536
//	Entries      int   // its requests per minute for a prefix of call and transaction ids, or for their outcomes. Share: 12,000
//	Devices      int   // its devices that the ledger remembers, in the whole cluster. Share: 1,024
//	Stored       int   // the bytes that the ledger keeps for those devices, and for its idempotency keys. Share: 32 MiB
//	Written      int64 // the bytes of its changes to variables and of its events per day. Share: 256 MiB
//
// "go doc gateway.Quota" says how much a principal may borrow.
type Quota = gateway.Quota
