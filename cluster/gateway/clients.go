package gateway

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// Attach registers one handler for each service of a client. The session runs each request on a goroutine of its own. handle
// decodes the request, checks its size, enters the transaction attempt that it names, if any, and hides parts of the reply's
// error (conceal.go). The handlers are in calls_guard.go, variables.go, transactions.go and observers.go.

// Silo is what [Clients] need of their silo.
type Silo struct {
	Self  view.SiloID
	Views *view.Holder
	Kinds map[string]wire.Kind
	// MaxMessage and MaxKey come from the silo's Config.
	MaxMessage int
	MaxKey     int
	// CopyBytes bounds the copies of variables that API sessions share. Zero means the default of package copies.
	CopyBytes int64
	Router    *link.Router
	Blocks    *txnhost.Coordinator
	Observers wire.ObserverHost
	// Replicas carries requests about variables to other silos.
	Replicas variablehost.Transport
	// ServeCall and ServeVariables serve, at this silo, requests that would otherwise be sent to another.
	ServeCall, ServeVariables func(ctx context.Context, request []byte) ([]byte, error)
	// ServeRequest is ServeCall for a call that is not encoded. It may be nil.
	ServeRequest func(ctx context.Context, request link.CallRequest) ([]byte, error)
	// MayUse returns an error if a principal may not use the ids that begin with the given client number, which the ledger has
	// assigned. MayAsk returns an error if it may not query their outcomes.
	MayUse, MayAsk func(ctx context.Context, principal string, number uint64) error
	// MayDecide returns an error if a principal's transaction may not be submitted.
	MayDecide func(ctx context.Context, principal string, d commit.Decision) error
}

// Clients is the [Part] that does for nodes what a client with a listening port does for itself: it routes calls, coordinates
// transactions, asks replicas and keeps observers. It serves the engine of package remote.
type Clients struct {
	silo            Silo
	variables       *variablehost.Client
	engine          engine.Engine // for variables, inside and outside of transactions
	copies          *copies.Set   // of the variables that API sessions read
	observerProxies observerProxies
	deniedWrites    deniedWrites
	debts           debts
	resultSizes     resultSizes
}

// NewClients returns the Clients part for a silo.
func NewClients(s Silo) *Clients {
	c := &Clients{silo: s}

	// Nodes use the replicas that clients without a zone use, and not this silo's own. So they read their own writes, whichever
	// silo hosts their next session.
	c.variables = variablehost.NewClient(s.Views, s.Kinds, replicaTransport{s.Replicas, &c.silo}, s.MaxMessage+protocol.Slack).ForSessions()
	c.engine = engine.Engine{Variables: c.variables, Blocks: s.Blocks, Kinds: s.Kinds, Untrusted: true}

	c.copies = copies.New(func(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
		ctx, cancel := calling.Bounded(ctx)
		defer cancel()
		return c.variables.Read(ctx, variable, use)
	}, s.CopyBytes)

	return c
}

// Committed records that the ledger has changed a variable at a position. Nodes then read the variable at replicas that have
// applied the change.
func (c *Clients) Committed(variable wire.ID, pos uint64) { c.variables.Committed(variable, pos) }

// client is the state that Clients keep for one node.
type client struct {
	*Clients
	node *Guest

	mu          sync.Mutex
	lastAttempt uint64              // the number of the last attempt
	attempts    map[uint64]*attempt // the attempts whose function is running, by number
}

// Attach implements Part.
func (c *Clients) Attach(g *Guest) (detach func()) {
	state := &client{Clients: c, node: g}
	state.handle(session.ServiceCalls, (*client).guardedCall)
	state.handle(session.ServiceVariables, (*client).variableWithReservation)
	state.handle(session.ServiceLedger, (*client).serveLedger)
	state.handle(session.ServiceAtomic, (*client).atomic)
	state.handle(session.ServiceObservers, (*client).serveObservers)

	return func() { c.observerProxies.leave(g) }
}

// Close ends the observers that wait for their clients to reconnect, and the copies of variables that API sessions share.
func (c *Clients) Close() {
	c.observerProxies.close()
	c.copies.Close(fmt.Errorf("the silo is stopping. Try another: %w", wire.ErrNotExecuted))
}

// handle registers the handler of a service. If a request names an attempt, the handler runs inside that attempt.
func (c *client) handle(service session.Service, serve func(*client, context.Context, *protocol.Request) protocol.Reply) {
	c.node.Session.Handle(service, func(ctx context.Context, b []byte) ([]byte, error) {
		r, err := protocol.DecodeRequest(b)
		if err == nil {
			err = grainhost.CheckKey(r.To, c.silo.MaxKey)
		}

		if err != nil {
			return nil, err
		}
		if limit := c.silo.MaxMessage; len(r.Body) > limit+protocol.Slack {
			return nil, fmt.Errorf("%d bytes, of %d at most: %w: %w", len(r.Body), limit, wire.ErrTooLarge, wire.ErrNotExecuted)
		}

		if r.Block != 0 {
			var exit func()
			ctx, exit, err = c.enterAttempt(ctx, r)
			if err != nil {
				return nil, err
			}
			defer exit()
		}

		start := time.Now()
		reply := serve(c, ctx, r)
		c.node.recordRequest(service, r, reply, start)

		return c.encodeRedacted(ctx, service, r, reply), nil
	})
}

func unsupported(r *protocol.Request) protocol.Reply {
	return protocol.Reply{Error: fmt.Errorf("the silo does not know operation %d. Upgrade it: %w: %w", r.Op, wire.ErrUnsupported, wire.ErrNotExecuted)}
}
