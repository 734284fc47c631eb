package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// A ticket is the credential from a silo with which the devices of one principal authenticate each other.

// Config specifies how a node finds peers. Without Listen, Addrs, WebRTC and Credentials the node has no peers, and requests no
// ticket. The functions in Config are called on goroutines of this package. They may call Forget, but not Close.
type Config struct {
	// Listen is the host:port at which peers may connect. Addrs are the addresses of peers to dial; the node's own address may be
	// among them. Neither works in browsers.
	Listen string
	Addrs  []string
	// WebRTC connects a browser to the principal's other browsers. ICEServers are needed for peers behind other routers. Neither
	// works outside browsers.
	WebRTC     bool
	ICEServers []ICEServer

	// Ticket is the value that was last passed to Save.
	Ticket []byte
	// Save persists a new ticket, which is a secret. Nil means that the node no longer has a ticket. Calls are never concurrent.
	Save func(ticket []byte)
	// Now returns the time, corrected by the silos' clock. It must not call methods of Peers. Default: time.Now.
	Now func() time.Time
	// Serve is called on both sides of each connection. It must return when ctx ends, or the connection fails. The connection is
	// closed when it returns, and is then established again.
	Serve func(ctx context.Context, c session.Conn)
	// Credentials returns the credentials that the node presents to friends, or nil while it has none. It must not block. If it
	// is not set, the node has no friends.
	Credentials func() *grant.Credentials
	// ServeFriend is Serve for a device of another principal. It must also return when the certificate expires or is revoked.
	ServeFriend func(ctx context.Context, c session.Conn, cert grant.Certificate)
	// Failed is called with the reason why there is no ticket, or no connection to a peer. A failure that repeats is reported
	// once.
	Failed func(error)
}

// ICEServer is a STUN or TURN server.
type ICEServer struct {
	URLs                 []string
	Username, Credential string
}

// ConfigError reports which option is wrong.
type ConfigError struct{ Option, Problem string }

func (e *ConfigError) Error() string { return fmt.Sprintf("peers: %s %s", e.Option, e.Problem) }

// MaxPeers limits the connections of a node to the devices of its principal. The node may have the same number of connections to
// friends in addition.
const MaxPeers = 16

var (
	// ErrNoTicket means that the node has no ticket, or one that has expired.
	ErrNoTicket = errors.New("this node has no valid ticket for peers: connect it to a silo")
	// ErrStranger means that the other node has not proved that it belongs to the same principal and cluster.
	ErrStranger = errors.New("the other node has no valid ticket of the same principal and cluster: connect both to a silo, as the same principal")
	// ErrTooMany means that the node has MaxPeers connections.
	ErrTooMany = errors.New("this node has as many peers as it allows: stop some of them")
	// ErrUnreachable means that a peer cannot be reached over the network. The node keeps trying.
	ErrUnreachable = errors.New("a peer cannot be reached")
)

// Peers holds the connections of one node. Any goroutine may call its methods.
type Peers struct {
	config    Config
	id        peering.NodeID
	idle      bool // Config enables no way to find peers, so nothing runs
	transport      // differs by platform: see native.go and signal_js.go

	lifetime context.Context
	cancel   context.CancelFunc
	workers  sync.WaitGroup // all goroutines; each ends when lifetime does
	unsaved  chan struct{}  // wakes save; capacity 1, because only the newest ticket is saved

	mu       sync.Mutex
	ticket   *peering.Ticket // nil if there is none; never changed in place
	renewed  chan struct{}   // closed and replaced when ticket changes
	links    map[peering.NodeID]*link
	detach   context.CancelFunc // stops using the session of the last Attach
	reported map[string]string  // the last failure, by subject
}

// Start starts looking for peers. It returns a [ConfigError], or the error from listening on Config.Listen.
func Start(config Config) (*Peers, error) {
	if config.Now == nil {
		config.Now = time.Now
	}

	if err := checkPlatform(config); err != nil {
		return nil, err
	}

	p := &Peers{
		config: config, idle: config.Listen == "" && len(config.Addrs) == 0 && !config.WebRTC && config.Credentials == nil,
		unsaved: make(chan struct{}, 1), renewed: make(chan struct{}), detach: func() {},
		links: map[peering.NodeID]*link{}, reported: map[string]string{},
	}
	if !p.idle && config.Serve == nil {
		return nil, &ConfigError{"Serve", "is nil. Give the function that uses a connection"}
	}

	p.lifetime, p.cancel = context.WithCancel(context.Background())
	if !device.PeersLinked || p.idle {
		return p, nil
	}

	binary.BigEndian.PutUint64(p.id[:], rand.Uint64()) // the id is not secret
	binary.BigEndian.PutUint64(p.id[8:], rand.Uint64())
	var ticketErr error
	if len(config.Ticket) > 0 {
		p.ticket, ticketErr = peering.DecodeTicket(config.Ticket)
	}

	if err := p.start(); err != nil {
		p.cancel()
		return nil, err
	}

	p.workers.Go(func() {
		p.report("ticket", ticketErr)
		p.save()
	})

	return p, nil
}

// Attach makes the node use a session with a silo, in place of any earlier one. Call it before the session starts. Connections to
// peers outlive the session.
func (p *Peers) Attach(s *session.Session) (detach func()) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if !device.PeersLinked || p.idle || p.lifetime.Err() != nil {
		return func() {}
	}

	p.detach()
	ctx, cancel := context.WithCancel(s.Context())
	p.detach = cancel
	ticketReady := make(chan struct{})
	p.attach(ctx, s, ticketReady)

	invalidated := make(chan struct{}, 1) // the silo has invalidated the ticket; one wake-up of renew is enough
	s.HandleNotify(session.ServiceTicket, func([]byte) error {
		select {
		case invalidated <- struct{}{}:
		default:
		}
		return nil
	})

	p.workers.Go(func() { p.renew(ctx, s, invalidated, sync.OnceFunc(func() { close(ticketReady) })) })
	return cancel
}

// Forget drops the ticket and the connections that depend on it, and does not wait. The next Attach gets another ticket.
func (p *Peers) Forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.detach()
	p.setTicket(nil)
}

// Close ends all connections and frees the port. It waits for Serve and Save to return.
func (p *Peers) Close() error {
	p.mu.Lock()
	p.detach()
	p.cancel()
	p.mu.Unlock()

	p.workers.Wait()
	return nil
}

// report passes a failure to Config.Failed, unless it repeats the last failure of that subject. The subject is an address, or a
// word such as "ticket". A nil error means that the subject works again.
func (p *Peers) report(subject string, err error) {
	text := ""
	if err != nil {
		text = err.Error()
		for _, kind := range []error{ErrStranger, ErrNoFriend, ErrUnreachable} { // their details differ between attempts
			if errors.Is(err, kind) {
				text = kind.Error()
			}
		}
	}

	p.mu.Lock()
	changed := p.reported[subject] != text
	p.reported[subject] = text
	p.mu.Unlock()

	if changed && err != nil && p.config.Failed != nil && p.lifetime.Err() == nil {
		p.config.Failed(err)
	}
}

// spawn runs f on a goroutine that Close waits for. The context of f ends when stop or Close is called.
func (p *Peers) spawn(f func(context.Context)) (stop context.CancelFunc, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if err := p.lifetime.Err(); err != nil {
		return nil, err
	}

	ctx, stop := context.WithCancel(p.lifetime)
	p.workers.Go(func() {
		defer stop()
		f(ctx)
	})

	return stop, nil
}
