package actor

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// The TCP transport. A connection carries envelopes in one direction only. This node writes to the connections that it has
// dialled (link.go), and reads those that it has accepted (incoming.go). So a request and its reply use different connections.
// The loss of either must fail the request: see registerIncoming, unregisterIncoming and closeIncoming.
//
// A sender may reconnect before this node has seen its old connection end. The end of the old connection must then not fail the
// requests whose replies will come over the new one. So accept numbers the connections (incoming.order), and tcp.latestIncoming
// holds the latest connection for each sender and channel. When a connection is superseded, incoming.lastRequestID gets the id of
// this node's newest request. Ids increase, so the end of that connection fails only the requests up to that id.

// tcp is a node's transport between processes. It has one link (a send queue with its connection) per channel for each address
// that it sends to, and one goroutine for each connection that another node has opened. All incoming connections use one port.
type tcp struct {
	node             *Node
	listener         net.Listener
	acceptDone       chan struct{} // closed when nothing is accepted any more
	links            sync.Map      // channelKey → *link
	incomingConns    sync.Map      // the set of open incoming connections: *incoming → nil
	latestIncoming   sync.Map      // channelKey → *incoming, the latest connection from that sender
	latestIncomingMu sync.Mutex    // guards changes of latestIncoming, and incoming.lastRequestID
	bulkLimiter      rateLimiter   // shared by all bulk transfers
	idleTimeout      time.Duration // the idle time after which connections to and from clients are closed
	closed           atomic.Bool
}

// startTCP opens a node over TCP and sets its address and transport before other nodes can find it.
func startTCP(n *Node) error {
	l, err := listen(n)
	if err != nil {
		return err
	}

	n.guard.addr = n.addr
	t := &tcp{node: n, listener: l, acceptDone: make(chan struct{}), bulkLimiter: rateLimiter{rate: float64(n.cfg.BulkRate)}, idleTimeout: clientIdleTime}
	n.transport = t
	n.workerPool.maxIdle = maxIdleWorkers
	acquireBallast(n)
	go t.accept()

	return nil
}

// listen opens the port and sets the node's address.
func listen(n *Node) (l net.Listener, err error) {
	l = n.cfg.Listener
	if l == nil {
		l, err = net.Listen("tcp", n.cfg.Addr)
		if errors.Is(err, syscall.EADDRINUSE) {
			return nil, &PortInUse{Addr: n.cfg.Addr, Cause: err}
		} else if err != nil {
			return nil, fmt.Errorf("actor: listening on %q: %w", n.cfg.Addr, err)
		}
	}

	a, ok := l.Addr().(*net.TCPAddr)
	n.addr = n.cfg.Advertise
	switch {
	case !ok:
		err = fmt.Errorf("actor: Config.Listener is on %v, which is not TCP", l.Addr())
	case n.addr == "" && a.IP.IsUnspecified():
		err = fmt.Errorf("actor: %v is all interfaces, at which nobody can reach this node: set Config.Advertise", a)
	case n.addr == "":
		n.addr = a.String()
	}

	if err != nil {
		return nil, errors.Join(err, l.Close())
	}

	return l, nil
}

// accept accepts connections until the listener is closed.
func (t *tcp) accept() {
	defer close(t.acceptDone)

	order := uint64(0)
	for delay := time.Duration(0); ; {
		conn, err := t.listener.Accept()
		switch {
		case err == nil:
			delay = 0
			order++
			go t.admit(conn, order)
		case t.closed.Load() || errors.Is(err, net.ErrClosed):
			return
		default: // for example, out of file descriptors
			delay = max(time.Millisecond, backoff.Next(delay, time.Second))
			t.node.warn("connections cannot be accepted", err)
			time.Sleep(delay)
		}
	}
}

// admit performs the handshake, and then reads the connection until it ends.
func (t *tcp) admit(raw net.Conn, order uint64) {
	conn, ch, peerID, err := t.node.guard.accept(raw)
	if err == nil && ch >= byte(channels) {
		_ = conn.Close()
		err = &Foreign{Addr: raw.RemoteAddr().String(), Reason: "it has connected to the wrong port: compare addresses and ports"}
	}

	if err != nil {
		_ = raw.Close()
		if errors.As(err, new(*Foreign)) || errors.As(err, new(*LimitReached)) {
			t.node.warn("a connection was refused", err)
		}
		return
	}

	t.serve(conn, Channel(ch), peerID, order)
}

// send implements transport. It first tries the link that the peer has used last, which saves a lookup. A link that has ended
// returns errLinkRetired, and then a new link is created.
func (t *tcp) send(o outgoing) error {
	if t.closed.Load() {
		return errStopped
	}

	if o.to == t.node.addr { // a message to this node itself needs no connection
		if o.begin() {
			a := new(incomingMessage) // copy, because the caller may reuse o's envelope and payload
			o.env.copyHeader(&a.env)
			a.env.Payload = bytes.Clone(o.env.Payload)
			t.node.receive(a, origin{identity: identity{silo: t.node.cfg.Silo, store: t.node.store}, channel: o.channel()})
		}

		return nil
	}

	ch := o.channel()
	if o.peer != nil {
		if l := o.peer.perChannel[ch].link.Load(); l != nil {
			if err := l.send(o); err != errLinkRetired {
				return err
			}
		}
	}

	for {
		l := t.link(o.to, ch)
		if o.peer != nil {
			o.peer.perChannel[ch].link.Store(l)
		}

		if err := l.send(o); err != errLinkRetired {
			return err
		}
	}
}

