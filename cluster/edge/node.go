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

// A Node wraps a device.Machine, which has no I/O and no locks. Callers, connections, the ticker and the writer all reach
// the machine under mu, usually through step. applyEffects then queues the machine's records and messages, and wakes whoever
// waits in await. Open loads the store into the machine, and starts the writer, the peers, the link to the silos and the
// views.

type place = wire.AtPlace

// Node is an application's state on one device. It is a variable.Place. Its methods may be called from any goroutine.
type Node struct {
	place
	config Config
	kinds  map[string]wire.Kind
	writer *writer
	copies *mirror.Copies // of the views that silos compute
	shared *copies.Set    // of the variables that queries read
	peers  *peer.Peers
	link   *remote.Link // nil without Config.Sync
	// principal is the only one that silos may name; "" for any.
	principal string
	// derived runs the views and processes of the device. It is nil while the node opens.
	derived atomic.Pointer[derive.Host]
	offset  atomic.Int64 // nanoseconds by which the machine corrects the device's clock; read without mu

	life    context.Context
	end     context.CancelFunc
	running sync.WaitGroup
	closing sync.Once
	err     error

	// mu is taken before the locks of the writer and of lines.
	mu       sync.Mutex
	machine  *device.Machine
	friends  circle.Driver // nil without Config.Friends; never changes
	closed   bool
	lines    map[device.PeerID]*line
	lastPeer device.PeerID             // the id of the peer that has connected last
	settled  bool                      // there is a silo, and no change waits that this build can show
	ticker   *time.Ticker              // the last that was started
	idle     bool                      // ticker has the slow period of an idle machine
	moved    chan struct{}             // closed when something has happened; nil while nobody waits
	watching map[wire.ID]chan struct{} // likewise, for the change of one variable
	awaited  map[wire.ID]int           // how many callers wait for each variable
}

// The keys of the store that are not the machine's begin with these.
const viewsPrefix, ticketKey = "w", "t"

