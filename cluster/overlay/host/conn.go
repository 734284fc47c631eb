package host

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// This file has the TCP connections of a node. The first packet for a peer dials it (transmit), and accept takes the
// connections of others. After the hellos (hello.go), serve starts a reader, which steps the machine with each packet, and a
// writer, which sends what transmit has queued. When the connection that is in use for a peer breaks, the machine is told
// that the peer is unreachable.

// After the hellos a connection carries packets, each after its length as a varint. Packets that find no room
// are dropped, as the machine expects of a network.
const (
	maxConnQueue = 8 << 20   // bytes that wait for one connection
	maxNodeQueue = 256 << 20 // and for all
	smallPacket  = 1 << 10   // such packets have a quarter more room, so that heartbeats pass
	maxGreeting  = 256       // connections that have not said hello; half of them for one host
	finishTime   = time.Second
)

// conn is a connection to a peer. If both dial at once there are two, and each end sends over its own.
type conn struct {
	peer overlay.Peer
	work chan struct{} // capacity 1: wakes the writer

	// Guarded by Node.mu.
	socket      net.Conn // nil while it is dialled
	incarnation machine.Incarnation
	heard       time.Time // when the peer was last heard, on any connection
	out         []byte
	finished    bool // the writer sends what waits, and closes
}

func (c *conn) wake() {
	select {
	case c.work <- struct{}{}:
	default:
	}
}

// newConn returns nil if there is no room. The caller holds mu.
func (n *Node) newConn(peer overlay.Peer) *conn {
	if n.stopped || len(n.conns) >= n.cfg.Connections {
		return nil
	}

	c := &conn{peer: peer, work: make(chan struct{}, 1), heard: time.Now()}
	n.conns[c] = struct{}{}
	return c
}

// transmit queues a packet, and dials if it has to. The caller holds mu.
func (n *Node) transmit(to overlay.Peer, packet []byte) {
	c := n.routes[to.ID]
	if c == nil {
		if to.Addr == "" {
			return
		}

		c = n.newConn(to)
		if c == nil {
			return
		}

		n.routes[to.ID] = c
		n.running.Go(func() { n.connect(c) })
	}

	// room is in quarters of the limits.
	room := 4
	if len(packet) <= smallPacket {
		room = 5
	}

	before := len(c.out)
	if before+len(packet) <= maxConnQueue/4*room && n.queued+len(packet) <= maxNodeQueue/4*room {
		c.out = append(binary.AppendUvarint(c.out, uint64(len(packet))), packet...)
		n.queued += len(c.out) - before
		c.wake()
	}
}

func (n *Node) connect(c *conn) {
	socket, other, err := n.dial(n.ctx, c.peer.Addr)
	if err == nil && other.peer.ID != c.peer.ID {
		socket.Close()
		err = fmt.Errorf("the node there advertises %q", other.peer.Addr)
	}

	if err != nil {
		n.cfg.Logger.Debug("a node of the overlay cannot be reached", slog.String("addr", c.peer.Addr), slog.Any("error", err))
		backoff.Sleep(n.ctx, n.cfg.Overlay.Heartbeat/4) // so that not each packet dials
		n.ended(c)
		return
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	n.serve(c, socket, other)
}

func (n *Node) accept() {
	for {
		raw, err := n.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}

		if err != nil {
			n.cfg.Logger.Warn("the overlay cannot accept a connection", slog.Any("error", err))
			backoff.Sleep(n.ctx, time.Second)
			continue
		}

		host, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
		if !n.countGreeting(host, 1) {
			raw.Close()
			continue
		}

		n.running.Go(func() {
			socket, other, err := n.greet(n.ctx, raw, raw.RemoteAddr().String(), tls.Server)
			n.countGreeting(host, -1)
			if err != nil {
				n.cfg.Logger.Debug("the overlay has refused a connection", slog.Any("error", err))
				return
			}

			n.mu.Lock()
			defer n.mu.Unlock()

			n.adopt(socket, other)
		})
	}
}

// countGreeting adds by to the count of connections that have not said hello. It returns false at the limit.
func (n *Node) countGreeting(host string, by int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.greeting[""]+by > maxGreeting || n.greeting[host]+by > maxGreeting/2 {
		return false
	}

	n.greeting[""] += by
	n.greeting[host] += by
	if n.greeting[host] == 0 {
		delete(n.greeting, host)
	}

	return true
}

