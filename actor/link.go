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

// This is the sending side of the TCP transport. Any goroutine queues envelopes
// by link.send. The link's own goroutine dials, and writes through a streamWriter
// (stream.go) or a bulkWriter (bulk.go). If the connection is lost, the requests
// that were begun on it fail, and those still queued go to the next connection.
//
// A connection carries frames: kind (1 byte), number (4), length (4), bytes. On
// channels other than Bulk each envelope is one frame; bulk.go says how those of
// Bulk are cut. A ping is answered by a pong, the only frame that goes the other
// way: answers to requests come on a connection that the other node has opened.
// frameIdleClose is the last frame of a connection that was not used for a while: the
// other end closes it, and nothing is lost. Nodes of the first release do not
// know it.
const (
	frameBegin byte = iota + 1
	frameData
	frameAbort
	framePing
	framePong
	frameWhole
	frameIdleClose

	frameHead = 9

	pingEvery    = 2 * time.Second // between pings
	silenceLimit = 5 * time.Second // without a word from the other end, the connection is lost

	// clientIdleTime is how long a connection to or from a client may go unused before it is closed. Clients are many, and a
	// silo takes only so many connections. Connections between silos stay: their loss tells at once that a silo has died.
	clientIdleTime = 30 * time.Second

	// queueOverhead is what an envelope costs in a queue beyond its payload.
	queueOverhead = 256
	// envelopeOverhead bounds what an envelope adds to its payload: an error's
	// text, an address, and what is of fixed size.
	envelopeOverhead = maxText + maxAddr + 512
)

func appendHead(b []byte, kind byte, number, length uint32) []byte {
	b = binary.BigEndian.AppendUint32(append(b, kind), number)
	return binary.BigEndian.AppendUint32(b, length)
}

// link is what a node has to one address on one channel. One goroutine dials
// and writes; it runs while there is something to write or a connection, and
// the link ends with it.
type link struct {
	tcp     *tcp
	addr    string
	channel Channel
	wake    chan struct{} // capacity 1: there is something to write
	pinged  uint32        // the number of the last ping on this connection; only the link's goroutine uses it

	mu      sync.Mutex // taken before the shards of Node.calls, after nothing
	running bool
	closed  bool
	gone    bool          // it has ended: another takes its place
	waiting []outgoing    // in order
	bytes   int           // of waiting and of what is being written
	conn    *watched      // nil while there is none
	pings   uint32        // pings asked for by flush
	ponged  uint32        // pings answered
	changed chan struct{} // closed and replaced at each pong
}

// writer is what writes to one connection of a link.
type writer interface {
	// write writes a part of what waits. More says that there may be some left.
	write() (more bool, err error)
	// rest gives memory back that quiet connections do not need.
	rest()
	// pending is called under link.mu when the connection has ended. It returns how many of link.bytes are lost with it.
	pending() int
}

var errLinkOver = errors.New("the link has ended")

var errQueueFull = errors.New("overloaded: too many answers wait for the connection to this peer")

func newLink(t *tcp, addr string, ch Channel) *link {
	return &link{tcp: t, addr: addr, channel: ch, wake: make(chan struct{}, 1), changed: make(chan struct{})}
}

// send queues o. Replies have twice the room, so that requests cannot starve them. If even a reply finds no room, send
// closes the link's connection, or else the one over which the peer has asked. That tells the peer that replies are missing.
func (l *link) send(o outgoing) error {
	size := o.queued()
	room := l.tcp.node.cfg.queueBytes(l.channel)
	reply := o.env.Kind == Kind_KIND_REPLY
	if reply {
		room *= 2
	}

	l.mu.Lock()
	switch {
	case l.closed:
		l.mu.Unlock()
		return errStopped
	case l.gone:
		l.mu.Unlock()
		return errLinkOver
	case l.bytes+size > room && reply:
		conn := l.conn
		l.mu.Unlock()
		if conn != nil {
			go conn.end() // inside TLS it may take a while
		} else {
			l.tcp.unanswered(l.addr, l.channel, errQueueFull)
		}

		return errQueueFull
	case l.bytes+size > room:
		l.mu.Unlock()
		return &LimitReached{What: "bytes that wait for the connection to " + l.addr + " on " + l.channel.String(), Limit: room}
	}

	l.waiting = append(l.waiting, o)
	l.bytes = l.bytes + size
	first := len(l.waiting) == 1 // else it has been woken, and takes this too

	if !l.running {
		l.running = true
		go l.run()
	}
	l.mu.Unlock()

	if first {
		l.rouse()
	}

	return nil
}

// queued is what o counts in a queue.
func (o outgoing) queued() int { return len(o.env.Payload) + queueOverhead }

func (l *link) rouse() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// run is the link's goroutine. It connects and writes, and connects again as long as envelopes wait.
func (l *link) run() {
	defer l.tcp.node.forget(l.addr)

	for {
		conn, who, err := l.connect()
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
			l.use(conn, who)
			l.mu.Lock()
			l.conn = nil
		}

		if l.closed || len(l.waiting) == 0 {
			l.running = false
			l.gone = true
			l.tcp.links.CompareAndDelete(inputKey{l.addr, l.channel}, l)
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
		l.bytes -= o.queued()
	}

	return waiting
}

