package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A client that dials silos. Connect starts a node, finds the membership (membership.go), and assembles the client: a router for
// calls, a client for variables, a transaction coordinator, a follower of dataflow views, and the observers, which are objects
// that grains can call back. The application reaches all of them through one entry point, an engine.Door. Close stops them.
// websocket.go creates WebSocket clients.

// Config says which cluster a client connects to, and how.
type Config struct {
	// Silos says where to find silos: their addresses (Config.Advertise of each) separated by commas, or dns:name:port,
	// dns+srv:_service._tcp.name, file:/path or nats://host:port/name (see package discovery). One silo that answers is enough.
	// While none does, the client repeats the lookup.
	//
	// Alternatively, Silos is a list of wss:// URLs at which silos serve Silo.Edges, separated by commas. The client then opens
	// one WebSocket and needs no port, so it works behind NAT. Listen, MaxMessage, HeapFloor and Network are not used.
	Silos string
	// Token returns the credential that authenticates a WebSocket client. It is called for each connection, and whenever the silo
	// checks the login again. The application gets it as "Authorization: Bearer …". Default: none.
	Token func(ctx context.Context) (string, error)
	// HTTPClient opens the WebSocket, with its CA, certificate, cookies and proxy. Default http.DefaultClient.
	HTTPClient *http.Client
	// ObserversLost is called when the observers of a WebSocket client have ended, because it has reconnected to another silo, or
	// after more than 10 seconds. Register the observers again in this function. It runs on a goroutine of its own.
	ObserversLost func()
	// Grains are the variables and dataflow operators that the client uses: what the Shared functions of your packages return.
	// Calling grains does not require it.
	Grains []grains.Kind
	// Listen is the host:port at which silos send their answers. Default: any free port of 127.0.0.1. A client on
	// another machine must set an address that the silos reach.
	Listen string
	// Zone is where the client runs, using the zone names of the silos' Config.Zone. The client then uses the replicas of
	// variables in that zone first. WebSocket clients ignore it. Default: the replica that a hash of the variable's name chooses.
	Zone string
	// TLS names the files of the client's certificate, and of the CA by which it recognises silos. For a WebSocket client, the
	// certificate and the CA are each optional, and the server's certificate must name the host of the URL.
	TLS TLS
	// TrustNetwork lets the client connect without TLS to addresses that are not loopback addresses. Everybody on that
	// network can then read the traffic, and pretend to be the client or a silo.
	TrustNetwork bool
	// MaxMessage is as in the silos' Config. Default 1 MiB.
	MaxMessage int
	// HeapFloor is as in the silos' Config. Default 32 MiB.
	HeapFloor int
	// Outgoing interceptors run around every call that the client makes. The first is the outermost. Default: none,
	// which costs nothing.
	Outgoing []grains.Interceptor
	// Logger receives messages for administrators. Default slog.Default().
	Logger *slog.Logger
	// Network connects to silos of the same process in memory, under the name Listen: the Messages of
	// their silo.Network. For tests.
	Network *actor.Network
}

// TLS names the files of a node's certificates.
//
//	Cert, Key string // this node's certificate, with any intermediate certificates, and its private key, in PEM
//	CA        string // the root certificates, in PEM, to which the certificates of all nodes chain
//	SiloName  string // the DNS name that only the certificates of silos have. Default "silo.martinelli"
type TLS = actor.TLS

func (c Config) withDefaults() Config {
	if c.MaxMessage <= 0 {
		c.MaxMessage = 1 << 20
	}
	if c.Listen == "" && c.Network == nil {
		c.Listen = "127.0.0.1:0"
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}

	return c
}

// startNode starts the node by which silos are reached. Given the cluster's secret, the node presents itself as a silo, and
// proves that it knows the secret.
func startNode(c Config, secret string) (*actor.Node, error) {
	return actor.Start(actor.Config{
		Addr: c.Listen, Network: c.Network, Limit: c.MaxMessage + link.Overhead, SilosOnly: true, TLS: c.TLS, Silo: secret != "", Secret: secret,
		Incarnation: uint64(time.Now().UnixNano()), HeapFloor: c.HeapFloor, Logger: c.Logger,
	})
}

