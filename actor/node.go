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

// This file has Node, its start and stop, and its state for each remote address (peer). request.go has the caller's side, and
// serve.go the handler's side. Both use a transport: TCP (tcp.go) or memory (network.go). The transport reports established and
// lost connections by calling onConnected, failCalls, callerLost and notifyPeerLost.

// Handler answers requests. It runs on its own goroutine. ctx carries the caller's deadline, and is cancelled when the caller
// cancels or is gone, or when this node stops without waiting. The handler may keep the payload, and its reply may alias it. An
// error reaches the caller as a [*RemoteFailure] (see [WireError]), or as [ErrNotExecuted] if [Refuse] created it. A panic is
// recovered and converted to an error.
type Handler func(ctx context.Context, from Peer, payload []byte) ([]byte, error)

// Node is an endpoint of the network. All methods may be called from any goroutine.
type Node struct {
	cfg       Config
	addr      string
	transport transport

	mu             sync.Mutex // guards replacement of the maps behind the four pointers
	handlers       atomic.Pointer[map[Service]Handler]
	notifyHandlers atomic.Pointer[map[Service]func(Peer, []byte)]
	inlineHandlers atomic.Pointer[map[Service]func(Peer, []byte)] // the subset of notification handlers that a connection's reader may call directly
	onPeerLost     atomic.Pointer[[]func(string)]

	lastRequestID atomic.Uint64 // the id of this node's last request
	calls         callTable     // this node's requests that wait for replies
	callPool      sync.Pool     // a pool of *call, for reuse
	served        servedTable   // other nodes' requests that are being served
	inboxes       inboxes
	peers         sync.Map   // address → *peer
	peersMu       sync.Mutex // guards peer.refs, and the removal of peers

	guard                *Guard
	dialer               dial.Dialer
	store                string // the id of the silo's data directory, from Config.Identity
	admission            admissionControl
	workerPool           workerPool
	bulkReservations     bulkByteCounter
	stopped              atomic.Bool // Stop has finished draining the node
	dropped              atomic.Uint64
	refused              atomic.Uint64
	refusedWhileStopping atomic.Uint64 // requests that were refused because the node was stopping
	lastWarning          atomic.Int64  // when warn last logged, in seconds
	omittedWarnings      atomic.Int64  // how many warnings were suppressed since then
}

// transport carries envelopes, each on the channel of its service. It calls
// back Node.receive, failCalls, notifyPeerLost and callerLost, outgoing.begin and
// Node.refuse.
type transport interface {
	// send takes ownership of o. An error means that o was not sent and never will be. Otherwise o is on its way, or is refused
	// later. send does not block on the network. Envelopes that one goroutine sends to one address, on one channel other than
	// Bulk, arrive in order as long as the connection lasts.
	send(o outgoing) error
	// reset drops the connection to addr, if any.
	reset(addr string, ch Channel)
	// flush returns when everything sent has been received by the other ends, or when ctx ends.
	flush(ctx context.Context)
	// close ends all connections. The transport makes no callbacks afterwards.
	close()
	// release waits until the address is free for another node, which takes little time, or until ctx ends. It is called after
	// close.
	release(ctx context.Context)
}

// outgoing is an envelope on its way to an address. call is nil unless it is a
// request.
type outgoing struct {
	to   string
	peer *peer // the state of the destination, if the sender has looked it up
	env  *Envelope
	call *call
	silo bool // send only if the other end has proved to be a silo
	// store is the store id that the destination must have. If it is empty, any store is accepted.
	store string
}

func (o outgoing) channel() Channel { return Service(o.env.Service).Channel() }

// origin describes where an envelope came from: its sender and its channel.
type origin struct {
	identity
	channel      Channel
	peer         *peer         // the state of the sender, if it has been looked up
	requestQueue *requestQueue // where requests wait for a worker, if they came over a connection
}