// refuse fails envelopes that cannot be sent. If replies are among them, it closes the peer's connection to this node, so
// that the peer stops waiting for them.
func (l *link) refuse(waiting []outgoing, why error) {
	answers := false
	for _, o := range waiting {
		l.tcp.node.refuse(o, why)
		answers = answers || o.env.Kind == Kind_KIND_REPLY
	}

	if answers {
		l.tcp.unanswered(l.addr, l.channel, why)
	}
}

func (l *link) hasWaiting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.waiting) > 0
}

// written frees room in the queue, for envelopes that were written or dropped.
func (l *link) written(bytes int) {
	l.mu.Lock()
	l.bytes -= bytes
	l.mu.Unlock()
}

// use writes to one connection until it is lost.
func (l *link) use(conn *watched, who identity) {
	n := l.tcp.node
	defer n.letGo(l.addr, n.hold(l.addr))

	n.reached(l.addr, l.channel, who)
	go l.readPongs(conn)
	var wrote atomic.Bool
	hello := outgoing{to: l.addr, env: n.hello(Service(l.channel) << channelShift)}
	var w writer
	if l.channel == Bulk {
		w = newBulkWriter(l, conn, who, &wrote, hello)
	} else {
		w = newStreamWriter(l, conn, who, &wrote, hello)
	}

	// Only a connection to or from a client is closed when it is idle.
	closedIdle := l.write(conn, w, who.knowsIdleClose && !(who.silo && n.cfg.Silo))
	conn.end()

	// Unless the connection was idle, the calls that have begun on it fail. They are not executed if nothing was written.
	if closedIdle { // no call waits on this link, and later ones use a new link
		return
	}

	l.mu.Lock()
	l.bytes -= w.pending()

	// No call of a later connection can fail here, because this goroutine has yet to make that connection.
	n.failCalls(l.addr, l.channel, wrote.Load())
	l.mu.Unlock()
	n.peerGone(l.addr)
}

// write writes envelopes and pings until the connection or the link ends. With mayCloseIdle, it closes a connection that was
// not used for a while, and returns true.
func (l *link) write(conn *watched, w writer, mayCloseIdle bool) (closedIdle bool) {
	var due atomic.Bool // a periodic ping is due
	beat := time.AfterFunc(pingEvery, func() {
		due.Store(true)
		l.rouse()
	})
	defer beat.Stop()

	l.pinged = 0
	used := true // something was written since the last beat
	quiet := time.Duration(0)
	for {
		// The ping that a flush waits for must follow all that was sent before the flush. So l.pings is read before the
		// writer looks at the queue. A flush that comes later waits for the next round.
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
		case due.Load(): // time for the periodic ping, which repeats the last number
			due.Store(false)
			beat.Reset(pingEvery)
			quiet += pingEvery
			if used || more {
				used = false
				quiet = 0
			}

			if !more {
				w.rest()
			}

			if mayCloseIdle && quiet >= l.tcp.quiet && l.isIdle() {
				l.closeIdle(conn)
				return true
			}
		case more:
			used = true
			continue
		case wanted != l.pinged: // all is written, and a flush waits: ping with its number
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

// isIdle says whether nothing is queued, served or unanswered for this peer and channel. If so, it also retires the link:
// later sends make a new one.
func (l *link) isIdle() bool {
	n := l.tcp.node
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.closed || l.bytes > 0 || l.pings != l.pinged || n.peer(l.addr).on[l.channel].serving.Load() > 0 || n.calls.any(l.addr, l.channel) {
		return false
	}

	l.gone = true
	l.tcp.links.CompareAndDelete(inputKey{l.addr, l.channel}, l)
	return true
}

// closeIdle asks the other end to close the connection, and waits for that. So the other end reads all that was written.
func (l *link) closeIdle(conn *watched) {
	if _, err := conn.Write(appendHead(nil, frameIdleClose, 0, 0)); err != nil {
		return
	}

	late := time.NewTimer(silenceLimit)
	defer late.Stop()

	select {
	case <-conn.over:
	case <-l.tcp.accepting: // this node has stopped
	case <-late.C:
	}
}

func (l *link) ping(conn net.Conn) error {
	_, err := conn.Write(appendHead(nil, framePing, l.pinged, 0))
	return err
}

// readPongs runs on a goroutine of its own. It ends the connection if no pong arrives within silenceLimit, or if anything
// else does.
func (l *link) readPongs(conn *watched) {
	var head [frameHead]byte
	for {
		_ = conn.SetReadDeadline(time.Now().Add(silenceLimit))
		if _, err := io.ReadFull(conn, head[:]); err != nil || head[0] != framePong || binary.BigEndian.Uint32(head[5:]) != 0 {
			conn.end()
			l.rouse()
			return
		}

		l.mu.Lock()
		l.ponged = binary.BigEndian.Uint32(head[1:])
		close(l.changed)
		l.changed = make(chan struct{})
		l.mu.Unlock()
	}
}

// flush returns when the other end has taken in all that was sent before.
func (l *link) flush(ctx context.Context) {
	l.mu.Lock()
	if l.conn == nil && len(l.waiting) == 0 {
		l.mu.Unlock()
		return
	}
	l.pings++
	l.mu.Unlock()

	l.rouse()
	for {
		l.mu.Lock()

		// The other end reads in order, so the pong of the newest ping confirms all before that ping. The numbers may wrap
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
			l.rouse()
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

	l.rouse()
	if conn != nil {
		conn.end()
	}

	l.refuse(waiting, errStopped)
}
