package actor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/actor/dial"
)

// A Node, its start and its stop, and what it knows of each other address (peer). request.go has the caller's side, and
// serve.go the handler's. Both use a transport: TCP (tcp.go) or memory (network.go). The transport reports connections that
// are made or lost by calling reached, failCalls, callerLost and peerGone here.

// Handler answers requests. It runs on a goroutine of its own. ctx carries the
// caller's deadline and is cancelled when the caller cancels, is gone, or this
// node stops without waiting. The payload is the handler's to keep; the answer
// may alias it. An error arrives at the caller as a [*RemoteFailure] (see
// [WireError]), one made by [Refuse] as [ErrNotExecuted]; a panic is recovered
// into an error.
type Handler func(ctx context.Context, from Peer, payload []byte) ([]byte, error)

// Node is one end of the network. All methods may be called from any
// goroutine.
type Node struct {
	cfg       Config
	addr      string
	transport transport

	mu       sync.Mutex // guards replacement of the maps behind the four pointers
	handlers atomic.Pointer[map[Service]Handler]
	notified atomic.Pointer[map[Service]func(Peer, []byte)]
	atOnce   atomic.Pointer[map[Service]func(Peer, []byte)] // those of notified that a connection's reader may call
	onGone   atomic.Pointer[[]func(string)]

	ids     atomic.Uint64 // the id of this node's last request
	calls   callTable     // this node's requests that wait for replies
	idle    sync.Pool     // of *call, to be used again
	served  servedTable   // the requests of others that are being served
	inboxes inboxes
	peers   sync.Map   // address → *peer
	holding sync.Mutex // guards peer.held, and the removal of peers

	guard           *Guard
	dialer          dial.Dialer
	store           string // of Config.Identity
	work            work
	workerPool      workerPool
	arrives         arrivals
	left            atomic.Bool // Stop has come to its end
	dropped         atomic.Uint64
	refused         atomic.Uint64
	turnedAway      atomic.Uint64 // requests that were refused because the node was stopping
	warned          atomic.Int64  // when warn last logged, in seconds
	omittedWarnings atomic.Int64  // how many warnings it has left out since then
}

// transport carries envelopes, each on the channel of its service. It calls
// back Node.receive, failCalls, peerGone and callerLost, outgoing.begin and
// Node.refuse.
type transport interface {
	// send takes o over. An error says that it was not sent and never will be;
	// otherwise o is on its way, or is refused later. It does not block on the
	// network. Envelopes that one goroutine sends to one address on one channel
	// other than Bulk arrive in order while the connection lives.
	send(o outgoing) error
	// reset drops the connection to addr, if any.
	reset(addr string, ch Channel)
	// flush returns when everything sent has been taken in by the other ends,
	// or when ctx ends.
	flush(ctx context.Context)
	// close ends all connections. No call back comes after it.
	close()
	// release returns when the address is free for another node, soon, or when ctx ends. It comes after close.
	release(ctx context.Context)
}

// outgoing is an envelope on its way to an address. call is nil unless it is a
// request.
type outgoing struct {
	to   string
	peer *peer // what is known of to, if the sender has looked that up
	env  *Envelope
	call *call
	silo bool // only where the other end has shown to be a silo
	// store is whose silo that must be; empty: any
	store string
}

func (o outgoing) channel() Channel { return Service(o.env.Service).Channel() }

// origin is how an envelope came: from whom, and on which channel.
type origin struct {
	identity
	channel      Channel
	peer         *peer         // what this node knows of who speaks there, if that was looked up
	requestQueue *requestQueue // where requests wait for a worker, if they came over a connection
}

// peer is what a node knows of one address.
type peer struct {
	held  int                   // connections to and from there; without any it is forgotten
	silo  atomic.Bool           // the node that was reached there has proved to be a silo
	older atomic.Bool           // a sender from there has proved that it knows the secret, in the older form of handshakes
	owner atomic.Pointer[owner] // of a client's address; nil while nobody has said so
	asked atomic.Uint64         // the requests on Calls that came from there, if it is a client
	// cluster is that of the silo that was reached there
	cluster atomic.Pointer[string]
	on      [channels]struct {
		calls, bytes atomic.Int64  // this node's requests that are unanswered
		serving      atomic.Int64  // its requests that are being served here
		incarnation  atomic.Uint64 // the last that was heard of; 0: none
		bound        heardBound
		link         atomic.Pointer[link] // the last that was used; it may have ended
	}
	received traffic // if it is a silo
}

