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

// This file has the TCP connections of a node. The first packet for a peer dials it (transmit), and accept accepts incoming
// connections. After both ends have sent their handshake message, the hello (hello.go), serve starts a reader, which steps the
// state machine with each packet, and a writer, which sends the packets that transmit has queued. When the connection that is in
// use for a peer breaks, the state machine is told that the peer is unreachable.

// After the hellos a connection carries packets, each prefixed with its length as a varint. Packets that do not fit into the
// queue are dropped, which is safe because the state machine tolerates packet loss.
const (
	maxConnQueue  = 8 << 20   // the bytes queued for one connection
	maxNodeQueue  = 256 << 20 // the bytes queued for all connections
	smallPacket   = 1 << 10   // packets up to this size may exceed the queue limits by a quarter, so that heartbeats get through
	maxHandshakes = 256       // accepted connections that have not sent their hello yet; at most half of them from one host
	finishTimeout = time.Second
)

// conn is a connection to a peer. If both dial at once there are two, and each end sends over its own.
type conn struct {
	peer overlay.Peer
	work chan struct{} // capacity 1: wakes the writer

	// Guarded by Node.mu.
	socket      net.Conn // nil while the connection is being dialled
	incarnation machine.Incarnation
	lastHeard   time.Time // when the peer was last heard, on any connection
	out         []byte
	finished    bool // the writer sends the queued packets, and then closes the connection
}

func (c *conn) wake() {
	select {
	case c.work <- struct{}{}:
	default:
	}
}

// newConn registers a connection. It returns nil if the node has stopped or has reached Config.Connections. The caller holds mu.
func (n *Node) newConn(peer overlay.Peer) *conn {
	if n.stopped || len(n.conns) >= n.cfg.Connections {
		return nil
	}

	c := &conn{peer: peer, work: make(chan struct{}, 1), lastHeard: time.Now()}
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

	// quarters is how much of each queue limit this packet may use, in quarters of that limit.
	quarters := 4
	if len(packet) <= smallPacket {
		quarters = 5
	}

	oldLen := len(c.out)
	if oldLen+len(packet) <= maxConnQueue/4*quarters && n.queued+len(packet) <= maxNodeQueue/4*quarters {
		c.out = append(binary.AppendUvarint(c.out, uint64(len(packet))), packet...)
		n.queued += len(c.out) - oldLen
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
		backoff.Sleep(n.ctx, n.cfg.Overlay.Heartbeat/4) // so that not every packet causes a dial
		n.removeConn(c)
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
		if !n.countHandshake(host, 1) {
			raw.Close()
			continue
		}

		n.running.Go(func() {
			socket, other, err := n.handshake(n.ctx, raw, raw.RemoteAddr().String(), tls.Server)
			n.countHandshake(host, -1)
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

// countHandshake adds delta to the count of connections that have not sent their hello. It returns false at the limit.
func (n *Node) countHandshake(host string, delta int) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.handshakes[""]+delta > maxHandshakes || n.handshakes[host]+delta > maxHandshakes/2 {
		return false
	}

	n.handshakes[""] += delta
	n.handshakes[host] += delta
	if n.handshakes[host] == 0 {
		delete(n.handshakes, host)
	}

	return true
}

// adopt takes over a connection whose hellos have been exchanged. The caller holds mu.
func (n *Node) adopt(socket net.Conn, other hello) {
	c := n.newConn(other.peer)
	if c == nil {
		socket.SetDeadline(time.Now()) // otherwise TLS could block on writing its close alert under the lock
		socket.Close()
		return
	}

	// The peer has restarted, so the old connection is dead. A route to the same incarnation stays in use.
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
	c.lastHeard = time.Now()

	if c.finished {
		socket.SetDeadline(time.Now().Add(finishTimeout))
	}

	n.running.Go(func() {
		written := make(chan struct{})
		go func() {
			defer close(written)
			n.write(c, socket)
		}()

		n.read(c, socket)
		n.mu.Lock()
		n.handleBroken(c)
		n.mu.Unlock()

		<-written
		socket.Close()
		n.removeConn(c)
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
		} else { // allocate memory only as the bytes arrive
			packet, err = io.ReadAll(io.LimitReader(r, int64(size)))
		}

		if err != nil || len(packet) != int(size) {
			return
		}

		n.receive(c, packet)
	}
}

// receive steps the state machine with a packet. It waits while OnEvent is behind, and so stops reading. If both ends have
// dialled, the peer sends over its own connection, so the packet also keeps this node's route from counting as silent.
func (n *Node) receive(c *conn, packet []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for n.eventBytes > maxEventBytes && !n.stopped {
		n.changed.Wait()
	}

	c.lastHeard = time.Now()
	if route := n.routes[c.peer.ID]; route != nil {
		route.lastHeard = c.lastHeard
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

// finish makes a connection send its queued packets, and then close. The caller holds mu.
func (n *Node) finish(c *conn) {
	if n.routes[c.peer.ID] == c {
		delete(n.routes, c.peer.ID)
	}
	if !c.finished && c.socket != nil {
		c.socket.SetDeadline(time.Now().Add(finishTimeout))
	}

	c.finished = true
	c.wake()
}

// handleBroken finishes a connection that has broken, and tells the state machine if it was in use. The caller holds mu.
func (n *Node) handleBroken(c *conn) {
	inUse := n.routes[c.peer.ID] == c
	n.finish(c)
	if inUse {
		_ = n.step(overlay.Unreachable{Node: c.peer.ID}) // fails only after Stop
	}
}

func (n *Node) removeConn(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.handleBroken(c)
	n.queued -= len(c.out)
	c.out = nil
	delete(n.conns, c)
}

// closeSilent ends the connections whose peers have been silent for too long: unused ones, and those whose packets the network
// drops.
func (n *Node) closeSilent() {
	n.mu.Lock()
	defer n.mu.Unlock()

	for c := range n.conns {
		if c.socket != nil && time.Since(c.lastHeard) > 2*n.cfg.Overlay.Timeout {
			n.finish(c)
		}
	}
}
