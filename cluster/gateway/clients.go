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
	grains "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// Attach registers one handler for each service of a client. The session runs each request on a goroutine of its own. handle
// decodes the request, checks its size, enters the attempt that it names, and hides parts of the reply's error (shown.go).
// The handlers are in calls_guard.go, variables.go, blocks.go and observers.go.

// Silo is what [Clients] need of their silo.
type Silo struct {
	Self  view.SiloID
	Views *view.Holder
	Kinds map[string]wire.Kind
	// MaxMessage and MaxKey are those of the silo's Config.
	MaxMessage int
	MaxKey     int
	// CopyBytes bounds the copies of variables that visitors share. Zero means the default of package copies.
	CopyBytes int64
	Router    *link.Router
	Blocks    *blocks.Coordinator
	Observers wire.ObserverHost
	// Replicas carries requests about variables to other silos.
	Replicas variables.Transport
	// ServeCall and ServeVariables serve, at this silo, what would otherwise be sent to another.
	ServeCall, ServeVariables func(ctx context.Context, request []byte) ([]byte, error)
	// ServeRequest is ServeCall for a call that is not encoded. It may be nil.
	ServeRequest func(ctx context.Context, request link.CallRequest) ([]byte, error)
	// MayUse says why a principal may not use the ids of a number, and MayAsk why it may not ask for their outcomes.
	MayUse, MayAsk func(ctx context.Context, principal string, number uint64) error
	// MayDecide says why a principal's block may not be submitted.
	MayDecide func(ctx context.Context, principal string, d commit.Decision) error
}

// Clients is the [Part] that does for guests what a client with a listening port does for itself: it routes calls,
// coordinates blocks, asks replicas and keeps observers. It serves the engine of package remote.
type Clients struct {
	silo            Silo
	variables       *variables.Client
	engine          engine.Engine // for variables, in blocks and outside
	copies          *copies.Set   // of the variables that visitors read
	observerProxies observerProxies
	deniedWrites    deniedWrites
	debts           debts
	resultSizes     resultSizes
}

// NewClients returns the part.
func NewClients(s Silo) *Clients {
	c := &Clients{silo: s}

	// Guests use the replicas that clients without a zone use, and not this silo's own. So they read what they wrote,
	// at whichever silo their next session is.
	c.variables = variables.NewClient(s.Views, s.Kinds, replicas{s.Replicas, &c.silo}, s.MaxMessage+protocol.Slack).ForSessions()
	c.engine = engine.Engine{Variables: c.variables, Blocks: s.Blocks, Kinds: s.Kinds, Untrusted: true}

	c.copies = copies.New(func(ctx context.Context, variable wire.ID, use func(wire.Object)) error {
		ctx, cancel := calling.Bounded(ctx)
		defer cancel()
		return c.variables.Read(ctx, variable, use)
	}, s.CopyBytes)

	return c
}

// Committed notes that the ledger has changed a variable at a position. Guests read it at replicas that show that.
func (c *Clients) Committed(variable wire.ID, pos uint64) { c.variables.Committed(variable, pos) }

// client is the state that Clients keep for one guest.
type client struct {
	*Clients
	guest *Guest

	mu       sync.Mutex
	last     uint64              // the number of the last attempt
	attempts map[uint64]*attempt // those whose function runs now, by number
}

// Attach implements Part.
func (c *Clients) Attach(g *Guest) (detach func()) {
	one := &client{Clients: c, guest: g}
	one.handle(session.ServiceCalls, (*client).guardedCall)
	one.handle(session.ServiceVariables, (*client).variableWithReservation)
	one.handle(session.ServiceLedger, (*client).ledger)
	one.handle(session.ServiceAtomic, (*client).atomic)
	one.handle(session.ServiceObservers, (*client).observer)

	return func() { c.observerProxies.leave(g) }
}

// Close ends the observers that wait for their clients to come back, and the copies of variables.
func (c *Clients) Close() {
	c.observerProxies.close()
	c.copies.Close(fmt.Errorf("the silo is stopping. Try another: %w", wire.ErrNotExecuted))
}

// handle serves a service, inside the attempt that a request names.
func (c *client) handle(service session.Service, serve func(*client, context.Context, *protocol.Request) protocol.Reply) {
	c.guest.Session.Handle(service, func(ctx context.Context, b []byte) ([]byte, error) {
		r, err := protocol.DecodeRequest(b)
		if err == nil {
			err = grains.CheckKey(r.To, c.silo.MaxKey)
		}

		if err != nil {
			return nil, err
		}
		if most := c.silo.MaxMessage; len(r.Body) > most+protocol.Slack {
			return nil, fmt.Errorf("%d bytes, of %d at most: %w: %w", len(r.Body), most, wire.ErrTooLarge, wire.ErrNotExecuted)
		}

		if r.Block != 0 {
			var exit func()
			ctx, exit, err = c.enter(ctx, r)
			if err != nil {
				return nil, err
			}
			defer exit()
		}

		began := time.Now()
		reply := serve(c, ctx, r)
		c.guest.noteRequest(service, r, reply, began)

		return c.shown(ctx, service, r, reply), nil
	})
}

func unsupported(r *protocol.Request) protocol.Reply {
	return protocol.Reply{Error: fmt.Errorf("the silo does not know operation %d. Upgrade it: %w: %w", r.Op, wire.ErrUnsupported, wire.ErrNotExecuted)}
}
