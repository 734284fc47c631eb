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
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// A client that dials silos. Connect starts a node, finds the membership (membership.go), and puts the client together: a
// router for calls, a client of variables, a coordinator of atomic blocks, a follower of views, and observers. The
// application reaches all of those through an engine.Door. Close stops them. websocket.go makes the other sort of client.

// Config says which cluster a client connects to, and how.
type Config struct {
	// Silos says where to find silos: their addresses (Config.Advertise of each) separated by commas, or dns:name:port,
	// dns+srv:_service._tcp.name, file:/path or nats://host:port/name (see package discovery). One silo that answers is
	// enough. While none does, the client looks there again.
	//
	// Or it is wss:// URLs at which silos serve Silo.Edges, separated by commas. The client then opens one WebSocket and
	// needs no port, so it works behind NAT. Listen, MaxMessage, HeapFloor and Network are not used.
	Silos string
	// Token returns what says who a client by WebSocket is. It is called for each connection, and whenever the silo
	// checks the login again. The application gets it as "Authorization: Bearer …". Default: none.
	Token func(ctx context.Context) (string, error)
	// HTTPClient opens the WebSocket: with its CA, certificate, cookies and proxy. Default http.DefaultClient.
	HTTPClient *http.Client
	// ObserversLost is called when the observers of a client by WebSocket have ended, because it has reconnected to
	// another silo, or after more than 10 seconds. Observe again there. It runs on a goroutine of its own.
	ObserversLost func()
	// Grains are the variables and operators that the client uses: what the Shared functions of your packages return.
	// Calling grains does not require it.
	Grains []grains.Kind
	// Listen is the host:port at which silos send their answers. Default: any free port of 127.0.0.1. A client on
	// another machine must set an address that the silos reach.
	Listen string
	// Zone is where the client runs, by the names of the silos' Config.Zone. The client then uses the replicas of variables
	// in that zone first. It is not used by WebSocket. Default: the replica that a hash of the variable's name chooses.
	Zone string
	// TLS names the files of the client's certificate, and of the CA by which it recognises silos. By WebSocket the
	// certificate and the CA are each optional, and the server's certificate must bear the host of the URL.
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
	// Logger gets what administrators want to know. Default slog.Default().
	Logger *slog.Logger
	// Network connects to silos of the same process in memory, under the name Listen: the Messages of
	// their silo.Network. For tests.
	Network *actor.Network
}

// TLS names the files of a node's certificates.
//
//	Cert, Key string // this node's certificate, with those between it and the CA, and its private key, in PEM
//	CA        string // the certificates, in PEM, from which those of all nodes derive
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