var errStopped = errors.New("this node has stopped")

// channelKey is a remote address and a channel. It is the key of both incoming connections and links.
type channelKey struct {
	addr    string
	channel Channel
}

func (t *tcp) link(addr string, ch Channel) *link {
	key := channelKey{addr, ch}
	if l, ok := t.links.Load(key); ok {
		return l.(*link)
	}

	l, _ := t.links.LoadOrStore(key, newLink(t, addr, ch))
	if t.closed.Load() { // close may have iterated over the links before this one was added
		l.(*link).close()
	}

	return l.(*link)
}

// registerIncoming records in as the current connection from its sender on its channel, unless a later connection is already registered.
// A connection that was accepted later means that the sender has lost the earlier one, so the earlier one records in lastRequestID
// which requests may lose their replies with it. registerIncoming reports false if a client names the address of a silo.
func (t *tcp) registerIncoming(in *incoming) bool {
	t.latestIncomingMu.Lock()
	defer t.latestIncomingMu.Unlock()

	key, last := channelKey{in.sender, in.from.channel}, t.node.lastRequestID.Load()
	if known, ok := t.latestIncoming.Load(key); ok {
		switch other := known.(*incoming); {
		case other.from.silo && !in.from.silo:
			return false
		case other.from.silo == in.from.silo && other.order > in.order: // in is the earlier connection, but its first envelope arrived later
			in.lastRequestID = last
			return true
		default:
			other.lastRequestID = last
		}
	}

	t.latestIncoming.Store(key, in)
	return true
}

// unregisterIncoming is called when an incoming connection has ended. It cancels the requests that came over it, and fails this node's
// requests whose replies would have come over it. After an idle close it does neither. If a client has spoofed its address (it
// named one that is not its own), the end of its connection fails no request of this node.
func (t *tcp) unregisterIncoming(in *incoming) {
	n := t.node
	ch := in.from.channel
	t.latestIncomingMu.Lock()
	latest := t.latestIncoming.CompareAndDelete(channelKey{in.sender, ch}, in)
	last := in.lastRequestID
	t.latestIncomingMu.Unlock()

	switch {
	case in.closedIdle:
	case !in.from.silo && in.from.peer.silo.Load(), // a client used an address that has since turned out to be a silo's
		in.isSpoofing():
		n.served.cancelConnection(in.from.requestQueue)
	case latest: // no later connection has replaced it, so all replies from there are lost
		n.callerLost(in.sender, ch)
	default:
		n.served.cancelConnection(in.from.requestQueue)
		n.calls.failUpTo(last, in.sender, ch)
	}
}

// closeIncoming closes the connection from addr, because replies to addr cannot be sent. The peer then fails its requests, and
// does not wait for their deadlines.
func (t *tcp) closeIncoming(addr string, ch Channel, cause error) {
	if in, ok := t.latestIncoming.Load(channelKey{addr, ch}); ok && !t.closed.Load() {
		t.node.warn("answers cannot be sent to "+addr+" (is this what it should advertise?)", cause)
		go in.(*incoming).conn.Close() // closing a TLS connection may block
	}
}

func (t *tcp) reset(addr string, ch Channel) {
	if l, ok := t.links.Load(channelKey{addr, ch}); ok {
		l.(*link).reset()
	}
}

// flush waits, on each link, until the other end has received everything that was sent. It waits two seconds at most, because a
// peer that has silently disappeared must not delay a shutdown.
func (t *tcp) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	var all sync.WaitGroup
	t.links.Range(func(_, l any) bool {
		all.Go(func() { l.(*link).flush(ctx) })
		return true
	})

	all.Wait()
}

func (t *tcp) close() {
	t.closed.Store(true)
	releaseBallast(t.node)
	_ = t.listener.Close()
	t.links.Range(func(_, l any) bool {
		l.(*link).close()
		return true
	})

	t.incomingConns.Range(func(in, _ any) bool {
		_ = in.(*incoming).conn.Close()
		return true
	})
}

// release waits until the listener has stopped, so that another node can take the port.
func (t *tcp) release(ctx context.Context) {
	select {
	case <-t.acceptDone:
	case <-ctx.Done():
	}
}

// watchedConn is a connection that signals when it has ended, for any reason.
type watchedConn struct {
	net.Conn
	once sync.Once
	done chan struct{} // closed when it has ended
}

func (w *watchedConn) ended() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

// end closes the connection before it signals the end, so that nothing can be written after the signal.
func (w *watchedConn) end() {
	w.once.Do(func() {
		_ = w.Conn.Close()
		close(w.done)
	})
}