// adopt takes over a connection that has been greeted. The caller holds mu.
func (n *Node) adopt(socket net.Conn, other hello) {
	c := n.newConn(other.peer)
	if c == nil {
		socket.SetDeadline(time.Now()) // TLS would write its farewell under the lock
		socket.Close()
		return
	}

	// The peer has restarted, so the old connection leads nowhere. A route to the same incarnation stays in use.
	if old := n.routes[c.peer.ID]; old != nil && old.socket != nil && old.incarnation != other.incarnation {
		n.finish(old)
	}
	if n.routes[c.peer.ID] == nil {
		n.routes[c.peer.ID] = c
	}

	n.serve(c, socket, other)
}

// serve starts the reader and the writer of a connection. The caller holds mu.
func (n *Node) serve(c *conn, socket net.Conn, other hello) {
	c.socket = socket
	c.incarnation = other.incarnation
	c.heard = time.Now()

	if c.finished {
		socket.SetDeadline(time.Now().Add(finishTime))
	}

	n.running.Go(func() {
		written := make(chan struct{})
		go func() {
			defer close(written)
			n.write(c, socket)
		}()

		n.read(c, socket)
		n.mu.Lock()
		n.lose(c)
		n.mu.Unlock()

		<-written
		socket.Close()
		n.ended(c)
	})
}

func (n *Node) read(c *conn, socket net.Conn) {
	r := bufio.NewReaderSize(socket, 2<<10)
	for {
		size, err := binary.ReadUvarint(r)
		if err != nil || size > overlay.MaxPacket {
			return
		}

		var packet []byte
		if size <= 64<<10 {
			packet = make([]byte, size)
			_, err = io.ReadFull(r, packet)
		} else { // memory is taken as the bytes come
			packet, err = io.ReadAll(io.LimitReader(r, int64(size)))
		}

		if err != nil || len(packet) != int(size) {
			return
		}

		n.receive(c, packet)
	}
}

// receive steps the machine with a packet. It waits while OnEvent is behind, and so stops reading. If both ends have
// dialled, the peer sends over its own connection, so the packet also keeps this node's route from counting as silent.
func (n *Node) receive(c *conn, packet []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for n.eventBytes > maxEventBytes && !n.stopped {
		n.changed.Wait()
	}

	c.heard = time.Now()
	if route := n.routes[c.peer.ID]; route != nil {
		route.heard = c.heard
	} else if !c.finished {
		n.routes[c.peer.ID] = c
	}

	_ = n.step(overlay.Receive{From: c.peer, Packet: packet}) // fails only after Stop
}

func (n *Node) write(c *conn, socket net.Conn) {
	for finished := false; !finished; {
		<-c.work
		n.mu.Lock()
		out := c.out
		c.out = nil
		finished = c.finished
		n.queued -= len(out)
		n.mu.Unlock()

		if len(out) == 0 {
			continue
		}

		if _, err := socket.Write(out); err != nil {
			socket.Close()
			return
		}
	}

	if half, ok := socket.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // the peer answers by closing, or the deadline ends the reader
	}
}

// finish has a connection send what waits, and close. The caller holds mu.
func (n *Node) finish(c *conn) {
	if n.routes[c.peer.ID] == c {
		delete(n.routes, c.peer.ID)
	}
	if !c.finished && c.socket != nil {
		c.socket.SetDeadline(time.Now().Add(finishTime))
	}

	c.finished = true
	c.wake()
}

// lose finishes a connection that has broken, and tells the machine if it was in use. The caller holds mu.
func (n *Node) lose(c *conn) {
	inUse := n.routes[c.peer.ID] == c
	n.finish(c)
	if inUse {
		_ = n.step(overlay.Unreachable{Node: c.peer.ID}) // fails only after Stop
	}
}

func (n *Node) ended(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.lose(c)
	n.queued -= len(c.out)
	c.out = nil
	delete(n.conns, c)
}

// closeSilent ends the connections that nobody needs, and those that a network swallows.
func (n *Node) closeSilent() {
	n.mu.Lock()
	defer n.mu.Unlock()

	for c := range n.conns {
		if c.socket != nil && time.Since(c.heard) > 2*n.cfg.Overlay.Timeout {
			n.finish(c)
		}
	}
}
