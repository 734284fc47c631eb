// Package meshtest runs the nodes of a mesh in the simulator (package sim): thousands in one process, in virtual time.
//
//	s := sim.New(seed, overlaytest.SimConfig())
//	m := meshtest.New(s, mesh.Config{Name: "test", Grains: shop.Grains()})
//	defer m.Close()
//	m.Grow(100)
//	shop.Visits.On(m.Node(7)).Add(ctx, 1)
//	s.RunFor(10 * time.Second)
//
// These are real nodes of package mesh. Only the network, the clock and the disk are simulated. Write on the goroutine
// that runs the simulator. Processes run there too, so a seed always gives the same result. Watch and Await block, and
// need goroutines of their own. So does dataflow.Bind: use testing/synctest to wait for them.
//
// Sync needs a goroutine too, and Close does not wait for deliveries here.
package meshtest

import (
	"context"
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

// Mesh is a set of simulated nodes. Set its fields before nodes are added. Nodes crash, lose their disks and restart through the
// simulator.
type Mesh struct {
	// Overlay simulates the links. Its OnStart and OnEvent belong to the Mesh.
	Overlay *overlaytest.Cluster
	// Configure may change the configuration of a node, at each of its starts. Addresses, TLS and Overlay have no effect there.
	Configure func(id machine.NodeID, c *mesh.Config)
	// Disks gives each node a store that outlives its crashes.
	Disks bool

	config       mesh.Config
	environments map[machine.NodeID]*environment
}

// New returns a mesh without nodes. By default they log nothing.
func New(s *sim.Sim[overlaytest.Packet], c mesh.Config) *Mesh {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}

	m := &Mesh{Overlay: overlaytest.New(s, c.Overlay), config: c, environments: map[machine.NodeID]*environment{}}
	m.Overlay.OnStart = m.start
	m.Overlay.OnEvent = func(n *overlaytest.Node, e overlay.Event) { m.environments[n.ID()].event(e) }

	return m
}

// Add starts a node that joins the contacts, and returns its id. Ids count from 1. It panics if the node cannot be opened.
func (m *Mesh) Add(contacts ...machine.NodeID) machine.NodeID { return m.Overlay.Add(contacts...).ID() }

// Grow adds n nodes, as overlaytest.Cluster.Grow does.
func (m *Mesh) Grow(n int) { m.Overlay.Grow(n) }

// Node returns the current or last incarnation of a node. Do not write to one that has crashed.
func (m *Mesh) Node(id machine.NodeID) *mesh.Node { return m.environments[id].node }

// Disk returns the store of a node, or nil if it has none. To restart from an old Copy, set that as Config.Store in Configure.
func (m *Mesh) Disk(id machine.NodeID) *store.Memory { return m.environments[id].disk }

// Now is the simulator's time, as the nodes see it.
func (m *Mesh) Now() time.Time { return epoch.Add(m.Overlay.Sim.Now()) }

// Close closes all nodes.
func (m *Mesh) Close() {
	for _, r := range m.environments {
		_ = r.node.Close() // no node is left to receive its writes, and a test may have filled its store
	}
}

// start opens a mesh node each time the simulator starts an overlay node. A restarted node gets a copy of its store, unless
// it has lost its disk.
func (m *Mesh) start(n *overlaytest.Node) {
	r := &environment{overlay: n, diskNumber: n.Env.DiskNumber()}
	c := m.config
	if m.Disks {
		c.Store = store.NewMemory()
	}

	if previous := m.environments[n.ID()]; previous != nil {
		if previous.disk != nil && previous.diskNumber == r.diskNumber {
			c.Store = previous.disk.Copy() // copied first, so that it excludes what Close still writes
		}
		_ = previous.node.Close() // it has crashed
	}

	if m.Configure != nil {
		m.Configure(n.ID(), &c)
	}
	if len(m.environments) > 0 {
		c.Join = "the simulator" // marks it as not being the first node
	}

	r.disk, _ = c.Store.(*store.Memory)
	var err error
	r.node, err = mesh.OpenIn(context.Background(), c, r)
	if err != nil {
		panic(err)
	}

	m.environments[n.ID()] = r
}

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// environment is the seam.World of one incarnation of a simulated node.
type environment struct {
	overlay    *overlaytest.Node
	node       *mesh.Node
	event      func(overlay.Event)
	disk       *store.Memory
	diskNumber int
}

func (r *environment) Start(period time.Duration, event func(overlay.Event), tick func()) (overlay.Overlay, machine.Incarnation, error) {
	env := r.overlay.Env
	r.event = event
	env.After(time.Duration(env.Rand().Int64N(int64(period))), func() { // a random offset, so that nodes do not tick in lockstep
		tick()
		env.Every(period, tick)
	})

	return r.overlay, env.Incarnation(), nil
}

func (r *environment) Stop()           { _ = r.overlay.Leave() } // fails after a crash
func (r *environment) Now() time.Time  { return epoch.Add(r.overlay.Env.Now()) }
func (r *environment) Random() uint64  { return r.overlay.Env.Rand().Uint64() }
func (*environment) Troubles() []error { return nil }
func (*environment) Simulated() bool   { return true }
