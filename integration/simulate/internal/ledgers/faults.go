package ledgers

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// maxMachines bounds the joins.
const maxMachines = 6

// faultKinds has a function for each fault of the plan. It gets the step of a commit that has just happened, and returns when
// the fault is over.
var faultKinds = map[string]func(*world, step){
	"crash":        func(_ *world, at step) { withNode(at.anyNode(), (*node).kill) },
	"crash-router": func(_ *world, at step) { withNode(at.proposer(), (*node).kill) },
	"crash-leader": func(_ *world, at step) { withNode(at.leader(), (*node).kill) },
	"elect":        func(_ *world, at step) { at.group.deposeLeader() },
	"partition":    func(_ *world, at step) { withNode(at.victim(), partition) },
	"stall":        func(_ *world, at step) { withNode(at.victim(), stall) },
	"loss":         loseMessages,
	"reset":        resetConnections,
	"leave":        func(_ *world, at step) { withNode(at.victim(), leave) },
	"join":         join,
	"restore":      func(w *world, _ step) { w.restore() },
}

// causeFaults starts the faults of the plan without waiting for earlier ones, and returns a little after all are over.
func (w *world) causeFaults() {
	engine, _ := plan.EngineNamed("ledgers")
	chosen := w.plan.Chosen(engine.Faults)
	time.Sleep(300 * time.Millisecond)

	var running sync.WaitGroup
	for range w.plan.Value("events") {
		if len(chosen) > 0 {
			kind := model.Pick(chosen...)
			at := w.awaitStep()
			w.Count("fault " + kind)
			running.Go(func() { faultKinds[kind](w, at) })
		}

		time.Sleep(model.UpTo(w.millis("gap-ms")))
	}

	running.Wait()
	time.Sleep(model.UpTo(time.Second))
}

// awaitStep lets a few steps of commits pass, and returns the last. If none comes, it makes one up.
func (w *world) awaitStep() step {
	at := step{group: model.Pick(w.cluster.Load().groups...)}
	timeout := time.After(500 * time.Millisecond)

	for range model.Pick(1, 2, 3, 4, 5, 6) {
		select {
		case at = <-w.steps:
		case <-timeout:
			return at
		}
	}

	return at
}

func withNode(n *node, fault func(*node)) {
	if n != nil {
		fault(n)
	}
}

// anyNode returns nil if no node runs.
func (s step) anyNode() *node {
	if nodes := s.group.c.nodes(); len(nodes) > 0 {
		return model.Pick(nodes...)
	}

	return nil
}

// proposer returns the node that has sent the entry, or nil.
func (s step) proposer() *node {
	for _, n := range s.group.c.nodes() {
		if n.addr == s.from {
			return n
		}
	}

	return nil
}

// leader returns the node that leads the ledger, or nil.
func (s step) leader() *node {
	if t := s.group.term.Load(); t != nil {
		return t.leader.silo.node
	}

	return nil
}

func (s step) victim() *node { return model.Pick(s.anyNode(), s.proposer(), s.leader()) }

func (g *group) deposeLeader() {
	if t := g.term.Load(); t != nil {
		t.depose()
	}
}

// partition loses all messages of a node for a while.
func partition(n *node) {
	isolate(n, "is cut off", func() { n.c.dropped.Store(n.addr, true) }, func() { n.c.dropped.Delete(n.addr) })
}

// stall holds all messages of a node back for a while, so that they arrive late.
func stall(n *node) {
	isolate(n, "stalls", func() { n.c.network.Pause(n.addr) }, func() { n.c.network.Resume(n.addr) })
}

// isolate keeps a node from the logs between begin and end. If that lasts, a silo loses its ledgers and is removed.
func isolate(n *node, what string, begin, end func()) {
	if n.cutOff.Swap(true) {
		return
	}

	duration := model.UpTo(model.Pick(500*time.Millisecond, 5*time.Second))
	n.c.w.Note("* %s %s for %v", n.name, what, duration)
	begin()

	var timers []*time.Timer
	if s := n.c.siloOf(n); s != nil {
		timers = append(timers, time.AfterFunc(detectionTime(), s.loseLeads))
		timers = append(timers, time.AfterFunc(time.Second+detectionTime(), func() { n.c.membership.apply(view.Remove{Run: s.run}) }))
	}

	time.Sleep(duration)
	for _, timer := range timers {
		timer.Stop()
	}

	end()
	n.cutOff.Store(false)
	n.c.changed.Raise()
}

// siloOf returns nil if the node is a client, or has ended.
func (c *cluster) siloOf(n *node) *silo {
	for _, s := range c.silos() {
		if s.node == n {
			return s
		}
	}

	return nil
}

func (s *silo) loseLeads() {
	for _, g := range s.c.groups {
		if t := g.term.Load(); t != nil && t.leader.silo == s {
			t.depose()
		}
	}
}

func loseMessages(w *world, at step) {
	duration := model.UpTo(2 * time.Second)
	w.Note("* messages are lost for %v", duration)

	at.group.c.losses.Add(1)
	time.Sleep(duration)
	at.group.c.losses.Add(-1)
}

// resetConnections breaks all connections of a node, or all to it. The requests on them have unknown outcomes at once.
func resetConnections(w *world, at step) {
	victim := at.victim()
	if victim == nil {
		return
	}

	outbound := model.OneIn(2)
	w.Note("* the connections of %s are reset; outbound: %v", victim.name, outbound)

	for _, other := range victim.c.nodes() {
		if outbound {
			victim.c.network.Reset(victim.addr, other.addr)
		} else {
			victim.c.network.Reset(other.addr, victim.addr)
		}
	}
}

// leave shuts a node down gracefully. Some silos are replaced by new ones.
func leave(n *node) {
	c := n.c
	if n == c.client.Load() {
		closeClient(n)
		return
	}

	s := c.siloOf(n)
	if s == nil || !s.joined.Load() || s.leaving.Swap(true) {
		return
	}

	c.w.Note("* %s is told to leave", s.name)
	if machines := c.machines.All(); len(machines) < maxMachines && model.OneIn(2) {
		machines[slices.IndexFunc(machines, func(m *machine) bool { return m.id == s.run.ID })].gone.Store(true)
		go c.supervise(c.addMachine())
	}

	s.leave(model.UpTo(model.Pick(500*time.Millisecond, 5*time.Second)))
}

func join(_ *world, at step) {
	if c := at.group.c; c.machines.End() < maxMachines {
		go c.supervise(c.addMachine())
	}
}
