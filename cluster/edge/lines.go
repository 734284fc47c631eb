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

// This file connects the machine to sessions. The link calls attach for each new session with a silo, and package peer calls
// servePeer for each connection to a peer. Each session gets a line. Incoming messages are decoded and given to the machine
// in one step. Node.applyEffects puts outgoing messages on the line's queue, which a goroutine of the line sends.
//
// The machine has one session for each device.PeerID, and all sessions with silos have the id device.Silo. A session may
// still deliver a message, or end, after its line was dropped or replaced. So both count only while Node.lines has that same
// line.

// maxQueued bounds the bytes that wait for a silo or a peer. A copy that is larger cannot be sent to a peer.
const maxQueued = 256 << 20

var errLagging = errors.New("the other side takes messages more slowly than they are made")

// line is a session with a queue of outgoing messages, so that the machine never waits for the network. If the queue
// outgrows most, the session is closed.
type line struct {
	session *session.Session
	service session.Service
	most    int // bytes that may wait

	mu      sync.Mutex
	queue   [][]byte
	bytes   int
	sending bool
}

func (l *line) put(b []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.bytes += len(b)
	if l.bytes > l.most {
		l.session.Close(errLagging)
		return
	}

	l.queue = append(l.queue, b)
	if !l.sending {
		l.sending = true
		go l.send()
	}
}

// send ends when the queue is empty, or the session has ended.
func (l *line) send() {
	for {
		l.mu.Lock()
		l.sending = len(l.queue) > 0
		if !l.sending {
			l.queue = nil
			l.mu.Unlock()
			return
		}
		b := l.queue[0]
		l.queue[0], l.queue, l.bytes = nil, l.queue[1:], l.bytes-len(b)
		l.mu.Unlock()

		if err := l.session.Notify(l.session.Context(), l.service, session.Changes, b); err != nil {
			l.session.Close(err)
			return
		}
	}
}

// connect makes the line of a session that has not started, and passes the session's messages to the machine. The caller
// holds mu. leave ends the line, and takes mu itself.
func (n *Node) connect(id device.PeerID, s *session.Session) (leave func()) {
	l := &line{session: s, service: session.ServiceSync, most: maxQueued}
	n.lines[id] = l
	s.HandleNotify(session.ServiceSync, func(b []byte) error { return n.receive(id, l, b) })

	return func() {
		n.step(func(*device.Machine) {
			if n.lines[id] == l {
				n.drop(id)
			}
		})
	}
}

// receive gives the machine a message that has come over a line.
func (n *Node) receive(id device.PeerID, l *line, b []byte) error {
	decode := device.DecodeMessage
	if device.PeersLinked && id != device.Silo { // PeersLinked is false in builds that leave out the code for peers
		decode = device.DecodeOfDevice
	}

	message, err := decode(b)
	if err != nil {
		return err
	}

	n.step(func(m *device.Machine) {
		if n.lines[id] == l {
			err = m.Receive(id, message)
		}
	})

	if message.Handed != nil { // the answer to a hand-in
		n.writer.answered()
	}

	return err
}

// drop tells the machine that a line has ended. The caller holds mu.
func (n *Node) drop(id device.PeerID) {
	delete(n.lines, id)
	if id == device.Silo {
		n.machine.Disconnect()
	} else {
		n.machine.Part(id)
	}
}

// past returns the states of its cluster that the node has seen, for the hello to a silo. The silo's welcome then says
// whether the cluster has gone back in time.
func (n *Node) past() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Past()
}

// attach takes a new session with a silo, before the session starts. An error rejects the session: Machine.Connect fails if
// the store does not match the silo's cluster or principal. The link calls detach when the session has ended.
func (n *Node) attach(s *session.Session, w session.Welcome) (detach func(), err error) {
	if n.principal != "" && w.Principal != n.principal {
		return nil, &Mismatch{What: "principal", Stored: n.principal, Found: w.Principal}
	}

	var leave func()
	n.step(func(m *device.Machine) {
		err = ErrClosed
		if n.closed {
			return
		}

		err = m.Connect(device.Welcome(w))
		if err == nil {
			leave = n.connect(device.Silo, s)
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

	leaveViews := n.copies.Attach(s)
	leavePeers := n.peers.Attach(s)
	return func() {
		leavePeers()
		leaveViews()
		leave()
	}, nil
}

// linkChanged is called when the state of the link to the silos has changed. A node whose login is refused drops its ticket
// for peers and its grants, and has no peers or friends until a silo admits it again.
func (n *Node) linkChanged() {
	_, why := n.link.State()
	if refused, ok := errors.AsType[*session.Refused](why); ok && refused.Reason == session.Denied {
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
	var leave func()
	part := func() {}
	n.step(func(m *device.Machine) {
		n.lastPeer++
		leave = n.connect(n.lastPeer, s)
		m.Meet(n.lastPeer)

		if n.friends != nil { // the changes of friends travel between peers too
			part = n.friends.Meet(n.lastPeer, s)
		}
	})
	defer part()
	defer leave()

	s.Start()
	select {
	case <-ctx.Done():
		s.Close(nil)
	case <-s.Context().Done():
	}
}

// contactTime is how long something that requires a silo waits for a session.
const contactTime = 3 * time.Second

var errNoSync = fmt.Errorf("edge.Config.Sync is empty: %w", ErrOffline)

// contact returns nil if the node is online, or is after one more attempt.
func (n *Node) contact(ctx context.Context) error {
	switch {
	case n.life.Err() != nil:
		return ErrClosed
	case n.link == nil:
		return errNoSync
	}

	bounded, cancel := context.WithTimeout(ctx, contactTime)
	defer cancel()

	err := n.link.Try(bounded)
	if err != nil && ctx.Err() == nil && bounded.Err() != nil {
		_, err = n.link.State() // it is not the caller's context that has ended
	}

	if err != nil && !errors.Is(err, ErrOffline) {
		return &refusedLink{err}
	}

	return err
}

// refusedLink is why there is no session. It is an ErrOffline too: a program that works offline goes on doing so.
type refusedLink struct{ why error }

func (e *refusedLink) Error() string   { return e.why.Error() }
func (e *refusedLink) Unwrap() []error { return []error{e.why, ErrOffline} }
