package edge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// This file connects the state machine to sessions. The link (Node.link, which maintains the connection to the silos) calls attach
// for each new session with a silo, and package peer calls servePeer for each new peer. Each session is wrapped in a connection.
// Incoming messages are decoded and given to the state machine in one step. Node.applyEffects puts outgoing messages on the
// connection's queue, and a goroutine of the connection sends them.
//
// The state machine has one session for each device.PeerID, and all sessions with silos have the id device.Silo. A session may
// still deliver a message, or end, after its connection was dropped or replaced. So both events are ignored unless
// Node.connections still has that same connection.

// maxQueued limits the bytes that are queued for a silo or a peer. The copy of a variable that is larger than this cannot be sent
// to a peer.
const maxQueued = 256 << 20

var errLagging = errors.New("the other side takes messages more slowly than they are made")

// connection is a session with a queue of outgoing messages, so that the state machine never waits for the network. If the queue
// exceeds maxBytes, the session is closed.
type connection struct {
	session  *session.Session
	service  session.Service
	maxBytes int // limit on the size of queue

	mu          sync.Mutex
	queue       [][]byte
	queuedBytes int
	sending     bool
}

func (c *connection) enqueue(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.queuedBytes += len(b)
	if c.queuedBytes > c.maxBytes {
		c.session.Close(errLagging)
		return
	}

	c.queue = append(c.queue, b)
	if !c.sending {
		c.sending = true
		go c.send()
	}
}

// send sends the queued messages. It returns when the queue is empty, or the session has ended.
func (c *connection) send() {
	for {
		c.mu.Lock()
		c.sending = len(c.queue) > 0
		if !c.sending {
			c.queue = nil
			c.mu.Unlock()
			return
		}
		b := c.queue[0]
		c.queue[0], c.queue, c.queuedBytes = nil, c.queue[1:], c.queuedBytes-len(b)
		c.mu.Unlock()

		if err := c.session.Notify(c.session.Context(), c.service, session.Changes, b); err != nil {
			c.session.Close(err)
			return
		}
	}
}

// connect creates the connection for a session that has not started yet, and routes the session's messages to the state machine.
// The caller holds mu. disconnect drops the connection, and locks mu itself.
func (n *Node) connect(id device.PeerID, s *session.Session) (disconnect func()) {
	conn := &connection{session: s, service: session.ServiceSync, maxBytes: maxQueued}
	n.connections[id] = conn
	s.HandleNotify(session.ServiceSync, func(b []byte) error { return n.receive(id, conn, b) })

	return func() {
		n.step(func(*device.Machine) {
			if n.connections[id] == conn {
				n.drop(id)
			}
		})
	}
}

// receive gives the state machine a message that has arrived on a connection.
func (n *Node) receive(id device.PeerID, conn *connection, b []byte) error {
	decode := device.DecodeMessage
	if device.PeersLinked && id != device.Silo { // PeersLinked is false in builds that leave out the code for peers
		decode = device.DecodeOfDevice
	}

	message, err := decode(b)
	if err != nil {
		return err
	}

	n.step(func(m *device.Machine) {
		if n.connections[id] == conn {
			err = m.Receive(id, message)
		}
	})

	if message.Handed != nil { // Handed is the silo's answer to a push
		n.writer.onPushAnswered()
	}

	return err
}

// drop tells the state machine that a connection has ended. The caller holds mu.
func (n *Node) drop(id device.PeerID) {
	delete(n.connections, id)
	if id == device.Silo {
		n.machine.Disconnect()
	} else {
		n.machine.Part(id) // removes the peer
	}
}

// history returns the states of the cluster that the node has seen, for its hello, the first message of a session with a silo.
// The silo's reply, the welcome, then reports whether the cluster has reverted to an earlier state.
func (n *Node) history() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Past()
}

// attach registers a new session with a silo, before the session starts. An error rejects the session: Machine.Connect fails if
// the store does not match the silo's cluster or principal. The link calls detach when the session has ended.
func (n *Node) attach(s *session.Session, welcome session.Welcome) (detach func(), err error) {
	if n.principal != "" && welcome.Principal != n.principal {
		return nil, &Mismatch{What: "principal", Stored: n.principal, Found: welcome.Principal}
	}

	var disconnect func()
	n.step(func(m *device.Machine) {
		err = ErrClosed
		if n.closed {
			return
		}

		err = m.Connect(device.Welcome(welcome))
		if err == nil {
			disconnect = n.connect(device.Silo, s)
			if n.friends != nil {
				n.friends.Attach(s)
			}
			if !n.config.hasPeers() { // a node with peers ticks from Open on
				n.startTicks(s.Context())
			}
		}
	})

	if err != nil {
		return nil, err
	}

	detachViews := n.viewCopies.Attach(s)
	detachPeers := n.peers.Attach(s)
	return func() {
		detachPeers()
		detachViews()
		disconnect()
	}, nil
}

// linkChanged is called when the state of the link to the silos has changed. A node whose login is refused drops its credentials
// for peers (the ticket) and for friends (the grants), and has no peers or friends until a silo admits it again.
func (n *Node) linkChanged() {
	_, stateErr := n.link.State()
	if refused, ok := errors.AsType[*session.Refused](stateErr); ok && refused.Reason == session.Denied {
		n.peers.Forget()
		if n.friends != nil {
			n.step(func(*device.Machine) { n.friends.Forget() })
		}
	}

	n.wake()
}

// servePeer synchronises with a peer until its connection ends.
func (n *Node) servePeer(ctx context.Context, c session.Conn) {
	s := session.New(c, session.Config{})
	var disconnect func()
	detachFriends := func() {}
	n.step(func(m *device.Machine) {
		n.lastPeer++
		disconnect = n.connect(n.lastPeer, s)
		m.Meet(n.lastPeer) // adds the peer

		if n.friends != nil { // the changes of friends travel between peers too
			detachFriends = n.friends.Meet(n.lastPeer, s)
		}
	})
	defer detachFriends()
	defer disconnect()

	s.Start()
	select {
	case <-ctx.Done():
		s.Close(nil)
	case <-s.Context().Done():
	}
}

// connectTimeout is how long an operation that requires a silo waits for a session.
const connectTimeout = 3 * time.Second

var errNoSync = fmt.Errorf("edge.Config.Sync is empty: %w", ErrOffline)

// ensureOnline returns nil if the node is online, or if one more attempt to connect succeeds.
func (n *Node) ensureOnline(ctx context.Context) error {
	switch {
	case n.lifetime.Err() != nil:
		return ErrClosed
	case n.link == nil:
		return errNoSync
	}

	attemptCtx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()

	err := n.link.Try(attemptCtx)
	if err != nil && ctx.Err() == nil && attemptCtx.Err() != nil {
		_, err = n.link.State() // connectTimeout has expired, not the caller's context, so return the link's error
	}

	if err != nil && !errors.Is(err, ErrOffline) {
		return &linkError{err}
	}

	return err
}

// linkError wraps the reason why there is no session. It also matches ErrOffline, so that a program that can work offline
// continues to do so.
type linkError struct{ cause error }

func (e *linkError) Error() string   { return e.cause.Error() }
func (e *linkError) Unwrap() []error { return []error{e.cause, ErrOffline} }
