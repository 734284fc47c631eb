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

// The TCP transport. A connection carries envelopes in one direction only. This node writes to those that it has dialled
// (link.go), and reads those that it has accepted (incoming.go). So a request and its reply use different connections. The
// loss of either must fail the request: see enter, leave and unanswered.
//
// A sender may reconnect before this node has seen its old connection end. The end of the old connection must then spare
// the requests whose replies will come over the new one. So accept numbers the connections (incoming.order), and inputs has
// the latest of each sender and channel. When a connection is superseded, incoming.last gets the id of this node's newest
// request. Ids grow, so the end of that connection fails only the requests up to last.

// tcp is a node's end of the network between processes: for each address that
// it sends to, one link for each channel, and a goroutine for each connection
// that others have opened. All arrive at one port.
type tcp struct {
	node      *Node
	listener  net.Listener
	accepting chan struct{} // closed when nothing is accepted any more
	links     sync.Map      // inputKey → *link
	ins       sync.Map      // *incoming → nil
	inputs    sync.Map      // inputKey → *incoming, the latest from there
	speaking  sync.Mutex    // guards changes of inputs, and incoming.last
	pace      pace          // of all bulk transfers
	quiet     time.Duration // after which connections to and from clients end
	closed    atomic.Bool
}

// startTCP opens a node over TCP and sets its address and transport before
// anybody can find it.
func startTCP(n *Node) error {
	l, err := listen(n)
	if err != nil {
		return err
	}

	n.guard.addr = n.addr
	t := &tcp{node: n, listener: l, accepting: make(chan struct{}), pace: pace{rate: float64(n.cfg.BulkRate)}, quiet: clientIdleTime}
	n.transport = t
	n.workerPool.most = maxIdleWorkers
	holdFloor(n)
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

// accept lets connections in until the listener is closed.
func (t *tcp) accept() {
	defer close(t.accepting)

	order := uint64(0)
	for pause := time.Duration(0); ; {
		conn, err := t.listener.Accept()
		switch {
		case err == nil:
			pause = 0
			order++
			go t.admit(conn, order)
		case t.closed.Load() || errors.Is(err, net.ErrClosed):
			return
		default: // out of file descriptors, say
			pause = max(time.Millisecond, backoff.Next(pause, time.Second))
			t.node.warn("connections cannot be accepted", err)
			time.Sleep(pause)
		}
	}
}

// admit shakes hands and reads what comes, until the connection ends.
func (t *tcp) admit(raw net.Conn, order uint64) {
	conn, ch, who, err := t.node.guard.accept(raw)
	if err == nil && ch >= byte(channels) {
		_ = conn.Close()
		err = &Foreign{Addr: raw.RemoteAddr().String(), Reason: "it takes this port for another: compare addresses and ports"}
	}

	if err != nil {
		_ = raw.Close()
		if errors.As(err, new(*Foreign)) || errors.As(err, new(*LimitReached)) {
			t.node.warn("a connection was refused", err)
		}
		return
	}

	t.serve(conn, Channel(ch), who, order)
}

// send implements transport. It first tries the link that the peer has used last, which saves a lookup. A link that has
// ended says errLinkOver, and then a new one is made.
func (t *tcp) send(o outgoing) error {
	if t.closed.Load() {
		return errStopped
	}

	if o.to == t.node.addr { // a message to this node itself needs no connection
		if o.begin() {
			a := new(arrival) // what o points to may be used again
			o.env.bare(&a.env)
			a.env.Payload = bytes.Clone(o.env.Payload)
			t.node.receive(a, origin{identity: identity{silo: t.node.cfg.Silo, store: t.node.store}, channel: o.channel()})
		}

		return nil
	}

	ch := o.channel()
	if o.peer != nil {
		if l := o.peer.on[ch].link.Load(); l != nil {
			if err := l.send(o); err != errLinkOver {
				return err
			}
		}
	}

	for {
		l := t.link(o.to, ch)
		if o.peer != nil {
			o.peer.on[ch].link.Store(l)
		}

		if err := l.send(o); err != errLinkOver {
			return err
		}
	}
}

var errStopped = errors.New("this node has stopped")

// inputKey is an address and a channel: who speaks, or who is spoken to.
type inputKey struct {
	addr    string
	channel Channel
}

func (t *tcp) link(addr string, ch Channel) *link {
	key := inputKey{addr, ch}
	if l, ok := t.links.Load(key); ok {
		return l.(*link)
	}

	l, _ := t.links.LoadOrStore(key, newLink(t, addr, ch))
	if t.closed.Load() { // close may have looked before
		l.(*link).close()
	}

	return l.(*link)
}

// enter makes in the current connection from its sender on its channel, unless a later one is that already. A later
// connection means that the sender has lost the earlier one. So the earlier one notes in its field last which requests may
// lose their replies with it. enter reports false if a client names the address of a silo.
func (t *tcp) enter(in *incoming) bool {
	t.speaking.Lock()
	defer t.speaking.Unlock()

	key, last := inputKey{in.sender, in.from.channel}, t.node.ids.Load()
	if known, ok := t.inputs.Load(key); ok {
		switch other := known.(*incoming); {
		case other.from.silo && !in.from.silo:
			return false
		case other.from.silo == in.from.silo && other.order > in.order: // in is the earlier one, and has spoken late
			in.last = last
			return true
		default:
			other.last = last
		}
	}

	t.inputs.Store(key, in)
	return true
}

// leave is called when an incoming connection has ended. It cancels the requests that came over it, and fails this node's
// requests whose replies would have. After an idle close it does neither. The end of an impostor's connection fails no
// request of this node.
func (t *tcp) leave(in *incoming) {
	n := t.node
	ch := in.from.channel
	t.speaking.Lock()
	latest := t.inputs.CompareAndDelete(inputKey{in.sender, ch}, in)
	last := in.last
	t.speaking.Unlock()

	switch {
	case in.closedIdle:
	case !in.from.silo && in.from.peer.silo.Load(), // in a silo's name, which was not known to be one
		in.isImpostor():
		n.served.cancelOver(in.from.requestQueue)
	case latest: // no later connection has replaced it, so all replies from there are lost
		n.callerLost(in.sender, ch)
	default:
		n.served.cancelOver(in.from.requestQueue)
		n.calls.failUpTo(last, in.sender, ch)
	}
}

// unanswered closes the connection from addr, because replies to addr cannot be sent. The peer then fails its requests, and
// does not wait for their deadlines.
func (t *tcp) unanswered(addr string, ch Channel, why error) {
	if in, ok := t.inputs.Load(inputKey{addr, ch}); ok && !t.closed.Load() {
		t.node.warn("answers cannot be sent to "+addr+" (is this what it should advertise?)", why)
		go in.(*incoming).conn.Close() // inside TLS it may take a while
	}
}

func (t *tcp) reset(addr string, ch Channel) {
	if l, ok := t.links.Load(inputKey{addr, ch}); ok {
		l.(*link).reset()
	}
}

// flush waits, on each link, until the other end has taken in what was sent,
// two seconds at most: a peer that is gone in silence must not hold up a
// departure.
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
	dropFloor(t.node)
	_ = t.listener.Close()
	t.links.Range(func(_, l any) bool {
		l.(*link).close()
		return true
	})

	t.ins.Range(func(in, _ any) bool {
		_ = in.(*incoming).conn.Close()
		return true
	})
}

// release waits until the listener has stopped, so that another node can take the port.
func (t *tcp) release(ctx context.Context) {
	select {
	case <-t.accepting:
	case <-ctx.Done():
	}
}

// watched is a connection that tells when it ends, however it does.
type watched struct {
	net.Conn
	once sync.Once
	over chan struct{} // closed when it has ended
}

func (w *watched) ended() bool {
	select {
	case <-w.over:
		return true
	default:
		return false
	}
}

// end closes first, so that nothing can be written once its end is told.
func (w *watched) end() {
	w.once.Do(func() {
		_ = w.Conn.Close()
		close(w.over)
	})
}
