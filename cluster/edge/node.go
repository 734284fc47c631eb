package edge

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/circle"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/embedded"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/peer"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/grains/variable/copies"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A Node wraps a device.Machine, which has no I/O and no locks. Callers, connections, the ticker and the writer (the goroutine that
// writes the store) all reach the state machine under mu, usually through step. applyEffects then queues the state machine's
// records and messages, and wakes the goroutines that wait in await. Open loads the store into the state machine, and starts the
// writer, the peers, the link to the silos and the views.

type place = wire.AtPlace

// Node is an application's state on one device. It is a variable.Place. Its methods may be called from any goroutine.
type Node struct {
	place
	config      Config
	kinds       map[string]wire.Kind
	writer      *writer
	viewCopies  *mirror.Copies // the copies of the views that silos compute
	queryCopies *copies.Set    // the copies of the variables that queries read
	peers       *peer.Peers
	link        *remote.Link // nil without Config.Sync
	// principal is the only principal that the node accepts in a silo's welcome message; "" accepts any.
	principal string
	// derived runs the views and processes of the device. It is nil while the node opens.
	derived     atomic.Pointer[derive.Host]
	clockOffset atomic.Int64 // nanoseconds by which the state machine corrects the device's clock; read without mu

	lifetime   context.Context
	cancel     context.CancelFunc
	goroutines sync.WaitGroup
	closeOnce  sync.Once
	closeErr   error

	statusVersions statusVersions

	// mu is taken before the locks of the writer and of the connections.
	mu             sync.Mutex
	machine        *device.Machine
	friends        circle.Driver // nil without Config.Friends; never changes
	closed         bool
	connections    map[device.PeerID]*connection
	lastPeer       device.PeerID             // the id of the peer that connected most recently
	synced         bool                      // the node is online, and has no pending change that this build can show
	ticker         *time.Ticker              // the most recently started ticker
	idle           bool                      // the state machine is idle, so ticker runs at device.IdleTickTime
	event          chan struct{}             // closed at the next event that waiters may care about; nil while nobody waits
	variableEvents map[wire.ID]chan struct{} // like event, but closed when one variable changes
	waiterCounts   map[wire.ID]int           // how many callers wait for each variable
}

// The key prefix of the copies of views, and the key of the ticket, the credential with which the node proves its principal to
// peers. The state machine does not use these keys of the store.
const viewsPrefix, ticketKey = "w", "t"

// Open loads the store and returns a node, without waiting for a silo. The node connects in the background, and reconnects
// whenever it has lost its session. ctx applies only to loading; the node runs until Close. Everything that the node holds is
// kept in memory.
//
// Errors: *ConfigError, ErrInUse, ErrFull, *Damaged and *NewerStore.
func Open(ctx context.Context, c Config) (_ *Node, err error) {
	c = c.withDefaults()
	n := &Node{config: c, connections: map[device.PeerID]*connection{}, variableEvents: map[wire.ID]chan struct{}{}, waiterCounts: map[wire.ID]int{}}
	n.kinds, err = c.kinds()
	if err != nil {
		return nil, err
	}

	n.principal, _ = ctx.Value(embedded.PrincipalKey{}).(string)
	s := c.Store
	if c.Dir != "" {
		s, err = store.Open(ctx, c.Dir)
		if err != nil {
			return nil, fmt.Errorf("edge: %w", err)
		}
	} else if s == nil {
		s = store.NewMemory()
	}

	n.place = wire.NewPlace((*engine)(n))
	n.lifetime, n.cancel = context.WithCancel(context.Background())
	n.queryCopies = copies.New(n.readForCopy, 0)
	n.writer = newWriter(n, s)

	openedAt := time.Now()
	n.machine = device.New(device.Config{
		Kinds: n.kinds, Keep: c.Keep, MaxPending: c.MaxPending, MaxAcknowledged: c.MaxAcknowledged,
		Peers: c.hasPeers(), Trees: c.hasPeers(),
		Now: func() int64 { return c.Now().UnixNano() }, Steady: func() int64 { return int64(time.Since(openedAt)) },
		Random: random, InUse: n.inUse,
	})

	n.openFriends()
	n.viewCopies = mirror.New(mirror.Config{
		Kinds: n.kinds, Now: n.now, Keep: c.Keep, NotHeld: ErrNotHeld, Contact: n.ensureOnline,
		Save: func(key string, value []byte) { n.writer.add(device.Record{Key: key, Value: value}) },
		Changed: func(view string) {
			if d := n.derived.Load(); d != nil {
				d.ViewChanged(view)
			}
		},
	})

	ticket, err := n.load(ctx, s)
	if err != nil {
		n.viewCopies.Close()
		n.cancel()
		return nil, errors.Join(err, s.Close())
	}

	go n.writer.run()
	n.step(func(m *device.Machine) {
		m.Start()
		if n.friends != nil {
			n.friends.Start()
		}
	})

	if err := n.start(ticket); err != nil {
		return nil, errors.Join(err, n.Close())
	}

	return n, nil
}

func random() uint64 {
	var b [8]byte
	wire.ReadRandom(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// now returns the device's clock, corrected by that of the silos.
func (n *Node) now() time.Time { return n.config.Now().Add(time.Duration(n.clockOffset.Load())) }

func (n *Node) load(ctx context.Context, s store.Store) (ticket []byte, err error) {
	err = s.Load(ctx, func(key string, value []byte) error {
		switch {
		case key == ticketKey:
			ticket = value
			return nil
		case strings.HasPrefix(key, viewsPrefix):
			return n.viewCopies.Load(key, value)
		}

		return n.machine.Load(key, value)
	})
	if errors.Is(err, wire.ErrDecode) {
		err = &Damaged{Dir: n.config.Dir, Cause: err}
	}

	if err != nil {
		return nil, fmt.Errorf("edge: %w", err)
	}

	return ticket, nil
}

// startPeers sets n.peers, which is idle in a node that is configured without peers.
func (n *Node) startPeers(ticket []byte) (err error) {
	c := n.config
	if !device.PeersLinked {
		if c.hasPeers() {
			return &ConfigError{"Peers", "and WebRTC are left out by the build tag martinelli_worker. Build without it"}
		}
		n.peers, err = peer.Start(peer.Config{})
		return err
	}

	peerConfig := peer.Config{
		Listen: c.Listen, Addrs: c.Peers, WebRTC: c.WebRTC, ICEServers: c.ICEServers, Ticket: ticket, Now: n.now, Serve: n.servePeer,
		Save:   func(ticket []byte) { n.writer.add(device.Record{Key: ticketKey, Value: ticket}) },
		Failed: func(err error) { c.Logger.Warn("edge: no connection to a peer", "error", err) },
	}

	if n.friends != nil {
		peerConfig.Credentials = n.friends.Credentials
		peerConfig.ServeFriend = n.friends.ServeFriend
	}

	n.peers, err = peer.Start(peerConfig)
	if configErr, ok := errors.AsType[*peer.ConfigError](err); ok {
		return &ConfigError{strings.Replace(configErr.Option, "Addrs", "Peers", 1), configErr.Problem}
	} else if err != nil {
		return fmt.Errorf("edge: Config.Listen: %w", err)
	}

	return nil
}

// start starts the peers, the link to the silos, and the views and processes.
func (n *Node) start(ticket []byte) (err error) {
	if err := n.startPeers(ticket); err != nil {
		return err
	}

	c := n.config
	if c.Sync != "" {
		// remote.Keep starts the link, and Patience is how long its calls wait for a session. The link may call Changed before
		// Keep has returned, and linkChanged needs n.link.
		linkReady := make(chan struct{})
		n.link, err = remote.Keep(remote.Config{
			URLs: c.Sync, Token: c.Token, Dial: c.Dial, TrustNetwork: c.TrustNetwork, Kinds: n.kinds, Outgoing: c.Outgoing,
			Patience: connectTimeout, Past: n.history, Attach: n.attach, Changed: func() {
				<-linkReady
				n.linkChanged()
			},
		})

		close(linkReady)
	}

	if configErr, ok := errors.AsType[*remote.ConfigError](err); ok {
		return &ConfigError{strings.Replace(configErr.Field, "URLs", "Sync", 1), configErr.Reason}
	} else if err != nil {
		return err
	}

	d, err := derive.New(derive.Config{
		Node: (*local)(n), Kinds: n.kinds, Follow: n.viewCopies.Follow, NotHeld: ErrNotHeld,
		Failed: func(process, key string, err error) {
			c.Logger.Error("edge: a process has failed, and is tried again", "process", process, "key", key, "error", err)
		},
	})
	if err != nil {
		return &ConfigError{"Grains", err.Error()}
	}

	n.derived.Store(d)
	if c.hasPeers() {
		n.step(func(*device.Machine) { n.startTicks(n.lifetime) })
	}

	// Notify d of the changes that happened while it was being created. SettledChanged reports a change of n.synced.
	d.SettledChanged()
	for _, id := range n.Held() {
		d.VariableChanged(id)
	}

	return nil
}

// step calls f with the state machine under mu, and then carries out the state machine's effects.
func (n *Node) step(f func(*device.Machine)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n.machine)
	n.applyEffects()
}

// applyEffects takes the state machine's effects. It queues the records for the writer and the messages on the connections, and
// tells watchers, views and waiting callers what has changed. It does not wait for disk or network. The caller holds mu.
func (n *Node) applyEffects() {
	effects := n.machine.Take()
	n.clockOffset.Store(int64(n.machine.Offset()))
	n.writer.add(effects.Records...)
	n.adjustTicker()

	for _, s := range effects.Sends {
		if conn := n.connections[s.To]; conn != nil {
			conn.enqueue(s.Message.Append(nil))
		}
	}

	if n.friends != nil {
		n.friends.Act() // sends the messages to friends, and the requests to the silo on their behalf
	}

	d := n.derived.Load()

	// Report a change of n.synced before the changed variables, so that processes can tell when they run because of a change that
	// this device has made. Showing reports whether a pending change is visible on this device.
	if synced := n.connections[device.Silo] != nil && !n.machine.Showing(); synced != n.synced {
		n.synced = synced
		if d != nil {
			d.SettledChanged()
		}
	}

	for _, id := range effects.Changed {
		if changed := n.variableEvents[id]; changed != nil {
			close(changed)
			delete(n.variableEvents, id)
		}

		if d != nil {
			d.VariableChanged(id)
		}
	}

	if effects.Moved { // something has happened that a caller may be waiting for
		n.wakeLocked()
	}
}

// wakeLocked wakes all goroutines that wait for nextEvent. The caller holds mu.
func (n *Node) wakeLocked() {
	if n.event != nil {
		close(n.event)
		n.event = nil
	}
}

func (n *Node) wake() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wakeLocked()
}

// await calls done under mu after each event, until done returns true or ctx ends.
func (n *Node) await(ctx context.Context, done func(*device.Machine) bool) error {
	for {
		n.mu.Lock()
		isDone := done(n.machine)
		event := n.nextEvent()
		n.mu.Unlock()

		if isDone {
			return nil
		}
		if err := n.wait(ctx, event); err != nil {
			return err
		}
	}
}

// nextEvent returns a channel that is closed at the next event. The caller holds mu.
func (n *Node) nextEvent() <-chan struct{} {
	if n.event == nil {
		n.event = make(chan struct{})
	}
	return n.event
}

func (n *Node) wait(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.lifetime.Done():
		return ErrClosed
	}
}

// Addr returns the address at which peers may connect, or "" without Config.Listen.
func (n *Node) Addr() string { return n.peers.Addr() }

// Close shuts the node down and closes its store. It does not wait for the silos: pending changes stay in the store, and are
// pushed after the next Open. To wait for them, call Flush first.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.mu.Lock()
		n.closed = true
		n.mu.Unlock()

		n.queryCopies.Close(ErrClosed)
		n.cancel()
		if d := n.derived.Load(); d != nil {
			d.Close()
		}
		if n.link != nil {
			n.closeErr = n.link.Close()
		}
		if n.peers != nil {
			n.closeErr = errors.Join(n.closeErr, n.peers.Close())
		}

		n.viewCopies.Close()
		n.goroutines.Wait()
		n.closeErr = errors.Join(n.closeErr, n.writer.close())
	})

	return n.closeErr
}
