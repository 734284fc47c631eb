package actor

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// This is the sending side of the TCP transport. Any goroutine queues envelopes with link.send. The link's own goroutine dials,
// and writes through a streamWriter (stream_writer.go) or a bulkWriter (bulk_writer.go). If the connection is lost, the requests
// whose sending has begun on it (see call.begun) fail, and those still queued go to the next connection.
//
// A connection carries frames: kind (1 byte), number (4), length (4), and data. On channels other than Bulk, each envelope is one
// frame; bulk_writer.go describes how envelopes on Bulk are split. A ping is answered by a pong, the only frame that travels in the
// opposite direction: replies to requests use a connection that the other node has opened. frameIdleClose is the last frame of a
// connection that has been idle for a while: the other end closes the connection, and nothing is lost. Nodes of release 0.1 do
// not support it.
const (
	frameBegin byte = iota + 1
	frameData
	frameAbort
	framePing
	framePong
	frameWhole
	frameIdleClose

	frameHeader = 9

	pingInterval = 2 * time.Second // the interval between pings
	silenceLimit = 5 * time.Second // a connection is considered lost after this long without data from the other end

	// clientIdleTime is how long a connection to or from a client may go unused before it is closed. There can be many clients,
	// and a silo accepts a limited number of connections. Connections between silos stay open, because their loss shows at once
	// that a silo has died.
	clientIdleTime = 30 * time.Second

	// queueOverhead is what an envelope costs in a queue beyond its payload.
	queueOverhead = 256
	// envelopeOverhead bounds what an envelope adds to its payload: an error's text, an address, and the fixed-size fields.
	envelopeOverhead = maxText + maxAddr + 512
)

func appendHeader(b []byte, kind byte, number, length uint32) []byte {
	b = binary.BigEndian.AppendUint32(append(b, kind), number)
	return binary.BigEndian.AppendUint32(b, length)
}

// link is a node's send queue and outgoing connection to one address on one channel. One goroutine dials and writes. It runs as
// long as there is a connection or something to write, and the link ends when it exits.
type link struct {
	tcp     *tcp
	addr    string
	channel Channel
	wake    chan struct{} // capacity 1: there is something to write
	pinged  uint32        // the number of the last ping on this connection; only the link's goroutine uses it

	mu      sync.Mutex // lock order: acquired first, before the shard locks of Node.calls
	running bool
	closed  bool
	retired bool          // the link has ended, and a new link replaces it
	waiting []outgoing    // the send queue, in order
	bytes   int           // the size of waiting, plus the envelopes that are being written
	conn    *watchedConn  // nil while there is none
	pings   uint32        // the number of the last ping that flush has asked for
	ponged  uint32        // the number of the last ping that was answered
	changed chan struct{} // closed and replaced at each pong
}

// writer writes queued envelopes to one connection of a link.
type writer interface {
	// write writes part of the queue. more reports whether envelopes may remain.
	write() (more bool, err error)
	// releaseBuffers releases buffers that an idle connection does not need.
	releaseBuffers()
	// pending is called under link.mu when the connection has ended. It returns how many of link.bytes are lost with it.
	pending() int
}

var errLinkRetired = errors.New("the link has ended")

var errQueueFull = errors.New("overloaded: too many answers wait for the connection to this peer")