// wrong says why o must not be sent to who, which was reached at addr; nil if it may.
func (o *outgoing) wrong(addr string, who *identity) error {
	switch {
	case o.silo && !who.silo:
		return notASilo(addr)
	case differ(o.store, who.store):
		return otherStore(addr, o.store, who.store)
	}

	return nil
}

func notASilo(addr string) error {
	return &Foreign{Addr: addr, Reason: "it has not shown to be a silo: its certificate does not bear the name of those, or it says that it is a client"}
}

// Start opens a node. Requests that arrive before their service has a handler
// are refused as not executed. A taken port is a [*PortInUse].
func Start(cfg Config) (*Node, error) {
	if len(cfg.Advertise) > maxAddr || !utf8.ValidString(cfg.Advertise) || len(cfg.Addr) > maxAddr || !utf8.ValidString(cfg.Addr) {
		return nil, fmt.Errorf("actor: an address must be UTF-8 of at most %d bytes: %q, %q", maxAddr, cfg.Advertise, cfg.Addr)
	}

	n := &Node{cfg: cfg.withDefaults()}
	n.inboxes.init(n)
	n.work.init()
	var err error
	n.guard, err = newGuard(n.cfg)
	if err != nil {
		return nil, err
	}

	if cfg.Identity != nil {
		n.store = cfg.Identity.Introduce().Store
	}

	if cfg.Network != nil {
		err = n.join(cfg.Network)
	} else {
		err = startTCP(n)
	}

	if err != nil {
		return nil, err
	}

	return n, nil
}

// Addr is the address by which others reach this node.
func (n *Node) Addr() string { return n.addr }

// Incarnation is the number that tells this start of the node from others at its address.
func (n *Node) Incarnation() uint64 { return n.cfg.Incarnation }

// Limit is the largest payload in bytes, on channels other than Bulk.
func (n *Node) Limit() int { return n.cfg.Limit }

// Guard begins and checks this node's connections, and others of its process.
func (n *Node) Guard() *Guard { return n.guard }

// Belong binds a client to the cluster of the silo that it has reached at addr. Silos of other clusters are refused from now
// on, as a [*Foreign]. It does nothing if that silo has not named its cluster.
func (n *Node) Belong(addr string) {
	if c := n.peer(addr).cluster.Load(); c != nil && *c != "" {
		n.guard.cluster.CompareAndSwap(nil, c)
	}
}

// Dropped counts the messages that this node had to drop: notifications beyond
// the bound of their queue or without a handler, and garbage.
func (n *Node) Dropped() uint64 { return n.dropped.Load() }

// Refused counts the requests of others that this node had no room for, by the
// bounds of its Config.
func (n *Node) Refused() uint64 { return n.refused.Load() }

// Handle sets the handler of requests to s. A service has one; a second panics.
func (n *Node) Handle(s Service, h Handler) {
	n.mu.Lock()
	defer n.mu.Unlock()
	register(&n.handlers, s, h)
}