// trusts refuses addresses that are not loopback addresses, unless the Config has TLS, TrustNetwork or a Network.
func (c Config) trusts(addrs []string) error {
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

// kinds returns the checked Grains by their names.
func (c Config) kinds() (map[string]wire.Kind, error) {
	kinds := map[string]wire.Kind{}
	for _, k := range c.Grains {
		if other, twice := kinds[k.Name()]; twice {
			return nil, &ConfigError{"Grains", other.Clash(k)}
		}
		if v := k.Variable(); v != nil && v.Problem != nil {
			return nil, &ConfigError{"Grains", fmt.Sprintf("variable %q: %v", k.Name(), v.Problem)}
		}

		kinds[k.Name()] = k
	}

	kinds[record.Name] = record.Kind() // dataflow.Unmoved reads it
	return kinds, nil
}

// ConfigError says which field of a Config is wrong, and how to mend it.
type ConfigError struct{ Field, Reason string }

func (e *ConfigError) Error() string { return "cluster: Config." + e.Field + ": " + e.Reason }

type caller = wire.AtCaller

// Client is a grains.Caller in a process that is not a silo. Its methods may be called from any goroutine.
type Client struct {
	caller
	held any // see connectedOf
}

// connectedOf returns what a client consists of. No field or method of Client names that type, and no method that uses it is
// inlined: each package that uses a Client would compile the generic code of its engines again.
func connectedOf(c *Client) *connected {
	if held, ok := c.held.(*connected); ok {
		return held
	}
	return &connected{Client: c} // of the zero Client
}

// withClient gives c its Client.
func withClient(c *connected) *connected {
	c.Client = &Client{held: c}
	return c
}

// connected is what a client consists of.
type connected struct {
	*Client
	node      *actor.Node
	addr      string
	log       *slog.Logger
	peers     link.Peers
	seeds     seeds
	source    viewSource
	past      past
	kinds     map[string]wire.Kind
	views     *view.Holder
	seenMu    sync.Mutex
	seen      *view.Table // the newest that moved was told of
	router    *link.Router
	variables *variables.Client
	blocks    *blocks.Coordinator
	flows     *dataflow.Follower
	door      engine.Door
	outbox    link.Outbox
	observers link.Observers

	// A client by WebSocket has these, and neither a node nor a view.
	remote *remote.Link
	copies *mirror.Copies

	life  context.Context
	end   context.CancelFunc
	loops sync.WaitGroup
	once  sync.Once
	err   error
}

// Connect returns a client when a silo has answered and the cluster serves. ctx limits that wait, not the client's
// life, which Close ends. Give ctx a deadline: without one, Connect waits for as long as no silo answers. Errors:
// *ConfigError, and *NoSilo when ctx has ended, which says for each silo what was wrong. By WebSocket also
// *SessionRefused.
func Connect(ctx context.Context, c Config) (_ *Client, err error) {
	c = c.withDefaults()
	if c.byWebSocket() {
		return connectByWebSocket(ctx, c)
	}
	if c.Token != nil || c.HTTPClient != nil {
		return nil, &ConfigError{"Silos", "names no wss:// URL, and Token and HTTPClient are only for those. Remove them, or connect by WebSocket"}
	}

	cl := withClient(&connected{views: &view.Holder{Lull: idle.From(ctx)}, log: c.Logger})
	cl.life, cl.end = context.WithCancel(context.Background())
	cl.seeds.source, err = discovery.Parse(c.Silos)
	if err != nil {
		return nil, &ConfigError{"Silos", err.Error()}
	}

	for i, one := range c.Outgoing {
		if one == nil {
			return nil, &ConfigError{"Outgoing", fmt.Sprintf("has a nil function at index %d. Remove it", i)}
		}
	}

	if err := c.TLS.Check(); err != nil {
		return nil, &ConfigError{"TLS", err.Error()}
	}

	list, _ := cl.seeds.source.(discovery.Static)
	if err := c.trusts(append([]string{c.Listen}, list...)); err != nil {
		return nil, err
	}

	cl.seeds.trusted = c.trusts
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
			cl.end()
			err = errors.Join(err, cl.node.Stop(context.WithoutCancel(ctx)))
		}
	}()

	cl.addr = cl.node.Addr()
	cl.peers = link.Peers{Node: cl.node, Views: cl.views}
	cl.outbox.Limit = c.MaxMessage
	cl.outbox.Logger = c.Logger
	cl.door.Node = "client " + cl.addr
	cl.caller = wire.NewCaller(&cl.door)
	cl.router = &link.Router{Peers: cl.peers.With(link.ServiceCalls), Refresh: cl.awaitView, Barred: cl.door.Barred}
	err = cl.find(ctx)
	if err != nil {
		return nil, err
	}

	limit := c.MaxMessage + link.Overhead/2
	requests := link.Transport{Peers: cl.peers.With(link.ServiceVariables)}
	cl.variables = variables.NewClient(cl.views, cl.kinds, requests, limit).InZone(c.Zone)

	// The coordinator runs the attempts of this client's blocks, and submits their commit records to the ledger's leader.
	// Tell sends an attempt's progress to the silos where it has been. Ask asks another coordinator about one of its
	// attempts.
	cl.blocks = blocks.New(blocks.Config{
		Addr: cl.addr, Views: cl.views, Logger: c.Logger,
		Format: func() int { return cl.views.Current().Format() }, Committed: cl.variables.Committed,
		Leader: &link.Leader{Peers: cl.peers.With(link.ServicePropose), Ledgers: cl.views.Current().Ledgers()},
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

	// Calls have ids, by which their outcome can be asked for, from the first on.
	err = cl.register(ctx)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}

	flows := link.Transport{Peers: cl.peers.With(link.ServiceSnapshots), Notified: link.ServiceDataflow}
	cl.flows = dataflow.NewFollower(dataflow.FollowerConfig{
		Views: cl.views, Kinds: cl.kinds, Transport: flows, Logger: c.Logger,
	})
	cl.door.Open(&engine.Engine{
		Route:      cl.route,
		Variables:  cl.variables,
		Flows:      cl.flows,
		Blocks:     cl.blocks,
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

	cl.node.HandleNotify(link.ServiceBlocks, cl.notice)
	cl.node.Handle(link.ServiceStatus, cl.serveStatus)

	cl.node.HandleNotify(link.ServiceDataflow, func(from actor.Peer, b []byte) {
		if from.Silo {
			cl.flows.ServeNotify(from.Addr, b)
		}
	})

	cl.views.Subscribe(cl.moved)
	cl.moved(cl.views.Current()) // the first change is compared with this membership
	cl.loops.Add(1)
	go cl.watchViews()

	return cl.Client, nil
}

// registerTime is how long a client waits for a majority of the silos when it connects. Variables need none.
const registerTime = 5 * time.Second

// register gets the client's number from the ledger. The ids of its calls and blocks begin with that number. A try with an
// unknown outcome is repeated: a wasted number does no harm, and the next try goes by way of another silo. Without a
// majority, register returns nil without a number, and a later call or block gets one.
func (c *connected) register(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, registerTime)
	defer cancel()

	for {
		err := c.blocks.Register(bounded)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case !errors.Is(err, wire.ErrUnknown) && !errors.Is(err, wire.ErrNotExecuted):
			return err
		case bounded.Err() != nil || errors.Is(err, wire.ErrNotExecuted):
			return nil
		}
	}
}

