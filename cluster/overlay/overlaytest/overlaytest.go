// Package overlaytest runs overlay nodes in the simulator (package sim). The nodes exchange encoded packets,
// so the simulator counts real sizes.
//
//	s := sim.New(seed, overlaytest.SimConfig())
//	c := overlaytest.New(s, overlay.Config{})
//	c.OnEvent = func(n *overlaytest.Node, e overlay.Event) { … }
//	c.Grow(100)
//	s.RunUntil(c.Connected, time.Minute)
//	c.Node(7).Broadcast(overlay.Everybody, payload)
//	s.RunFor(time.Second)
package overlaytest

import (
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// Packet is the message type of the simulated network.
type Packet []byte

// String formats the messages of the packet.
func (p Packet) String() string {
	_, messages, err := overlay.Decode(p)
	if err != nil {
		return err.Error()
	}

	texts := make([]string, len(messages))
	for i, m := range messages {
		texts[i] = m.String()
	}

	return strings.Join(texts, "; ")
}

// SimConfig returns a network that counts the bytes of packets. Add delays and losses to it.
// It counts a packet under the kind of its first message. [Cluster.CountKinds] counts each message.
func SimConfig() sim.Config[Packet] {
	return sim.Config[Packet]{
		Size:   func(p Packet) int { return len(p) },
		Type:   func(p Packet) string { return overlay.FirstKind(p).String() },
		Format: Packet.String,
	}
}

// Node is one incarnation of an overlay node in the simulator.
type Node struct {
	overlay.Driver
	*overlay.Machine
	// Env is the node's simulated environment, for timers of the application.
	Env *sim.Env[Packet]

	onEvent  func(overlay.Event)
	onPacket func(Packet)
	wake     time.Duration
	effects  []overlay.Effect
	events   []overlay.Event
	inEvents bool
}

var (
	_ overlay.Overlay     = (*Node)(nil)
	_ sim.Handler[Packet] = (*Node)(nil)
)

// Start starts a node inside a [sim.Boot], which returns it as its handler. The function onEvent may be nil. It may call the
// node, and gets the events of that call after it has returned. Start panics if cfg is invalid.
func Start(env *sim.Env[Packet], cfg overlay.Config, onEvent func(overlay.Event)) *Node {
	m, err := overlay.New(overlay.Peer{ID: env.ID()}, env.Incarnation(), cfg, env.Rand())
	if err != nil {
		panic(err)
	}

	n := &Node{Machine: m, Env: env, onEvent: onEvent}
	n.Driver = n.step
	_ = n.step(overlay.Tick{}) // a tick is never refused

	return n
}

// ID is the node's id.
func (n *Node) ID() machine.NodeID { return n.Env.ID() }

// Receive implements [sim.Handler].
func (n *Node) Receive(from machine.NodeID, p Packet) {
	_ = n.step(overlay.Receive{From: overlay.Peer{ID: from}, Packet: p}) // a packet is never refused
}

func (n *Node) step(in overlay.Input) (err error) {
	if !n.Env.Live() {
		return fmt.Errorf("overlaytest: this incarnation of %v has ended: ask the cluster for the node again", n.ID())
	}

	n.effects = n.Step(n.Env.Now(), in, n.effects[:0])
	for _, e := range n.effects {
		switch e := e.(type) {
		case overlay.Transmit:
			if n.onPacket != nil {
				n.onPacket(e.Packet)
			}
			n.Env.Send(e.To.ID, e.Packet)
		case overlay.Wake:
			n.wake = e.At
			n.Env.After(e.At-n.Env.Now(), func() {
				if n.wake == e.At {
					_ = n.step(overlay.Tick{})
				}
			})
		case overlay.Refused:
			err = e.Err
		case overlay.Event:
			if n.onEvent != nil {
				n.events = append(n.events, e)
			}
		}
	}

	clear(n.effects)
	if cap(n.effects) > 32 {
		n.effects = nil
	}

	if !n.inEvents {
		n.inEvents = true
		for i := 0; i < len(n.events); i++ {
			n.onEvent(n.events[i])
		}

		n.events = nil
		n.inEvents = false
	}

	return err
}

// Cluster is an overlay of simulated nodes. Set its fields before nodes are added. Nodes crash and restart
// through the simulator, and a node that restarts joins again.
type Cluster struct {
	Sim *sim.Sim[Packet]
	// Configure may change the configuration of a node. With ClientServer, all but the first Servers nodes
	// are clients before it is called.
	Configure func(id machine.NodeID, cfg *overlay.Config)
	// Servers is the number of servers of ClientServer. Default 1.
	Servers int
	// OnStart is called at each start of a node, before it joins.
	OnStart func(n *Node)
	// OnEvent is called for each event of each node.
	OnEvent func(n *Node, e overlay.Event)

	cfg    overlay.Config
	ids    []machine.NodeID
	last   machine.NodeID
	nodes  map[machine.NodeID]*Node
	counts map[overlay.Kind]sim.Count
}

// New returns a cluster without nodes.
func New(s *sim.Sim[Packet], cfg overlay.Config) *Cluster {
	return &Cluster{Sim: s, Servers: 1, cfg: cfg, nodes: map[machine.NodeID]*Node{}}
}

// Add starts a node with the next id, counted from 1, which joins the contacts.
func (c *Cluster) Add(contacts ...machine.NodeID) *Node {
	c.last++
	id := c.last
	cfg := c.cfg
	cfg.Client = cfg.Membership == overlay.ClientServer && len(c.ids) >= c.Servers

	if c.Configure != nil {
		c.Configure(id, &cfg)
	}

	c.ids = append(c.ids, id)
	c.Sim.AddNode(id, func(env *sim.Env[Packet]) sim.Handler[Packet] {
		var n *Node
		n = Start(env, cfg, func(e overlay.Event) {
			if c.OnEvent != nil {
				c.OnEvent(n, e)
			}
		})

		n.onPacket = c.count
		c.nodes[id] = n
		if c.OnStart != nil {
			c.OnStart(n)
		}

		for _, contact := range contacts {
			if err := n.Join(overlay.Peer{ID: contact}); err != nil {
				panic(err)
			}
		}

		return n
	})

	return c.nodes[id]
}

// Grow adds n nodes at once, which all join node 1. With Static each joins the node before it and the node
// with half its id instead, which gives short paths and survives the loss of a node.
func (c *Cluster) Grow(n int) {
	for range n {
		switch id := c.last + 1; {
		case id == 1:
			c.Add()
		case c.cfg.Membership == overlay.Static:
			c.Add(id-1, id/2)
		default:
			c.Add(1)
		}
	}
}

// Node returns the current or last incarnation of a node.
func (c *Cluster) Node(id machine.NodeID) *Node { return c.nodes[id] }

// Nodes lists the nodes that are up, sorted by id.
func (c *Cluster) Nodes() []*Node {
	var nodes []*Node
	for _, id := range c.ids {
		if c.Sim.Up(id) {
			nodes = append(nodes, c.nodes[id])
		}
	}

	return nodes
}

// Snapshot returns the links of the nodes that are up, as they are now.
func (c *Cluster) Snapshot() overlay.Snapshot {
	s := overlay.Snapshot{At: c.Sim.Now()}
	for _, n := range c.Nodes() {
		r := overlay.Report{Peer: n.Self()}
		for _, p := range n.Neighbours(overlay.Everybody) {
			if c.Sim.Up(p.ID) {
				r.Links = append(r.Links, p)
			}
		}

		s.Nodes = append(s.Nodes, r)
	}

	s.Problems = s.Analyse()
	return s
}

// Connected reports whether the nodes that are up form one component. It takes time in proportion to the links.
func (c *Cluster) Connected() bool {
	for _, p := range c.Snapshot().Problems {
		if p.Trouble != overlay.OneWay {
			return false
		}
	}

	return true
}

// Stats adds up the statistics of the nodes that are up.
func (c *Cluster) Stats() overlay.Stats {
	var sum overlay.Stats
	for _, n := range c.Nodes() {
		s := n.Stats()
		sum.Packets += s.Packets
		sum.Bytes += s.Bytes
		sum.Payloads += s.Payloads
		sum.Delivered += s.Delivered
		sum.Duplicates += s.Duplicates
		sum.Malformed += s.Malformed
		sum.Retained += s.Retained
		sum.Senders += s.Senders
	}

	return sum
}

// CountKinds begins to count the messages that are sent, and returns the counts, which grow from then on. The byte counts exclude
// the header of each packet. Counting decodes each packet once more.
func (c *Cluster) CountKinds() map[overlay.Kind]sim.Count {
	c.counts = map[overlay.Kind]sim.Count{}
	return c.counts
}

func (c *Cluster) count(p Packet) {
	if c.counts == nil {
		return
	}

	_, messages, _ := overlay.Decode(p)
	for _, m := range messages {
		n := c.counts[m.Kind]
		c.counts[m.Kind] = sim.Count{Messages: n.Messages + 1, Bytes: n.Bytes + len(overlay.Encode(0, m)) - 1}
	}
}