// HandleNotify sets the handler of notifications to s. It is called in order
// for each sender, on a goroutine for each (sender, service), never on the
// transport's. The payload is the handler's to keep.
func (n *Node) HandleNotify(s Service, h func(from Peer, payload []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	register(&n.notified, s, h)
}

// HandleNotifyAtOnce is [Node.HandleNotify] for a handler that takes microseconds, waits for nothing but locks that are
// held as briefly, and keeps nothing of the payload. What a silo sends over TCP is handled by the goroutine that reads
// its connection, so a slow handler delays the whole channel.
func (n *Node) HandleNotifyAtOnce(s Service, h func(from Peer, payload []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	register(&n.notified, s, h)
	register(&n.atOnce, s, h)
}

func register[H any](p *atomic.Pointer[map[Service]H], s Service, h H) {
	next := map[Service]H{}
	if old := p.Load(); old != nil {
		next = maps.Clone(*old)
	}
	if _, taken := next[s]; taken {
		panic(fmt.Sprintf("actor: service %d has a handler already", s))
	}

	next[s] = h
	p.Store(&next)
}

func lookup[H any](p *atomic.Pointer[map[Service]H], s Service) (H, bool) {
	if m := p.Load(); m != nil {
		h, ok := (*m)[s]
		return h, ok
	}

	var none H
	return none, false
}

// OnPeerGone adds a function that is called, on a goroutine of its own, each
// time a connection to or from addr is lost. It is a hint: the peer may be
// alive, and a peer that vanishes without a word is noticed only by keepalive.
func (n *Node) OnPeerGone(f func(addr string)) {
	n.mu.Lock()
	defer n.mu.Unlock()

	var next []func(string)
	if old := n.onGone.Load(); old != nil {
		next = append(next, *old...)
	}

	next = append(next, f)
	n.onGone.Store(&next)
}

// Fail says that the peer at addr is known to be gone: all requests in flight
// to it fail at once with [ErrUnknown], its requests being served here are
// cancelled, and its connection is dropped. A later request dials anew.
func (n *Node) Fail(addr string) {
	p := n.hold(addr)
	defer n.letGo(addr, p)

	for ch := range channels {
		n.transport.reset(addr, ch)
		n.calls.fail(addr, ch, "the peer is gone", true)
		n.abandon(addr, p, ch)
	}
}

// statusAbandoned answers a request that was cancelled while it was served. It lies outside the enum, because nodes of all
// releases report such a status as ErrUnknown.
const statusAbandoned Status = 100

// abandon cancels the requests of a peer that are being served, and tells the peer. A new process may have its address already,
// and there may be no connection to it whose loss would end its wait.
func (n *Node) abandon(addr string, p *peer, ch Channel) {
	var requests []*Envelope
	n.served.cancelIf(func(k callKey, s *served) bool {
		if k.peer != p || k.channel != ch {
			return false
		}
		requests = append(requests, &Envelope{Id: k.id, Service: s.env.Service, Sender: addr, SenderIncarnation: k.incarnation})
		return true
	})

	for _, r := range requests {
		n.answer(r, &Envelope{Status: statusAbandoned})
	}
}

// FailLater returns a function that ends, with [ErrUnknown], the requests to addr that are in flight now and still are
// then. It spares later ones, which another incarnation may be serving.
func (n *Node) FailLater(addr string) (fail func()) {
	last := n.ids.Load()
	return func() {
		n.calls.end(ErrUnknown, "the peer is gone", func(c *call) bool { return c.env.Id <= last && c.to.Addr == addr && c.begun.Load() })
	}
}

// Clients returns how many requests each client has sent on [Calls], by its address. A client is forgotten with its last
// connection.
func (n *Node) Clients() map[string]uint64 {
	clients := map[string]uint64{}
	n.peers.Range(func(addr, p any) bool {
		if asked := p.(*peer).asked.Load(); asked > 0 {
			clients[addr.(string)] = asked
		}
		return true
	})

	return clients
}

// failCalls ends the requests to addr that have begun, because the connection is lost. delivered says whether any of them
// may have been written.
func (n *Node) failCalls(addr string, ch Channel, delivered bool) {
	n.calls.fail(addr, ch, "the connection was lost", delivered)
}

// peerGone calls the functions of OnPeerGone.
func (n *Node) peerGone(addr string) {
	if fs := n.onGone.Load(); fs != nil && !n.left.Load() {
		for _, f := range *fs {
			go f(addr)
		}
	}
}

// callerLost is called when the connection from addr has ended. Its replies to this node are lost, and it no longer waits
// for this node's replies.
func (n *Node) callerLost(addr string, ch Channel) {
	n.served.cancelFrom(n.peer(addr), ch)
	n.failCalls(addr, ch, true)
	n.peerGone(addr)
}

// reached is called when the transport has connected to addr. It notes who is there, and forgets the last incarnation: the
// next one that speaks from addr is the node that was just reached, and must not count as a restart.
func (n *Node) reached(addr string, ch Channel, who identity) {
	p := n.peer(addr)
	p.silo.Store(who.silo)
	p.claim(who.principal, true)
	p.cluster.Store(&who.cluster)
	p.on[ch].incarnation.Store(0)
}

// hello is the first envelope on a connection of the channel that s is on.
func (n *Node) hello(s Service) *Envelope {
	return &Envelope{Codec: codec, Kind: Kind_KIND_HELLO, Service: uint32(s), Sender: n.addr, SenderIncarnation: n.cfg.Incarnation}
}

func (n *Node) peer(addr string) *peer {
	if p, ok := n.peers.Load(addr); ok {
		return p.(*peer)
	}
	p, _ := n.peers.LoadOrStore(addr, new(peer))
	return p.(*peer)
}

// known is peer, but nil for an address of which nothing is known.
func (n *Node) known(addr string) *peer {
	p, _ := n.peers.Load(addr)
	known, _ := p.(*peer)
	return known
}

// showedOlder says whether a connection from addr has proved the secret in the older form of the handshake. This node may
// then dial addr in that form too, to reply.
func (n *Node) showedOlder(addr string) bool {
	p := n.known(addr)
	return p != nil && p.older.Load()
}

// hold returns the peer of addr, and keeps it in n.peers until letGo. Each connection holds its peer.
func (n *Node) hold(addr string) *peer {
	n.holding.Lock()
	defer n.holding.Unlock()
	p := n.peer(addr)
	p.held++
	return p
}

// letGo ends a connection's hold of p, and forgets p when it was the last.
func (n *Node) letGo(addr string, p *peer) {
	n.holding.Lock()
	defer n.holding.Unlock()

	p.held--
	if p.held == 0 {
		n.peers.CompareAndDelete(addr, p)
	}
}

// forget forgets addr, unless there is a connection to or from there.
func (n *Node) forget(addr string) {
	n.letGo(addr, n.hold(addr))
}

// Stop drains the node: new requests from others are refused as not executed,
// those being served are finished and answered while ctx lasts and cancelled
// then, and the node leaves. Requests that this node still waits for end as
// [ErrUnknown]. Afterwards the port is free, unless ctx ended first. Stopping
// twice is harmless. The error is ctx's, when handlers had to be cut short.
func (n *Node) Stop(ctx context.Context) error {
	if !n.work.stop() {
		return nil
	}

	var err error
	select {
	case <-n.work.idle:
		n.flushReplies(ctx)
	case <-ctx.Done():
		err = ctx.Err()
	}

	n.left.Store(true)
	n.transport.close()
	n.served.cancelAll()
	n.workerPool.stop()
	n.calls.failAll("this node has stopped")
	n.inboxes.close()
	n.transport.release(ctx)

	return err
}

// flushRepliesTime bounds flushReplies, because some callers may go on calling a node that stops.
const flushRepliesTime = 2 * time.Second

// flushReplies returns when the peers have received all replies. It flushes again if more requests were refused meanwhile.
// Those refusals matter: a refused caller asks another node at once, but a caller without a reply cannot know whether it
// may.
func (n *Node) flushReplies(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushRepliesTime)
	defer cancel()

	for before := uint64(math.MaxUint64); before != n.turnedAway.Load() && ctx.Err() == nil; {
		before = n.turnedAway.Load()
		n.transport.flush(ctx)
	}
}

// warn logs something that other nodes may have caused. It logs once in 10 seconds at most, so that a stranger cannot fill
// the log.
func (n *Node) warn(what string, err error) {
	now := time.Now().Unix()
	if last := n.warned.Load(); now-last < 10 || !n.warned.CompareAndSwap(last, now) {
		n.omittedWarnings.Add(1)
		return
	}

	n.cfg.Logger.Warn(what, slog.String("node", n.addr), slog.Any("error", err), slog.Int64("omitted", n.omittedWarnings.Swap(0)))
}