// checkTrusted refuses addresses that are not loopback addresses, unless the Config has TLS, TrustNetwork or a Network.
func (c Config) checkTrusted(addrs []string) error {
	if !c.TLS.IsZero() || c.TrustNetwork || c.Network != nil {
		return nil
	}

	for _, addr := range addrs {
		if !actor.Loopback(addr) {
			return &ConfigError{
				"TLS",
				fmt.Sprintf("is empty, and %q is not a loopback address: anybody on the network could read and change everything. Set TLS. "+
					"If you trust everybody on the network, set TrustNetwork", addr),
			}
		}
	}

	return nil
}

// kinds validates Config.Grains, and returns the kinds by name.
func (c Config) kinds() (map[string]wire.Kind, error) {
	kinds := map[string]wire.Kind{}
	for _, k := range c.Grains {
		if other, duplicate := kinds[k.Name()]; duplicate {
			return nil, &ConfigError{"Grains", other.Clash(k)} // Clash describes the name conflict
		}
		if v := k.Variable(); v != nil && v.Problem != nil {
			return nil, &ConfigError{"Grains", fmt.Sprintf("variable %q: %v", k.Name(), v.Problem)}
		}

		kinds[k.Name()] = k
	}

	kinds[record.Name] = record.Kind() // the kind in which processes record their writes; dataflow.Unmoved reads it
	return kinds, nil
}

// ConfigError says which field of a Config is wrong, and how to fix it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "cluster: Config." + e.Field + ": " + e.Reason }

type caller = wire.AtCaller

// Client is a grains.Caller in a process that is not a silo. Its methods may be called from any goroutine.
type Client struct {
	caller
	state any // see stateOf
}

// stateOf returns a client's state. No field or method of Client mentions that type, and no method that uses it is inlined.
// Otherwise each package that uses a Client would compile the generic code of its engines again.
func stateOf(c *Client) *clientState {
	if state, ok := c.state.(*clientState); ok {
		return state
	}
	return &clientState{Client: c} // c is the zero Client
}

// withClient creates the Client that wraps c.
func withClient(c *clientState) *clientState {
	c.Client = &Client{state: c}
	return c
}

// clientState holds a client's engines and state.
type clientState struct {
	*Client
	node        *actor.Node
	addr        string
	log         *slog.Logger
	peers       link.Peers
	seeds       seeds
	source      membershipSource
	history     history
	kinds       map[string]wire.Kind
	membership  *view.Holder
	seenMu      sync.Mutex
	seen        *view.Table // the newest membership that onMembershipChange has handled
	router      *link.Router
	variables   *variablehost.Client
	coordinator *txnhost.Coordinator
	flows       *flowhost.Follower
	entryPoint  engine.Door
	outbox      link.Outbox
	observers   link.Observers

	// A WebSocket client has these fields, and neither a node nor a membership.
	remote *remote.Link
	copies *mirror.Copies

	lifetime  context.Context
	cancel    context.CancelFunc
	loops     sync.WaitGroup
	closeOnce sync.Once
	closeErr  error
}