// Open loads the store and returns a node, without waiting for a silo. The node connects in the background, and again
// whenever it has lost its session. ctx bounds the loading, and not the node's life, which Close ends. All that the node holds
// is in memory.
//
// Errors: *ConfigError, ErrInUse, ErrFull, *Damaged and *NewerStore.
func Open(ctx context.Context, c Config) (_ *Node, err error) {
	c = c.withDefaults()
	n := &Node{config: c, lines: map[device.PeerID]*line{}, watching: map[wire.ID]chan struct{}{}, awaited: map[wire.ID]int{}}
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
	n.life, n.end = context.WithCancel(context.Background())
	n.shared = copies.New(n.readForCopy, 0)
	n.writer = newWriter(n, s)

	opened := time.Now()
	n.machine = device.New(device.Config{
		Kinds: n.kinds, Keep: c.Keep, MaxPending: c.MaxPending, MaxAcknowledged: c.MaxAcknowledged,
		Peers: c.hasPeers(), Trees: c.hasPeers(),
		Now: func() int64 { return c.Now().UnixNano() }, Steady: func() int64 { return int64(time.Since(opened)) },
		Random: random, InUse: n.inUse,
	})

	n.openFriends()
	n.copies = mirror.New(mirror.Config{
		Kinds: n.kinds, Now: n.now, Keep: c.Keep, NotHeld: ErrNotHeld, Contact: n.contact,
		Save: func(key string, value []byte) { n.writer.add(device.Record{Key: key, Value: value}) },
		Changed: func(view string) {
			if d := n.derived.Load(); d != nil {
				d.ViewChanged(view)
			}
		},
	})

	ticket, err := n.load(ctx, s)
	if err != nil {
		n.copies.Close()
		n.end()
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

// now is the device's clock, corrected by that of the silos.
func (n *Node) now() time.Time { return n.config.Now().Add(time.Duration(n.offset.Load())) }

func (n *Node) load(ctx context.Context, s store.Store) (ticket []byte, err error) {
	err = s.Load(ctx, func(key string, value []byte) error {
		switch {
		case key == ticketKey:
			ticket = value
			return nil
		case strings.HasPrefix(key, viewsPrefix):
			return n.copies.Load(key, value)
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

// startPeers sets n.peers, which is idle in a node that wants none.
func (n *Node) startPeers(ticket []byte) (err error) {
	c := n.config
	if !device.PeersLinked {
		if c.hasPeers() {
			return &ConfigError{"Peers", "and WebRTC are left out by the build tag martinelli_worker. Build without it"}
		}
		n.peers, err = peer.Start(peer.Config{})
		return err
	}

	peers := peer.Config{
		Listen: c.Listen, Addrs: c.Peers, WebRTC: c.WebRTC, ICEServers: c.ICEServers, Ticket: ticket, Now: n.now, Serve: n.servePeer,
		Save:   func(ticket []byte) { n.writer.add(device.Record{Key: ticketKey, Value: ticket}) },
		Failed: func(err error) { c.Logger.Warn("edge: no connection to a peer", "error", err) },
	}

	if n.friends != nil {
		peers.Credentials = n.friends.Credentials
		peers.ServeFriend = n.friends.ServeFriend
	}

	n.peers, err = peer.Start(peers)
	if wrong, ok := errors.AsType[*peer.ConfigError](err); ok {
		return &ConfigError{strings.Replace(wrong.Option, "Addrs", "Peers", 1), wrong.Problem}
	} else if err != nil {
		return fmt.Errorf("edge: Config.Listen: %w", err)
	}

	return nil
}

// start begins what connects and computes.
func (n *Node) start(ticket []byte) (err error) {
	if err := n.startPeers(ticket); err != nil {
		return err
	}

	c := n.config
	if c.Sync != "" {
		// The link may call Changed before Keep has returned, and linkChanged needs n.link.
		made := make(chan struct{})
		n.link, err = remote.Keep(remote.Config{
			URLs: c.Sync, Token: c.Token, Dial: c.Dial, TrustNetwork: c.TrustNetwork, Kinds: n.kinds, Outgoing: c.Outgoing,
			Patience: contactTime, Past: n.past, Attach: n.attach, Changed: func() {
				<-made
				n.linkChanged()
			},
		})

		close(made)
	}

	if wrong, ok := errors.AsType[*remote.ConfigError](err); ok {
		return &ConfigError{strings.Replace(wrong.Field, "URLs", "Sync", 1), wrong.Reason}
	} else if err != nil {
		return err
	}

	d, err := derive.New(derive.Config{
		Node: (*local)(n), Kinds: n.kinds, Follow: n.copies.Follow, NotHeld: ErrNotHeld,
		Failed: func(process, key string, err error) {
			c.Logger.Error("edge: a process has failed, and is tried again", "process", process, "key", key, "error", err)
		},
	})
	if err != nil {
		return &ConfigError{"Grains", err.Error()}
	}

	n.derived.Store(d)
	if c.hasPeers() {
		n.step(func(*device.Machine) { n.startTicks(n.life) })
	}

	// Tell d what has happened while it was being made.
	d.SettledChanged()
	for _, id := range n.Held() {
		d.VariableChanged(id)
	}

	return nil
}

// step calls f with the machine under mu, and then carries out the machine's effects.
func (n *Node) step(f func(*device.Machine)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n.machine)
	n.applyEffects()
}

// applyEffects takes the machine's effects. It queues the records for the writer and the messages on the lines, and tells
// watchers, views and waiting callers what has changed. It does not wait for disk or network. The caller holds mu.
func (n *Node) applyEffects() {
	effects := n.machine.Take()
	n.offset.Store(int64(n.machine.Offset()))
	n.writer.add(effects.Records...)
	n.adjustTicker()

	for _, s := range effects.Sends {
		if l := n.lines[s.To]; l != nil {
			l.put(s.Message.Append(nil))
		}
	}

	if n.friends != nil {
		n.friends.Act()
	}

	d := n.derived.Load()

	// Tell the processes of this before the changed variables, so that they know when a change of this device is why they run.
	// Showing says that a change waits for the silos, and shows on this device.
	if settled := n.lines[device.Silo] != nil && !n.machine.Showing(); settled != n.settled {
		n.settled = settled
		if d != nil {
			d.SettledChanged()
		}
	}

	for _, id := range effects.Changed {
		if changed := n.watching[id]; changed != nil {
			close(changed)
			delete(n.watching, id)
		}

		if d != nil {
			d.VariableChanged(id)
		}
	}

	if effects.Moved {
		n.wakeLocked()
	}
}

// wakeLocked wakes all who wait. The caller holds mu.
func (n *Node) wakeLocked() {
	if n.moved != nil {
		close(n.moved)
		n.moved = nil
	}
}

func (n *Node) wake() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wakeLocked()
}

// await calls done under mu whenever something has happened, until it is true or ctx ends.
func (n *Node) await(ctx context.Context, done func(*device.Machine) bool) error {
	for {
		n.mu.Lock()
		is := done(n.machine)
		moved := n.nextEvent()
		n.mu.Unlock()

		if is {
			return nil
		}
		if err := n.wait(ctx, moved); err != nil {
			return err
		}
	}
}

// nextEvent returns what is closed when something happens. The caller holds mu.
func (n *Node) nextEvent() <-chan struct{} {
	if n.moved == nil {
		n.moved = make(chan struct{})
	}
	return n.moved
}

func (n *Node) wait(ctx context.Context, event <-chan struct{}) error {
	select {
	case <-event:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-n.life.Done():
		return ErrClosed
	}
}

// Addr returns the address at which peers may connect, or "" without Config.Listen.
func (n *Node) Addr() string { return n.peers.Addr() }

// Close ends the node and lets go of its store. It does not wait for the silos: changes stay in the store, and are handed in
// after the next Open. Call Flush before to wait for them.
func (n *Node) Close() error {
	n.closing.Do(func() {
		n.mu.Lock()
		n.closed = true
		n.mu.Unlock()

		n.shared.Close(ErrClosed)
		n.end()
		if d := n.derived.Load(); d != nil {
			d.Close()
		}
		if n.link != nil {
			n.err = n.link.Close()
		}
		if n.peers != nil {
			n.err = errors.Join(n.err, n.peers.Close())
		}

		n.copies.Close()
		n.running.Wait()
		n.err = errors.Join(n.err, n.writer.close())
	})

	return n.err
}
