package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// This file runs an overlay.Machine in real time. The application's calls (do), the timer (runTimers) and the readers of the
// connections (conn.go) all call step under Node.mu. step queues packets and events, and never waits. One goroutine,
// dispatchEvents, passes the events to Config.OnEvent outside the lock.

// ErrStopped is returned by a node that has been stopped.
var ErrStopped = errors.New("overlay: the node has stopped")

const (
	maxEventBytes = 16 << 20
	eventOverhead = 128
)

// Node is a running node. All methods may be called from any goroutine.
type Node struct {
	overlay.Driver

	cfg        Config
	hello      hello
	certLoader *certLoader // nil without TLS
	listener   net.Listener
	started    time.Time
	ctx        context.Context // ends with Stop
	cancel     context.CancelFunc
	running    sync.WaitGroup // all goroutines

	mu         sync.Mutex // guards all fields below, and the fields of each conn that are marked so
	changed    sync.Cond  // events were added or handled, a contact has answered, or the node has stopped
	machine    *overlay.Machine
	timer      *time.Timer
	effects    []overlay.Effect
	events     []overlay.Event
	eventBytes int
	conns      map[*conn]struct{}
	routes     map[machine.NodeID]*conn // the connection over which to send to each node
	queued     int                      // the bytes queued on all conns
	handshakes map[string]int           // accepted connections whose handshake is pending, by host; "" counts all
	contacts   map[string]*contact
	stopped    bool
}

var _ overlay.Overlay = (*Node)(nil)

// Start opens a node and begins to join. It does not wait for the contacts: see [Node.Joined]. An invalid setting returns an
// [*overlay.ConfigError], and a port that is in use returns [syscall.EADDRINUSE].
func Start(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.check(); err != nil {
		return nil, err
	}

	n := &Node{cfg: cfg, started: time.Now(), conns: map[*conn]struct{}{}, routes: map[machine.NodeID]*conn{},
		handshakes: map[string]int{}, contacts: map[string]*contact{}}
	n.Driver, n.changed.L = n.do, &n.mu

	if err := n.open(); err != nil {
		if n.listener != nil {
			n.listener.Close()
		}
		return nil, err
	}

	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.timer = time.NewTimer(0)
	n.running.Go(n.runTimers)
	n.running.Go(n.dispatchEvents)

	if n.listener != nil {
		n.running.Go(n.accept)
	}

	n.mu.Lock()
	defer n.mu.Unlock()

	for _, addr := range cfg.Join {
		n.joinAddr(addr)
	}

	for _, addr := range cfg.Monitors {
		n.reportToAddr(addr)
	}

	return n, nil
}

func (n *Node) open() (err error) {
	cfg := &n.cfg
	if !cfg.TLS.isZero() {
		n.certLoader = &certLoader{files: cfg.TLS}
		if _, err := n.certLoader.current(); err != nil {
			return configError("TLS", "cannot be used: %v", err)
		}
	}

	// A client without an address has a random id, which must not be 0.
	self := overlay.Peer{ID: machine.NodeID(rand.Uint64() | 1)}
	if cfg.Listen != "" {
		n.listener, err = net.Listen("tcp", cfg.Listen)
		if errors.Is(err, syscall.EADDRINUSE) {
			return fmt.Errorf("overlay: %s is in use by another process: stop it, or listen on another port: %w", cfg.Listen, err)
		} else if err != nil {
			return configError("Listen", "cannot be used: %v", err)
		}

		self = PeerAt(n.listener.Addr().String())
		if cfg.Advertise != "" {
			self = PeerAt(cfg.Advertise)
		}
	}

	n.hello = hello{name: cfg.Name, membership: cfg.Overlay.Membership, peer: self, incarnation: nextIncarnation(n.started)}
	n.machine, err = overlay.New(self, n.hello.incarnation, cfg.Overlay, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())))
	if err != nil {
		return err
	}

	for _, g := range cfg.Groups {
		for _, e := range n.machine.Step(n.now(), overlay.Subscribe{Group: g}, nil) {
			if refused, ok := e.(overlay.Refused); ok {
				return configError("Groups", "cannot be used: %v", refused.Err)
			}
		}
	}

	return nil
}

// nextIncarnation returns the time of a start in milliseconds. It sleeps for one millisecond, so that two starts on one port
// differ.
func nextIncarnation(start time.Time) machine.Incarnation {
	time.Sleep(time.Millisecond)
	return machine.Incarnation(start.UnixMilli())
}

// now returns the state machine's time. It is monotonic, and close to the time since 1970.
func (n *Node) now() time.Duration {
	return time.Duration(n.started.UnixNano()) + time.Since(n.started)
}