// route makes a call at the silo that owns the grain.
func (c *connected) route(ctx context.Context, to wire.ID, inv wire.Invocation, root wire.BlockID, retry bool) (err error) {
	// A barred client does not queue a one-way call. The router refuses it below, so that the caller gets the error.
	// An ordered call goes to the outbox only inside a transaction, to be refused.
	if inv.Traits().OneWay && c.door.Barred() == nil && (!wire.IsOrdered(inv.Method()) || wire.BlockOf(ctx) != nil) {
		err := c.outbox.Send(ctx, to, inv, func(ctx context.Context) error { return c.router.Call(ctx, "", to, inv, link.Calling{}) })
		if err == nil && !inv.Traits().Stream {
			wire.RecordChange(ctx)
		}
		return err
	}

	if ctx.Err() != nil {
		return wire.Ended(ctx, to, inv.Method().Info().Name)
	}

	// root is the call's id, and retry says that the call was made before. Answered tells the silo up to which id this
	// client has its answers, so that the ledger may forget those.
	how := link.Calling{Root: root, Retry: retry, Answered: c.blocks.Answered(root.Client), In: link.BranchOf(wire.BlockOf(ctx))}
	if err := how.In.Begin(); err != nil {
		return link.Finished(to, inv)
	}
	defer func() { err = how.In.End(err) }()

	if use, ok := grainhost.ClientUseOf(ctx); ok {
		return c.routeInTurn(ctx, use, to, inv, how)
	}

	return c.router.Call(ctx, "", to, inv, how)
}