// Connect returns a client when a silo has answered and the cluster is serving. ctx limits that wait, not the client's lifetime,
// which Close ends. Give ctx a deadline: without one, Connect waits for as long as no silo answers. Errors: *ConfigError, and
// *NoSilo when ctx has ended, which says for each silo what was wrong. A WebSocket client may also get *SessionRefused.
func Connect(ctx context.Context, c Config) (_ *Client, err error) {
	c = c.withDefaults()
	if c.usesWebSocket() {
		return connectByWebSocket(ctx, c)
	}
	if c.Token != nil || c.HTTPClient != nil {
		return nil, &ConfigError{"Silos", "names no wss:// URL, and Token and HTTPClient are only for those. Remove them, or connect by WebSocket"}
	}

	cl := withClient(&clientState{membership: &view.Holder{Lull: idle.From(ctx)}, log: c.Logger})
	cl.lifetime, cl.cancel = context.WithCancel(context.Background())
	cl.seeds.source, err = discovery.Parse(c.Silos)
	if err != nil {
		return nil, &ConfigError{"Silos", err.Error()}
	}

	for i, interceptor := range c.Outgoing {
		if interceptor == nil {
			return nil, &ConfigError{"Outgoing", fmt.Sprintf("has a nil function at index %d. Remove it", i)}
		}
	}

	if err := c.TLS.Check(); err != nil {
		return nil, &ConfigError{"TLS", err.Error()}
	}

	list, _ := cl.seeds.source.(discovery.Static)
	if err := c.checkTrusted(append([]string{c.Listen}, list...)); err != nil {
		return nil, err
	}

	cl.seeds.checkTrusted = c.checkTrusted
	cl.kinds, err = c.kinds()
	if err != nil {
		return nil, err
	}

	cl.node, err = startNode(c, "")
	if err != nil {
		return nil, fmt.Errorf("cluster: Config.Listen: %w", err)
	}

	defer func() {
		if err != nil {
			cl.cancel()
			err = errors.Join(err, cl.node.Stop(context.WithoutCancel(ctx)))
		}
	}()

	cl.addr = cl.node.Addr()
	cl.peers = link.Peers{Node: cl.node, Views: cl.membership}
	cl.outbox.Limit = c.MaxMessage
	cl.outbox.Logger = c.Logger
	cl.entryPoint.Node = "client " + cl.addr
	cl.caller = wire.NewCaller(&cl.entryPoint)
	cl.router = &link.Router{Peers: cl.peers.With(link.ServiceCalls), Refresh: cl.awaitMembership, Barred: cl.entryPoint.Barred}
	err = cl.findCluster(ctx)
	if err != nil {
		return nil, err
	}

	limit := c.MaxMessage + link.Overhead/2
	requests := link.Transport{Peers: cl.peers.With(link.ServiceVariables)}
	cl.variables = variablehost.NewClient(cl.membership, cl.kinds, requests, limit).InZone(c.Zone)

	// The coordinator runs the attempts of this client's transactions, and submits their commit records to the ledger's leader.
	// Tell sends an attempt's progress to the silos that the attempt has visited. Ask asks another coordinator about one of its
	// attempts. "Block", in the names of the engines, means transaction.
	cl.coordinator = txnhost.New(txnhost.Config{
		Addr: cl.addr, Views: cl.membership, Logger: c.Logger,
		Format: func() int { return cl.membership.Current().Format() }, Committed: cl.variables.Committed,
		Leader: &link.Leader{Peers: cl.peers.With(link.ServicePropose), Ledgers: cl.membership.Current().Ledgers()},
		Tell: func(addr string, n link.Notice) {
			if addr != cl.addr {
				// A silo that misses a notice asks for the attempt's status.
				_ = cl.node.Notify(addr, link.ServiceBlocks, n.Append(nil))
			}
		},
		Ask: func(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
			return link.AskStatus(ctx, cl.node, addr, a)
		},
	})

	cl.observers = link.Observers{Node: cl.node, Limit: c.MaxMessage, Logger: c.Logger}

	// Register now, so that even the first call has an id by which its outcome can be queried.
	err = cl.register(ctx)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}

	flows := link.Transport{Peers: cl.peers.With(link.ServiceSnapshots), Notified: link.ServiceDataflow}
	cl.flows = flowhost.NewFollower(flowhost.FollowerConfig{
		Views: cl.membership, Kinds: cl.kinds, Transport: flows, Logger: c.Logger,
	})
	cl.entryPoint.Open(&engine.Engine{
		Route:      cl.route,
		Variables:  cl.variables,
		Flows:      cl.flows,
		Blocks:     cl.coordinator,
		Kinds:      cl.kinds,
		Observers:  &cl.observers,
		Outgoing:   c.Outgoing,
		MaxMessage: c.MaxMessage,
	})

	cl.node.Handle(link.ServiceObservers, func(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
		if !from.Silo {
			return nil, actor.Refuse("only silos call observers")
		}
		return cl.observers.Serve(ctx, b)
	})

	cl.node.Handle(link.ServiceChanges, func(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
		if !from.Silo {
			return nil, actor.Refuse("only silos fetch the changes of a transaction")
		}
		return cl.router.ServeChanges(ctx, b)
	})

	cl.node.HandleNotify(link.ServiceBlocks, cl.handleNotice)
	cl.node.Handle(link.ServiceStatus, cl.serveStatus)

	cl.node.HandleNotify(link.ServiceDataflow, func(from actor.Peer, b []byte) {
		if from.Silo {
			cl.flows.ServeNotify(from.Addr, b)
		}
	})

	cl.membership.Subscribe(cl.onMembershipChange)
	cl.onMembershipChange(cl.membership.Current()) // the first change is compared with this membership
	cl.loops.Add(1)
	go cl.watchMembership()

	return cl.Client, nil
}