// do handles an input from the application. It resolves the id of a peer that is given only by its address.
func (n *Node) do(in overlay.Input) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.stopped {
		return ErrStopped
	}

	switch in := in.(type) {
	case overlay.Join:
		if err := n.cfg.checkAddr("Join", in.Contact.Addr); err != nil {
			return err
		}
		n.joinAddr(in.Contact.Addr)
		return n.step(overlay.Join{Contact: n.hello.peer}) // joining itself only undoes an earlier Leave
	case overlay.ReportTo:
		if err := n.cfg.checkAddr("Monitors", in.Monitor.Addr); err != nil {
			return err
		}
		n.reportToAddr(in.Monitor.Addr)
		return nil
	case overlay.Leave:
		n.forgetContacts()
	case overlay.Broadcast:
		if n.eventBytes > maxEventBytes {
			return fmt.Errorf("overlay: OnEvent is behind: %w", overlay.ErrBusy)
		}
	case overlay.Send:
		if in.To.ID == 0 && in.To.Addr != "" {
			in.To = PeerAt(in.To.Addr)
		}

		if in.To.ID == n.hello.peer.ID && n.eventBytes > maxEventBytes {
			return fmt.Errorf("overlay: OnEvent is behind: %w", overlay.ErrBusy)
		}

		if in.To.ID != 0 && in.To.ID != n.hello.peer.ID && n.routes[in.To.ID] == nil {
			if err := n.cfg.checkAddr("Send", in.To.Addr); err != nil {
				return err
			}
		}

		return n.step(in)
	}

	return n.step(in)
}

// step runs the state machine. The caller holds mu.
func (n *Node) step(in overlay.Input) (err error) {
	if n.stopped {
		return ErrStopped
	}

	now := n.now()
	n.effects = n.machine.Step(now, in, n.effects[:0])
	for _, e := range n.effects {
		switch e := e.(type) {
		case overlay.Transmit:
			n.transmit(e.To, e.Packet)
		case overlay.Wake:
			n.timer.Reset(e.At - now)
		case overlay.Refused:
			err = e.Err
		case overlay.Event:
			n.events, n.eventBytes = append(n.events, e), n.eventBytes+sizeOf(e)
			n.changed.Broadcast()
		}
	}

	clear(n.effects)
	return err
}

func sizeOf(e overlay.Event) int {
	switch e := e.(type) {
	case overlay.Delivered:
		return eventOverhead + len(e.Payload)
	case overlay.Received:
		return eventOverhead + len(e.Payload)
	}

	return eventOverhead
}

func (n *Node) runTimers() {
	sweep := time.NewTicker(n.cfg.Overlay.Timeout / 2)
	defer sweep.Stop()

	for {
		select {
		case <-n.ctx.Done():
			return
		case <-n.timer.C:
			_ = n.do(overlay.Tick{}) // fails only after Stop
		case <-sweep.C:
			n.closeSilent()
		}
	}
}

func (n *Node) dispatchEvents() {
	for {
		n.mu.Lock()
		for len(n.events) == 0 && !n.stopped {
			n.changed.Wait()
		}
		events := n.events
		n.events = nil
		n.mu.Unlock()

		if len(events) == 0 {
			return
		}

		size := 0
		for _, e := range events {
			if a, isAlert := e.(overlay.Alert); isAlert && a.Ended {
				n.cfg.Logger.Info("a problem of the overlay has ended", slog.String("problem", a.String()))
			} else if isAlert {
				n.cfg.Logger.Warn("the overlay has a problem", slog.String("problem", a.String()))
			}

			size += sizeOf(e)
			if n.cfg.OnEvent != nil {
				n.cfg.OnEvent(e)
			}
		}

		n.mu.Lock()
		n.eventBytes -= size
		n.changed.Broadcast()
		n.mu.Unlock()
	}
}

// Stop leaves the overlay, passes the queued events to OnEvent, and releases the port. Neighbours get up to a second to learn of
// it. Stopping twice is harmless.
func (n *Node) Stop() {
	n.mu.Lock()
	_ = n.step(overlay.Leave{}) // fails only at a second Stop
	n.stopped = true
	for c := range n.conns {
		n.finish(c)
	}
	n.changed.Broadcast()
	n.mu.Unlock()

	n.cancel()
	if n.listener != nil {
		n.listener.Close()
	}

	n.running.Wait()
}

// Self implements [overlay.Overlay].
func (n *Node) Self() overlay.Peer { return n.hello.peer }

// Members implements [overlay.Overlay].
func (n *Node) Members() []overlay.Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Members()
}

// Neighbours implements [overlay.Overlay].
func (n *Node) Neighbours(g overlay.Group) []overlay.Peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Neighbours(g)
}

// Snapshots implements [overlay.Overlay].
func (n *Node) Snapshots() []overlay.Snapshot {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Snapshots()
}

// Stats implements [overlay.Overlay].
func (n *Node) Stats() overlay.Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.machine.Stats()
}
