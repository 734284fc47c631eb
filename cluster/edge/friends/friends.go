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

// driver is the I/O around device.Friends, as edge.Node is around device.Machine. The node calls it through circle.Driver.
// After each step, Act queues the messages for friends, and starts a goroutine for each request to the silo. Incoming
// messages and answers enter through circle.Node.Step, which takes the node's lock.
//
// device.Friends makes all decisions. It is embedded, so it supplies the methods of circle.Driver that are missing here. Its
// Take returns what to do: Sends are messages for friends, Ended are connections whose certificate has ended, and Asks are
// requests to the silo. A peer is another device of the same principal. Peers pass on the changes of friends, so they get a
// link too.

// Config bounds what friends take of a device. The zero value works.
type Config struct {
	// MaxBytes bounds the changes of friends that the node keeps, apart from edge.Config.MaxPending. One principal gets a quarter.
	// A small change counts about 800 bytes. What finds no room stays with its author. Default 32 MiB.
	MaxBytes int
}

// Enable returns the value for edge.Config.Friends. Several nodes may use the same.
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
	silo        *session.Session // the last session with a silo
	links       map[device.PeerID]link
	met         device.PeerID                     // counts the connections to friends, for their ids
	credentials atomic.Pointer[grant.Credentials] // as of the last Act, for callers without the node's lock
}

// link is the session with a friend or a peer. put queues a message on it, and does not wait.
type link struct {
	session *session.Session
	put     func([]byte)
}

const (
	// askTime bounds a request to a silo, which gives up earlier. A megabyte takes that long over a poor link.
	askTime = 2 * time.Minute
	// maxMessage is more than an honest friend sends at once.
	maxMessage = 4 << 20
)

func (d *driver) Credentials() *grant.Credentials { return d.credentials.Load() }

func (d *driver) Act() {
	effects := d.Take()
	d.credentials.Store(d.Friends.Credentials())

	for _, s := range effects.Sends {
		if l, ok := d.links[s.To]; ok {
			l.put(s.Message.Append(nil))
		}
	}

	for _, id := range effects.Ended {
		if l, ok := d.links[id]; ok {
			l.session.Close(nil)
		}
	}

	for _, a := range effects.Asks {
		go d.ask(d.silo, a, a.Request.Append(nil)) // it ends with the session
	}
}

// ask sends one request to the silo, and gives the answer or the error to device.Friends. An answer counts only in the
// session in which it was asked for.
func (d *driver) ask(s *session.Session, a *device.Ask, request []byte) {
	ctx, cancel := context.WithTimeout(s.Context(), askTime)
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

// Attach takes a session with a silo. The silo's only notification says that it has a new list of revocations.
func (d *driver) Attach(s *session.Session) {
	d.silo = s
	s.HandleNotify(session.ServiceFriends, func([]byte) error {
		d.node.Step(func(*device.Machine) { d.Revoked() })
		return nil
	})
}

func (d *driver) Meet(id device.PeerID, s *session.Session) (leave func()) { return d.meet(id, s, nil) }

// meet passes the friend messages of a session to device.Friends. who is nil for a peer. The caller holds the node's lock,
// and leave takes it itself.
func (d *driver) meet(id device.PeerID, s *session.Session, who *grant.Certificate) (leave func()) {
	d.links[id] = link{s, d.node.Line(s)}
	s.HandleNotify(session.ServiceFriends, func(b []byte) error {
		message, err := friend.DecodeMessage(b)
		var pause time.Duration
		if err == nil {
			d.node.Step(func(*device.Machine) {
				err = d.Receive(id, message)
				pause = d.Pause(id, len(b))
			})
		}

		if err != nil {
			d.node.Warn("edge: the connection to a friend is closed", "error", err)
			return err
		}

		if pause > 0 { // the connection's buffers fill, and hold the friend back
			backoff.Sleep(s.Context(), pause)
		}

		return nil
	})

	d.Friends.Meet(id, who)
	return func() {
		d.node.Step(func(*device.Machine) {
			delete(d.links, id)
			d.Part(id)
		})
	}
}

// firstFriend is above the ids that the node gives to its peers.
const firstFriend device.PeerID = 1 << 63

func (d *driver) ServeFriend(ctx context.Context, c session.Conn, who grant.Certificate) {
	s := session.New(c, session.Config{MaxMessage: maxMessage})
	var leave func()
	d.node.Step(func(*device.Machine) {
		d.met++
		leave = d.meet(firstFriend+d.met, s, &who)
	})
	defer leave()

	s.Start()
	select {
	case <-ctx.Done():
		s.Close(nil)
	case <-s.Context().Done():
	}
}

// Admit does for Node.Pipe what the handshake does on a network. There is no connection to bind the proof to, so the other
// node signs this node's public key.
func (d *driver) Admit(other circle.Driver, now time.Time) (grant.Certificate, error) {
	own, theirs := d.Credentials(), other.Credentials()
	if own == nil || theirs == nil {
		return grant.Certificate{}, errors.New("a node has no certificate for friends. Call Share while it is online")
	}

	who, err := own.Check(theirs.Prove(own.Public), own.Public, now.UnixNano())
	if err != nil {
		return who, fmt.Errorf("%q refuses the certificate of %q: %w", own.Principal(), theirs.Principal(), err)
	}

	return who, nil
}