// peer is a node's state for one remote address.
type peer struct {
	refs           int                   // connections to and from the address; the peer is removed when there are none
	silo           atomic.Bool           // the node that was dialled at the address has proved to be a silo
	legacy         atomic.Bool           // a sender from the address has proved knowledge of the secret in the legacy handshake
	owner          atomic.Pointer[owner] // the owner of a client's address; nil until a principal claims it
	clientRequests atomic.Uint64         // the number of requests on Calls from the address, if it is a client
	// cluster is the cluster id of the silo that was dialled at the address.
	cluster    atomic.Pointer[string]
	perChannel [channels]struct {
		calls, bytes atomic.Int64  // this node's requests that are unanswered
		serving      atomic.Int64  // the peer's requests that are being served here
		incarnation  atomic.Uint64 // the last incarnation seen; 0 if none
		remoteLimit  peerLimit
		link         atomic.Pointer[link] // the send queue and connection that were last used; they may have ended
	}
	received traffic // what has arrived from the address; counted only for silos
}

// checkDestination returns an error if o must not be sent to peerID, the node that was reached at addr.
func (o *outgoing) checkDestination(addr string, peerID *identity) error {
	switch {
	case o.silo && !peerID.silo:
		return notASilo(addr)
	case differ(o.store, peerID.store):
		return otherStore(addr, o.store, peerID.store)
	}

	return nil
}

func notASilo(addr string) error {
	return &Foreign{Addr: addr, Reason: "it has not proved to be a silo: its certificate does not contain the name of silos, or it says that it is a client"}
}