// registerTimeout is how long a client waits for a majority of the silos when it connects. Variables do not need a majority.
const registerTimeout = 5 * time.Second

// register gets the client's number from the ledger. The ids of its calls and transactions begin with that number. An attempt
// with an unknown outcome is repeated: a wasted number does no harm, and the next attempt goes through another silo. Without a
// majority, register returns nil without a number, and a later call or transaction obtains one.
func (c *clientState) register(ctx context.Context) error {
	attemptCtx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	for {
		err := c.coordinator.Register(attemptCtx)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case !errors.Is(err, wire.ErrUnknown) && !errors.Is(err, wire.ErrNotExecuted):
			return err
		case attemptCtx.Err() != nil || errors.Is(err, wire.ErrNotExecuted):
			return nil
		}
	}
}

// route makes a call at the silo that owns the grain.
func (c *clientState) route(ctx context.Context, grain wire.ID, inv wire.Invocation, callID wire.BlockID, retry bool) (err error) {
	// Barred returns the error with which the client refuses all calls, or nil (see setRejectErr). A client that refuses all
	// calls does not queue a one-way call in the outbox. The router refuses it below, so that the caller gets the error. A call
	// of an ordered method (wire.IsOrdered) goes to the outbox only inside a transaction, where the outbox refuses it.
	if inv.Traits().OneWay && c.entryPoint.Barred() == nil && (!wire.IsOrdered(inv.Method()) || wire.BlockOf(ctx) != nil) {
		err := c.outbox.Send(ctx, grain, inv, func(ctx context.Context) error { return c.router.Call(ctx, "", grain, inv, link.Calling{}) })
		if err == nil && !inv.Traits().Stream {
			wire.RecordChange(ctx)
		}
		return err
	}

	if ctx.Err() != nil {
		return wire.Ended(ctx, grain, inv.Method().Info().Name) // the call was not made, because ctx has ended
	}

	// callID is the call's id, and retry reports whether the call was made before. Answered tells the silo up to which id this
	// client has its answers, so that the ledger may forget those answers. In is the caller's transaction, or nil. Begin and End
	// count the call as running in that transaction, and fail if the transaction has already finished.
	options := link.Calling{Root: callID, Retry: retry, Answered: c.coordinator.Answered(callID.Client), In: link.BranchOf(wire.BlockOf(ctx))}
	if err := options.In.Begin(); err != nil {
		return link.Finished(grain, inv)
	}
	defer func() { err = options.In.End(err) }()

	// ClientUseOf reports whether ctx belongs to a grain's turn.
	if use, ok := grainhost.ClientUseOf(ctx); ok {
		return c.routeInTurn(ctx, use, grain, inv, options)
	}

	return c.router.Call(ctx, "", grain, inv, options)
}

// routeInTurn makes a call for a grain's method that has used the client as its Caller. The call becomes part of that method's
// own call.
func (c *clientState) routeInTurn(ctx context.Context, use grainhost.ClientUse, grain wire.ID, inv wire.Invocation, options link.Calling) error {
	options.Effects = use.Effects() // records the call's side effects in the turn

	// Relay returns the turn's silo, and whether that silo must make the call for the client, because the turn belongs to an
	// external call.
	silo, needed := use.Relay(c.membership.Current())
	if !needed || options.Retry || !calling.HasID(ctx, inv.Traits()) || c.entryPoint.Barred() != nil {
		return c.router.Call(ctx, "", grain, inv, options)
	}

	ctx, cancel := calling.Bounded(ctx) // applies the default timeout if ctx has no deadline
	defer cancel()

	principal, err := c.node.Request(ctx, silo, link.ServicePrincipal, nil)
	if err != nil {
		// WithoutFate strips the request's outcome from the text, because the CallError states its own.
		detail := "the client cannot reach the silo of the method that uses it: " + wire.WithoutFate(err.Error())
		return &wire.CallError{To: grain, Method: inv.Method().Info().Name, Cause: wire.ErrNotExecuted, Detail: detail, Ended: ctx.Err()}
	}

	return use.Call(ctx, string(principal), grain, inv, options)
}