func newLink(t *tcp, addr string, ch Channel) *link {
	return &link{tcp: t, addr: addr, channel: ch, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

// send queues o. The queue's limit is twice as high for replies, so that requests cannot starve them. If even a reply does not
// fit, send closes the link's connection or, if there is none, the connection on which the peer sent its requests. That tells the
// peer that replies were lost.
func (l *link) send(o outgoing) error {
	size := o.queuedBytes()
	limit := l.tcp.node.cfg.queueBytes(l.channel)
	isReply := o.env.Kind == Kind_KIND_REPLY
	if isReply {
		limit *= 2
	}

	l.mu.Lock()
	switch {
	case l.closed:
		l.mu.Unlock()
		return errStopped
	case l.retired:
		l.mu.Unlock()
		return errLinkRetired
	case l.bytes+size > limit && isReply:
		conn := l.conn
		l.mu.Unlock()
		if conn != nil {
			go conn.end() // closing a TLS connection may block
		} else {
			l.tcp.closeIncoming(l.addr, l.channel, errQueueFull)
		}

		return errQueueFull
	case l.bytes+size > limit:
		l.mu.Unlock()
		return &LimitReached{What: "bytes that wait for the connection to " + l.addr + " on " + l.channel.String(), Limit: limit}
	}

	l.waiting = append(l.waiting, o)
	l.bytes = l.bytes + size
	first := len(l.waiting) == 1 // otherwise the goroutine has already been woken, and will take this envelope too

	if !l.running {
		l.running = true
		go l.run()
	}
	l.mu.Unlock()

	if first {
		l.wakeWriter()
	}

	return nil
}

// queuedBytes returns the number of bytes that o counts for in a queue.
func (o outgoing) queuedBytes() int { return len(o.env.Payload) + queueOverhead }

func (l *link) wakeWriter() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run is the link's goroutine. It connects and writes, and connects again as long as envelopes are queued.
func (l *link) run() {
	defer l.tcp.node.removeUnusedPeer(l.addr)

	for {
		conn, peerID, err := l.connect()
		l.mu.Lock()
		switch {
		case err != nil:
			waiting := l.takeWaiting()
			l.mu.Unlock()
			l.refuse(waiting, err)
			l.mu.Lock()
		case l.closed:
			conn.end()
		default:
			l.conn = conn
			l.mu.Unlock()
			l.use(conn, peerID)
			l.mu.Lock()
			l.conn = nil
		}

		if l.closed || len(l.waiting) == 0 {
			l.running = false
			l.retired = true
			l.tcp.links.CompareAndDelete(channelKey{l.addr, l.channel}, l)
			waiting := l.takeWaiting()
			l.mu.Unlock()

			l.refuse(waiting, errStopped)
			return
		}
		l.mu.Unlock()
	}
}

// takeWaiting empties the queue. l.mu is held.
func (l *link) takeWaiting() []outgoing {
	waiting := l.waiting
	l.waiting = nil

	for _, o := range waiting {
		l.bytes -= o.queuedBytes()
	}

	return waiting
}

// refuse fails envelopes that cannot be sent. If replies are among them, it closes the peer's connection to this node, so
// that the peer stops waiting for them.
func (l *link) refuse(waiting []outgoing, cause error) {
	hasReplies := false
	for _, o := range waiting {
		l.tcp.node.refuse(o, cause)
		hasReplies = hasReplies || o.env.Kind == Kind_KIND_REPLY
	}

	if hasReplies {
		l.tcp.closeIncoming(l.addr, l.channel, cause)
	}
}

func (l *link) hasWaiting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) > 0
}

// releaseBytes releases the queue capacity of envelopes that were written or dropped.
func (l *link) releaseBytes(bytes int) {
	l.mu.Lock()
	l.bytes -= bytes
	l.mu.Unlock()
}

// use writes to one connection until it is lost.
func (l *link) use(conn *watchedConn, peerID identity) {
	n := l.tcp.node
	defer n.releasePeer(l.addr, n.acquirePeer(l.addr))

	n.onConnected(l.addr, l.channel, peerID)
	go l.readPongs(conn)
	var wrote atomic.Bool
	hello := outgoing{to: l.addr, env: n.hello(Service(l.channel) << channelShift)}
	var w writer
	if l.channel == Bulk {
		w = newBulkWriter(l, conn, peerID, &wrote, hello)
	} else {
		w = newStreamWriter(l, conn, peerID, &wrote, hello)
	}

	// Only a connection to or from a client is closed when it is idle.
	closedIdle := l.write(conn, w, peerID.knowsIdleClose && !(peerID.silo && n.cfg.Silo))
	conn.end()

	// Unless the connection was closed as idle, the calls that have begun on it fail. They fail with ErrNotExecuted if nothing
	// was written.
	if closedIdle { // no call waits on this link, and later ones use a new link
		return
	}

	l.mu.Lock()
	l.bytes -= w.pending()

	// No call of a later connection can fail here, because this goroutine has yet to open that connection.
	n.failCalls(l.addr, l.channel, wrote.Load())
	l.mu.Unlock()
	n.notifyPeerLost(l.addr)
}