// Start opens a node. Requests that arrive before their service has a handler are refused as not executed. If the port is in use,
// the error is a [*PortInUse].
func Start(cfg Config) (*Node, error) {
	if len(cfg.Advertise) > maxAddr || !utf8.ValidString(cfg.Advertise) || len(cfg.Addr) > maxAddr || !utf8.ValidString(cfg.Addr) {
		return nil, fmt.Errorf("actor: an address must be UTF-8 of at most %d bytes: %q, %q", maxAddr, cfg.Advertise, cfg.Addr)
	}

	n := &Node{cfg: cfg.withDefaults()}
	n.inboxes.init(n)
	n.admission.init()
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

// Incarnation returns the number that distinguishes this start of the node from others at its address.
func (n *Node) Incarnation() uint64 { return n.cfg.Incarnation }

// Limit is the largest payload in bytes, on channels other than Bulk.
func (n *Node) Limit() int { return n.cfg.Limit }

// Guard returns the guard that performs the handshakes of this node's connections, and of other connections of its process.
func (n *Node) Guard() *Guard { return n.guard }

// Belong binds a client to the cluster of the silo that it has reached at addr. Silos of other clusters are refused from now
// on, as a [*Foreign]. It does nothing if that silo has not named its cluster.
func (n *Node) Belong(addr string) {
	if c := n.peer(addr).cluster.Load(); c != nil && *c != "" {
		n.guard.cluster.CompareAndSwap(nil, c)
	}
}

// Dropped counts the messages that this node had to drop: notifications that exceed their queue's limit or have no handler, and
// invalid messages.
func (n *Node) Dropped() uint64 { return n.dropped.Load() }

// Refused counts the requests from other nodes that this node has refused at the limits of its Config.
func (n *Node) Refused() uint64 { return n.refused.Load() }

// Handle sets the handler of requests to s. A service has one handler; setting a second one panics.
func (n *Node) Handle(s Service, h Handler) {
	n.mu.Lock()
	defer n.mu.Unlock()
	register(&n.handlers, s, h)
}

// HandleNotify sets the handler of notifications to s. It is called in order for each sender, on a goroutine for each (sender,
// service), never on a goroutine of the transport. The handler may keep the payload.
func (n *Node) HandleNotify(s Service, h func(from Peer, payload []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	register(&n.notifyHandlers, s, h)
}

// HandleNotifyAtOnce is [Node.HandleNotify] for a handler that takes microseconds, waits for nothing but locks that are held as
// briefly, and keeps nothing of the payload. Notifications that a silo sends over TCP are handled by the goroutine that reads its
// connection, so a slow handler delays the whole channel.
func (n *Node) HandleNotifyAtOnce(s Service, h func(from Peer, payload []byte)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	register(&n.notifyHandlers, s, h)
	register(&n.inlineHandlers, s, h)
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

// OnPeerGone adds a function that is called, on a goroutine of its own, each time a connection to or from addr is lost. It is a
// hint: the peer may be alive, and a peer that vanishes silently is noticed only by keepalive.
func (n *Node) OnPeerGone(f func(addr string)) {
	n.mu.Lock()
	defer n.mu.Unlock()

	var next []func(string)
	if old := n.onPeerLost.Load(); old != nil {
		next = append(next, *old...)
	}

	next = append(next, f)
	n.onPeerLost.Store(&next)
}

// Fail tells the node that the peer at addr is known to be gone: all requests in flight to it fail at once with [ErrUnknown], its
// requests being served here are cancelled, and its connection is dropped. A later request dials again.
func (n *Node) Fail(addr string) {
	p := n.acquirePeer(addr)
	defer n.releasePeer(addr, p)

	for ch := range channels {
		n.transport.reset(addr, ch)
		n.calls.fail(addr, ch, "the peer is gone", true)
		n.abandon(addr, p, ch)
	}
}

// statusAbandoned answers a request that was cancelled while it was served. It is not a value of the protobuf enum Status,
// because nodes of all releases report such a status as ErrUnknown.
const statusAbandoned Status = 100

// abandon cancels the requests of a peer that are being served, and replies with statusAbandoned. A new process may already have
// the peer's address, and there may be no connection whose loss would end that process's wait.
func (n *Node) abandon(addr string, p *peer, ch Channel) {
	var requests []*Envelope
	n.served.cancelIf(func(k callKey, s *servedRequest) bool {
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

// FailLater returns a function that fails, with [ErrUnknown], the requests to addr that are in flight now and are still in flight
// when the function is called. It does not affect later requests, which another incarnation may be serving.
func (n *Node) FailLater(addr string) (fail func()) {
	last := n.lastRequestID.Load()
	return func() {
		n.calls.end(ErrUnknown, "the peer is gone", func(c *call) bool { return c.env.Id <= last && c.to.Addr == addr && c.begun.Load() })
	}
}

// Clients returns how many requests each client has sent on [Calls], by its address. A client is forgotten when its last
// connection ends.
func (n *Node) Clients() map[string]uint64 {
	clients := map[string]uint64{}
	n.peers.Range(func(addr, p any) bool {
		if requests := p.(*peer).clientRequests.Load(); requests > 0 {
			clients[addr.(string)] = requests
		}
		return true
	})

	return clients
}

// failCalls ends the requests to addr that have begun, because the connection is lost. delivered reports whether any of them
// may have been written.
func (n *Node) failCalls(addr string, ch Channel, delivered bool) {
	n.calls.fail(addr, ch, "the connection was lost", delivered)
}

// notifyPeerLost calls the functions of OnPeerGone.
func (n *Node) notifyPeerLost(addr string) {
	if fs := n.onPeerLost.Load(); fs != nil && !n.stopped.Load() {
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
	n.notifyPeerLost(addr)
}

// onConnected is called when the transport has connected to addr. It records the identity of that node, and clears the last
// incarnation: the next incarnation that sends from addr is the node that was just reached, and must not count as a restart.
func (n *Node) onConnected(addr string, ch Channel, peerID identity) {
	p := n.peer(addr)
	p.silo.Store(peerID.silo)
	p.claim(peerID.principal, true) // the address now belongs to that principal (address_owner.go)
	p.cluster.Store(&peerID.cluster)
	p.perChannel[ch].incarnation.Store(0)
}

// hello returns the first envelope for a connection on the channel of s.
func (n *Node) hello(s Service) *Envelope {
	return &Envelope{Codec: envelopeVersion, Kind: Kind_KIND_HELLO, Service: uint32(s), Sender: n.addr, SenderIncarnation: n.cfg.Incarnation}
}

func (n *Node) peer(addr string) *peer {
	if p, ok := n.peers.Load(addr); ok {
		return p.(*peer)
	}
	p, _ := n.peers.LoadOrStore(addr, new(peer))
	return p.(*peer)
}

// knownPeer is like peer, but returns nil for an unknown address.
func (n *Node) knownPeer(addr string) *peer {
	p, _ := n.peers.Load(addr)
	known, _ := p.(*peer)
	return known
}

// usedLegacyHandshake reports whether a connection from addr has proved knowledge of the secret in the legacy handshake. This
// node may then use the legacy handshake too when it dials addr to reply.
func (n *Node) usedLegacyHandshake(addr string) bool {
	p := n.knownPeer(addr)
	return p != nil && p.legacy.Load()
}

// acquirePeer returns the peer of addr, and keeps it in n.peers until the matching releasePeer. Each connection holds one such
// reference.
func (n *Node) acquirePeer(addr string) *peer {
	n.peersMu.Lock()
	defer n.peersMu.Unlock()
	p := n.peer(addr)
	p.refs++
	return p
}

// releasePeer releases a connection's reference to p, and removes p if that was the last reference.
func (n *Node) releasePeer(addr string, p *peer) {
	n.peersMu.Lock()
	defer n.peersMu.Unlock()

	p.refs--
	if p.refs == 0 {
		n.peers.CompareAndDelete(addr, p)
	}
}

// removeUnusedPeer removes the peer of addr, unless there is a connection to or from that address.
func (n *Node) removeUnusedPeer(addr string) {
	n.releasePeer(addr, n.acquirePeer(addr))
}

// Stop drains the node and shuts it down. New requests from other nodes are refused as not executed. Requests that are being
// served may finish and reply until ctx ends, and are then cancelled. Requests that this node is still waiting for fail with
// [ErrUnknown]. Afterwards the port is free, unless ctx ended first. Stopping twice is harmless. Stop returns ctx's error if
// handlers had to be cancelled.
func (n *Node) Stop(ctx context.Context) error {
	if !n.admission.stop() {
		return nil
	}

	var err error
	select {
	case <-n.admission.idle:
		n.flushReplies(ctx)
	case <-ctx.Done():
		err = ctx.Err()
	}

	n.stopped.Store(true)
	n.transport.close()
	n.served.cancelAll()
	n.workerPool.stop()
	n.calls.failAll("this node has stopped")
	n.inboxes.close()
	n.transport.release(ctx)

	return err
}

// flushRepliesTimeout bounds flushReplies, because some callers may keep calling a node that is stopping.
const flushRepliesTimeout = 2 * time.Second

// flushReplies returns when the peers have received all replies. It flushes again if more requests were refused meanwhile. Those
// refusals matter: a refused caller asks another node at once, but a caller without a reply cannot know whether a retry is safe.
func (n *Node) flushReplies(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushRepliesTimeout)
	defer cancel()

	for before := uint64(math.MaxUint64); before != n.refusedWhileStopping.Load() && ctx.Err() == nil; {
		before = n.refusedWhileStopping.Load()
		n.transport.flush(ctx)
	}
}

// warn logs a problem that other nodes may have caused. It logs at most once in 10 seconds, so that an unauthenticated peer
// cannot flood the log.
func (n *Node) warn(message string, err error) {
	now := time.Now().Unix()
	if last := n.lastWarning.Load(); now-last < 10 || !n.lastWarning.CompareAndSwap(last, now) {
		n.omittedWarnings.Add(1)
		return
	}

	n.cfg.Logger.Warn(message, slog.String("node", n.addr), slog.Any("error", err), slog.Int64("omitted", n.omittedWarnings.Swap(0)))
}
