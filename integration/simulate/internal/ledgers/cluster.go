package ledgers

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// replicasPerLedger is lower than a real cluster allows, so that even of three silos one lacks a replica. The model needs no majority.
const replicasPerLedger = 2

// cluster is the silos, the client and the logs between a bootstrap and a restore.
type cluster struct {
	w          *world
	started    time.Time
	layout     view.Ledgers
	network    *actor.Network
	membership *membership
	groups     []*group // by the number of the ledger
	machines   model.Log[*machine]
	client     atomic.Pointer[node] // the latest, which may have ended

	life context.Context
	end  context.CancelFunc

	lagging atomic.Bool  // the bootstrap is over
	losses  atomic.Int32 // counts the faults that lose random messages now
	dropped sync.Map     // has the addresses whose messages are all lost
	changed model.Signal // a node has ended or is connected again, or a replica has opened or closed

	logs sync.Mutex
}

// machine has one silo after another, all at the same address.
type machine struct {
	id   view.SiloID
	silo atomic.Pointer[silo] // the latest, which may have ended; nil before the first
	gone atomic.Bool          // it has left for good
}

// bootstrap starts a cluster whose logs begin with the given ledgers, and waits until it serves.
func (w *world) bootstrap(layout view.Ledgers, ledgers []*commit.Ledger) {
	c := &cluster{w: w, started: time.Now(), layout: layout, network: &actor.Network{}}
	c.life, c.end = context.WithCancel(context.Background())
	c.network.Tamper(c.tamper)

	for number, ledger := range ledgers {
		c.groups = append(c.groups, newGroup(c, number, ledger))
	}

	var initialMembers []view.Member
	for range w.plan.Value("silos") {
		initialMembers = append(initialMembers, c.member(view.Run{ID: c.addMachine().id, Incarnation: 1}))
	}
	c.membership = newMembership(w, initialMembers)

	for _, m := range c.machines.All() {
		go c.supervise(m)
	}
	for _, g := range c.groups {
		go g.govern()
	}
	for len(c.staying()) < len(initialMembers) {
		time.Sleep(10 * time.Millisecond)
	}

	go c.superviseClient()
	w.cluster.Store(c)
}

// addMachine starts no silo.
func (c *cluster) addMachine() *machine {
	c.logs.Lock()
	defer c.logs.Unlock()

	m := &machine{id: view.SiloID(fmt.Sprint("s", c.machines.End()))}
	c.machines.Add(m)

	return m
}

// member returns an incarnation as it asks to join.
func (c *cluster) member(run view.Run) view.Member {
	return view.Member{
		Run: run, Addr: string(run.ID), Kinds: c.w.grainKinds(),
		Versions: append([]view.Pair{view.FormatVersion()}, c.layout.Versions()...),
	}
}

// supervise runs the silos of a machine, until one leaves for good or the cluster ends.
func (c *cluster) supervise(m *machine) {
	for incarnation := uint64(1); c.life.Err() == nil; incarnation++ {
		s := c.startSilo(m, incarnation)
		s.serve()

		c.w.hold(detectionTime())
		c.membership.apply(view.Remove{Run: s.run})
		if m.gone.Load() {
			return
		}

		c.w.hold(model.UpTo(model.Pick(10*time.Millisecond, time.Second, 5*time.Second)))
	}
}

// detectionTime returns how long the others take to notice that a silo is silent.
func detectionTime() time.Duration {
	return model.UpTo(model.Pick(20*time.Millisecond, 1500*time.Millisecond))
}

// silos returns the silos that run.
func (c *cluster) silos() (all []*silo) {
	for _, m := range c.machines.All() {
		if s := m.silo.Load(); s != nil && s.runs() {
			all = append(all, s)
		}
	}

	return all
}

// staying returns the silos that have joined, and were not told to leave.
func (c *cluster) staying() []*silo {
	return slices.DeleteFunc(c.silos(), func(s *silo) bool { return !s.joined.Load() || s.leaving.Load() })
}

// nodes returns the silos and the client that run.
func (c *cluster) nodes() (all []*node) {
	for _, s := range c.silos() {
		all = append(all, s.node)
	}
	if client := c.client.Load(); client != nil && client.runs() {
		all = append(all, client)
	}

	return all
}

// tamper decides the fate of each message.
func (c *cluster) tamper(from, to string, _ actor.Service) (drop bool, delay time.Duration) {
	_, senderCut := c.dropped.Load(from)
	_, receiverCut := c.dropped.Load(to)
	lost := c.losses.Load() > 0 && model.OneIn(8)

	return senderCut || receiverCut || lost || c.life.Err() != nil, c.w.latency()
}

// drawLag returns the lag of one node in one log. Most hardly lag.
func (c *cluster) drawLag(setting string) time.Duration {
	longest := c.w.millis(setting)

	return model.UpTo(model.Pick(0, longest/10, longest))
}

// delay waits until something that was committed at some time reaches a node with a lag.
func (c *cluster) delay(committed time.Time, lag time.Duration) {
	if wait := time.Until(committed.Add(lag)); wait > 0 && c.lagging.Load() {
		c.w.hold(wait)
	}
}
