package friends

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/circle"
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// driver does the I/O for device.Friends, as edge.Node does for device.Machine. The node calls it through circle.Driver. After
// each step, Act queues the messages for friends, and starts a goroutine for each request to the silo. Incoming messages and
// answers enter through circle.Node.Step, which takes the node's lock.
//
// device.Friends makes all decisions. It is embedded, so it supplies the methods of circle.Driver that are not defined here. Its
// Take method returns the effects to carry out: Sends are messages for friends, Ended are connections whose certificate is no
// longer valid, and Asks are requests to the silo. A peer is another device of the same principal. Peers forward the changes of
// friends, so each has an entry in driver.links too.

// Config limits the resources that friends can use on a device. The zero value works.
type Config struct {
	// MaxBytes limits the total size of the friends' changes that the node keeps, separately from edge.Config.MaxPending. One
	// principal may use a quarter of it. A small change counts as about 800 bytes. Changes that do not fit stay with their
	// author. Default 32 MiB.
	MaxBytes int
}

// Enable returns the value for edge.Config.Friends. Several nodes may share one value.
func Enable(c Config) *edge.Friends {
	if c.MaxBytes <= 0 {
		c.MaxBytes = 32 << 20
	}

	return circle.NewOption(func(n circle.Node) circle.Driver {
		machine := device.NewFriends(n.Machine, device.FriendsConfig{Scheme: signing.Scheme{}, MaxBytes: c.MaxBytes})
		return &driver{Friends: machine, node: n, links: map[device.PeerID]link{}}
	})
}

// driver is the circle.Driver of one node. The node's lock guards it.
type driver struct {
	*device.Friends
	node        circle.Node
	silo        *session.Session // the most recent session with a silo
	links       map[device.PeerID]link
	friendCount device.PeerID                     // counts the connections to friends, to assign their ids
	credentials atomic.Pointer[grant.Credentials] // as of the last Act, for callers without the node's lock
}

// link is the session with a friend or a peer. enqueue queues a message on it, and does not wait.
type link struct {
	session *session.Session
	enqueue func([]byte)
}

const (
	// requestTimeout limits a request to a silo, which itself times out earlier. A megabyte can take this long over a poor
	// connection.
	requestTimeout = 2 * time.Minute
	// maxMessage is larger than any message that an honest friend sends.
	maxMessage = 4 << 20
)

func (d *driver) Credentials() *grant.Credentials { return d.credentials.Load() }

func (d *driver) Act() {
	effects := d.Take()
	d.credentials.Store(d.Friends.Credentials())

	for _, s := range effects.Sends {
		if l, ok := d.links[s.To]; ok {
			l.enqueue(s.Message.Append(nil))
		}
	}

	for _, id := range effects.Ended {
		if l, ok := d.links[id]; ok {
			l.session.Close(nil)
		}
	}

	for _, a := range effects.Asks {
		go d.sendRequest(d.silo, a, a.Request.Append(nil)) // the goroutine ends when the session ends, at the latest
	}
}

// sendRequest sends one request to the silo, and passes the answer or the error to device.Friends. It ignores the answer if the
// session has ended in the meantime.
func (d *driver) sendRequest(s *session.Session, a *device.Ask, request []byte) {
	ctx, cancel := context.WithTimeout(s.Context(), requestTimeout)
	defer cancel()

	var answer friend.Answer
	b, err := s.Request(ctx, session.ServiceFriends, session.Changes, request)
	if err == nil {
		answer, err = friend.DecodeAnswer(b)
	}

	d.node.Step(func(*device.Machine) {
		if s.Context().Err() == nil {
			d.Answered(a, answer, err)
		}
	})
}

// Attach registers a session with a silo. The silo's only notification announces that it has a new list of revocations.
func (d *driver) Attach(s *session.Session) {
	d.silo = s
	s.HandleNotify(session.ServiceFriends, func([]byte) error {
		d.node.Step(func(*device.Machine) { d.Revoked() })
		return nil
	})
}

func (d *driver) Meet(id device.PeerID, s *session.Session) (detach func()) {
	return d.addLink(id, s, nil)
}

// addLink routes the friend messages of a session to device.Friends. cert is nil for a peer. The caller holds the node's lock,
// and detach acquires that lock itself.
func (d *driver) addLink(id device.PeerID, s *session.Session, cert *grant.Certificate) (detach func()) {
	d.links[id] = link{s, d.node.Line(s)} // Line creates the queue of outgoing messages
	s.HandleNotify(session.ServiceFriends, func(b []byte) error {
		message, err := friend.DecodeMessage(b)
		var delay time.Duration
		if err == nil {
			d.node.Step(func(*device.Machine) {
				err = d.Receive(id, message)
				delay = d.Pause(id, len(b)) // applies the rate limit
			})
		}

		if err != nil {
			d.node.Warn("edge: the connection to a friend is closed", "error", err)
			return err
		}

		if delay > 0 { // backpressure: the connection's buffers fill up, which slows the friend down
			backoff.Sleep(s.Context(), delay)
		}

		return nil
	})

	// Meet adds the connection to device.Friends, and Part removes it.
	d.Friends.Meet(id, cert)
	return func() {
		d.node.Step(func(*device.Machine) {
			delete(d.links, id)
			d.Part(id)
		})
	}
}

// firstFriendID is above the ids that the node gives to its peers.
const firstFriendID device.PeerID = 1 << 63

func (d *driver) ServeFriend(ctx context.Context, c session.Conn, cert grant.Certificate) {
	s := session.New(c, session.Config{MaxMessage: maxMessage})
	var detach func()
	d.node.Step(func(*device.Machine) {
		d.friendCount++
		detach = d.addLink(firstFriendID+d.friendCount, s, &cert)
	})
	defer detach()

	s.Start()
	select {
	case <-ctx.Done():
		s.Close(nil)
	case <-s.Context().Done():
	}
}

// Admit does for Node.Pipe what the handshake does on a network. On a network, the other node proves its identity by signing a
// secret of the connection. Here there is none, so it signs this node's public key.
func (d *driver) Admit(other circle.Driver, now time.Time) (grant.Certificate, error) {
	own, theirs := d.Credentials(), other.Credentials()
	if own == nil || theirs == nil {
		return grant.Certificate{}, errors.New("a node has no certificate for friends. Call Share while it is online")
	}

	cert, err := own.Check(theirs.Prove(own.Public), own.Public, now.UnixNano())
	if err != nil {
		return cert, fmt.Errorf("%q refuses the certificate of %q: %w", own.Principal(), theirs.Principal(), err)
	}

	return cert, nil
}