// write writes envelopes and pings until the connection or the link ends. With mayCloseIdle, it closes a connection that was
// not used for a while, and returns true.
func (l *link) write(conn *watchedConn, w writer, mayCloseIdle bool) (closedIdle bool) {
	var pingDue atomic.Bool // a periodic ping is due
	pingTimer := time.AfterFunc(pingInterval, func() {
		pingDue.Store(true)
		l.wakeWriter()
	})
	defer pingTimer.Stop()

	l.pinged = 0
	used := true // something was written since the last periodic ping
	idleTime := time.Duration(0)
	for {
		// The ping that a flush waits for must follow all that was sent before the flush. So l.pings is read before the
		// writer looks at the queue. A flush that comes later waits for the next iteration.
		l.mu.Lock()
		wanted := l.pings
		closed := l.closed
		l.mu.Unlock()

		if closed || conn.ended() {
			return false
		}

		more, err := w.write()
		switch {
		case err != nil:
			return false
		case pingDue.Load(): // time for the periodic ping, which repeats the last number
			pingDue.Store(false)
			pingTimer.Reset(pingInterval)
			idleTime += pingInterval
			if used || more {
				used = false
				idleTime = 0
			}

			if !more {
				w.releaseBuffers()
			}

			if mayCloseIdle && idleTime >= l.tcp.idleTimeout && l.isIdle() {
				l.closeIdle(conn)
				return true
			}
		case more:
			used = true
			continue
		case wanted != l.pinged: // everything is written, and a flush is waiting: send a ping with its number
			l.pinged = wanted
		default:
			<-l.wake
			continue
		}

		if l.ping(conn) != nil {
			return false
		}
	}
}

// isIdle reports whether nothing is queued, served or unanswered for this peer and channel. If so, it also retires the link:
// later sends create a new link.
func (l *link) isIdle() bool {
	n := l.tcp.node
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed || l.bytes > 0 || l.pings != l.pinged || n.peer(l.addr).perChannel[l.channel].serving.Load() > 0 || n.calls.hasCallTo(l.addr, l.channel) {
		return false
	}

	l.retired = true
	l.tcp.links.CompareAndDelete(channelKey{l.addr, l.channel}, l)
	return true
}

// closeIdle asks the other end to close the connection, and waits for that. This ensures that the other end reads everything that
// was written.
func (l *link) closeIdle(conn *watchedConn) {
	if _, err := conn.Write(appendHeader(nil, frameIdleClose, 0, 0)); err != nil {
		return
	}

	timeout := time.NewTimer(silenceLimit)
	defer timeout.Stop()

	select {
	case <-conn.done:
	case <-l.tcp.acceptDone: // this node has stopped
	case <-timeout.C:
	}
}

func (l *link) ping(conn net.Conn) error {
	_, err := conn.Write(appendHeader(nil, framePing, l.pinged, 0))
	return err
}

// readPongs runs on a goroutine of its own. It ends the connection if no pong arrives within silenceLimit, or if anything other
// than a pong arrives.
func (l *link) readPongs(conn *watchedConn) {
	var head [frameHeader]byte
	for {
		_ = conn.SetReadDeadline(time.Now().Add(silenceLimit))
		if _, err := io.ReadFull(conn, head[:]); err != nil || head[0] != framePong || binary.BigEndian.Uint32(head[5:]) != 0 {
			conn.end()
			l.wakeWriter()
			return
		}

		l.mu.Lock()
		l.ponged = binary.BigEndian.Uint32(head[1:])
		close(l.changed)
		l.changed = make(chan struct{})
		l.mu.Unlock()
	}
}

// flush returns when the other end has received everything that was sent before the call.
func (l *link) flush(ctx context.Context) {
	l.mu.Lock()
	if l.conn == nil && len(l.waiting) == 0 {
		l.mu.Unlock()
		return
	}
	l.pings++
	l.mu.Unlock()

	l.wakeWriter()
	for {
		l.mu.Lock()

		// The other end reads in order, so the pong of the newest ping confirms everything before that ping. The numbers may wrap
		// around.
		confirmed := l.bytes == 0 && int32(l.ponged-l.pings) >= 0
		done := confirmed || !l.running || l.conn == nil && len(l.waiting) == 0
		changed := l.changed
		l.mu.Unlock()

		if done {
			return
		}

		poll := time.NewTimer(10 * time.Millisecond)
		select {
		case <-changed:
		case <-poll.C:
			l.wakeWriter()
		case <-ctx.Done():
			poll.Stop()
			return
		}

		poll.Stop()
	}
}

func (l *link) reset() {
	l.mu.Lock()
	conn := l.conn
	l.mu.Unlock()

	if conn != nil {
		conn.end()
	}
}

func (l *link) close() {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return
	}
	l.closed = true
	conn, waiting := l.conn, l.takeWaiting()
	l.mu.Unlock()

	l.wakeWriter()
	if conn != nil {
		conn.end()
	}

	l.refuse(waiting, errStopped)
}