// OneWay returns the outcomes of the one-way calls that were made on this client, as counts.
func (c *Client) OneWay() grains.OneWayCounts {
	cl := stateOf(c)
	if cl.remote != nil {
		return cl.remote.OneWay()
	}
	return cl.outbox.Counts()
}

// handleNotice is the handler of link.ServiceBlocks. A silo reports that an attempt of this client is wounded, which means that
// an older transaction needs a lock that the attempt holds.
func (c *clientState) handleNotice(from actor.Peer, payload []byte) {
	if n, err := link.DecodeNotice(payload); err == nil && n.Kind == link.NoticeWound && from.Silo {
		c.coordinator.Wounded(from.Addr, n.Attempt)
	}
}

// serveStatus is the handler of link.ServiceStatus. It returns the status of an attempt of one of this client's transactions.
func (c *clientState) serveStatus(_ context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	n, err := link.DecodeNotice(payload)
	if err != nil {
		return nil, err
	}
	return c.coordinator.Status(n.Attempt).Append(nil), nil
}

// Close disconnects. Transactions that were already submitted are still decided. Close waits up to 5 seconds for one-way calls
// that are in flight.
func (c *Client) Close() error {
	cl := stateOf(c)
	cl.closeOnce.Do(func() {
		if cl.remote != nil {
			cl.closeRemote()
			return
		}

		cl.entryPoint.Close()
		ctx, cancel := context.WithTimeout(context.Background(), calling.CloseTime)
		defer cancel()

		_ = cl.observers.Close(ctx)
		cl.outbox.Drain(ctx)
		cl.cancel()
		cl.loops.Wait()
		cl.flows.Stop()
		cl.coordinator.Stop()
		ctx, cancel = context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()

		cl.deregister(ctx)
		cl.closeErr = cl.node.Stop(ctx)
	})

	return cl.closeErr
}

// deregister tells the silos to forget the outcomes of this client's transactions. If the message is lost, they forget them
// later.
func (c *clientState) deregister(ctx context.Context) {
	if c.entryPoint.Barred() != nil { // its number from register may belong to another client now
		return
	}

	ctx, cancel := context.WithTimeout(ctx, deregisterTimeout)
	defer cancel()

	_ = c.coordinator.End(ctx)
}

// deregisterTimeout is how long Close waits for deregister.
const deregisterTimeout = time.Second

// Membership returns the client's copy of the newest membership: which silos there are, and which of them serves what. A
// WebSocket client has none, and gets an empty table with the number 0.
//
//go:noinline
func (c *Client) Membership() *view.Table {
	cl := stateOf(c)
	if cl.remote != nil {
		return &view.Table{}
	}
	return cl.membership.Current()
}

// View is an alias for Membership.
func (c *Client) View() *view.Table { return c.Membership() }

// Audit returns the hash of every variable that each silo holds, by the silo's address, kind and key: for tests and tools that
// compare replicas. Removed stores are left out. If a store is only down, Audit returns an error. It costs one message per few
// thousand variables. A WebSocket client gets an error.
func (c *Client) Audit(ctx context.Context) (map[string]map[string]map[string]uint64, error) {
	cl := stateOf(c)
	if cl.remote != nil {
		return nil, errByWebSocket
	}

	all := map[string]map[string]map[string]uint64{}
	for _, s := range cl.membership.Current().Members {
		if !s.Keeps() { // it stores no variables
			continue
		}

		kinds := map[string]map[string]uint64{}
		for name, k := range cl.kinds {
			if k.Variable() == nil || name == record.Name {
				continue
			}

			hashes, err := cl.variables.RemoteHashes(ctx, s.ID, name)
			if err != nil {
				return nil, fmt.Errorf("variables %s on silo %s: %w", name, s.Addr, err)
			}

			kinds[name] = hashes
		}

		all[s.Addr] = kinds
	}

	return all, nil
}