// routeInTurn makes a call for which a grain's method has used the client as its Caller. It becomes a part of that method's call.
func (c *connected) routeInTurn(ctx context.Context, use grainhost.ClientUse, to wire.ID, inv wire.Invocation, how link.Calling) error {
	how.Effects = use.Effects()
	silo, needed := use.Relay(c.views.Current())
	if !needed || how.Retry || !calling.HasID(ctx, inv.Traits()) || c.door.Barred() != nil {
		return c.router.Call(ctx, "", to, inv, how)
	}

	ctx, cancel := calling.Bounded(ctx)
	defer cancel()

	principal, err := c.node.Request(ctx, silo, link.ServicePrincipal, nil)
	if err != nil {
		detail := "the client cannot reach the silo of the method that uses it: " + wire.WithoutFate(err.Error())
		return &wire.CallError{To: to, Method: inv.Method().Info().Name, Cause: wire.ErrNotExecuted, Detail: detail, Ended: ctx.Err()}
	}

	return use.Call(ctx, string(principal), to, inv, how)
}

// OneWay is what became of the one-way calls that were made on this client.
func (c *Client) OneWay() grains.OneWayCounts {
	cl := connectedOf(c)
	if cl.remote != nil {
		return cl.remote.OneWay()
	}
	return cl.outbox.Counts()
}

// notice is the handler of link.ServiceBlocks. A silo says that an attempt of this client is wounded: an older block needs
// what the attempt has locked.
func (c *connected) notice(from actor.Peer, payload []byte) {
	if n, err := link.DecodeNotice(payload); err == nil && n.Kind == link.NoticeWound && from.Silo {
		c.blocks.Wounded(from.Addr, n.Attempt)
	}
}

// serveStatus is the handler of link.ServiceStatus. It says how far an attempt of one of this client's blocks is.
func (c *connected) serveStatus(_ context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	n, err := link.DecodeNotice(payload)
	if err != nil {
		return nil, err
	}
	return c.blocks.Status(n.Attempt).Append(nil), nil
}

// Close disconnects. Blocks that are submitted are decided all the same. Close waits up to 5 seconds for one-way
// calls that are on their way.
func (c *Client) Close() error {
	cl := connectedOf(c)
	cl.once.Do(func() {
		if cl.remote != nil {
			cl.closeRemote()
			return
		}

		cl.door.Close()
		ctx, cancel := context.WithTimeout(context.Background(), calling.CloseTime)
		defer cancel()

		_ = cl.observers.Close(ctx)
		cl.outbox.Drain(ctx)
		cl.end()
		cl.loops.Wait()
		cl.flows.Stop()
		cl.blocks.Stop()
		ctx, cancel = context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()

		cl.sayGoodbye(ctx)
		cl.err = cl.node.Stop(ctx)
	})

	return cl.err
}

// sayGoodbye has the silos forget what became of this client's blocks. If they do not hear it, they do so later.
func (c *connected) sayGoodbye(ctx context.Context) {
	if c.door.Barred() != nil { // its number may be another client's now
		return
	}

	ctx, cancel := context.WithTimeout(ctx, goodbyeTime)
	defer cancel()

	_ = c.blocks.End(ctx)
}

// goodbyeTime is for how long Close waits for that.
const goodbyeTime = time.Second

// Membership returns the client's copy of the newest membership: which silos there are, and which of them serves what.
// A client by WebSocket has none, and gets an empty table with the number 0.
//
//go:noinline
func (c *Client) Membership() *view.Table {
	cl := connectedOf(c)
	if cl.remote != nil {
		return &view.Table{}
	}
	return cl.views.Current()
}

// View is another name of Membership.
func (c *Client) View() *view.Table { return c.Membership() }

// Audit returns the hash of every variable that each silo holds, by the silo's address, kind and key: for tests and
// tools that compare replicas. Removed stores are left out. If a store is only down, Audit returns an error. It costs
// one message per some thousand variables. A client by WebSocket gets an error.
func (c *Client) Audit(ctx context.Context) (map[string]map[string]map[string]uint64, error) {
	cl := connectedOf(c)
	if cl.remote != nil {
		return nil, errByWebSocket
	}

	all := map[string]map[string]map[string]uint64{}
	for _, s := range cl.views.Current().Members {
		if !s.Keeps() {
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
