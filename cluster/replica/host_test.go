package replica

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/stretchr/testify/require"
)

// packet is what nodes exchange: a machine's message, or a sign of life without one.
type packet struct {
	incarnation machine.Incarnation
	bytes       []byte
}

func (p packet) String() string {
	if p.bytes == nil {
		return "alive " + p.incarnation.String()
	}

	m, err := decode(p.bytes)
	if err != nil {
		return err.Error()
	}

	switch {
	case m.treeControl != nil:
		return fmt.Sprintf("%v→%v note: grafts %x prunes %x settled %x supplies %d",
			p.incarnation, m.to, m.treeControl.grafts, m.treeControl.prunes, m.treeControl.stable, len(m.treeControl.graftAnswers))
	case m.batch != nil:
		return fmt.Sprintf("%v→%v batch s%d base %d first %d frames %d", p.incarnation, m.to, m.batch.stream, m.batch.base, m.batch.first, len(m.batch.frames))
	case m.ack != nil:
		return fmt.Sprintf("%v→%v ack %+v", p.incarnation, m.to, *m.ack)
	case m.sums != nil:
		return fmt.Sprintf("%v→%v sums %d from %x: %d", p.incarnation, m.to, m.sums.id, m.sums.lo, len(m.sums.sums))
	case m.sumsReply != nil:
		return fmt.Sprintf("%v→%v pages %d to %x: %d", p.incarnation, m.to, m.sumsReply.id, m.sumsReply.last, len(m.sumsReply.segments))
	case m.digests != nil:
		return fmt.Sprintf("%v→%v digests %d: %d", p.incarnation, m.to, m.digests.id, len(m.digests.items))
	}

	if m.totals != nil {
		return fmt.Sprintf("%v→%v totals %d: %v", p.incarnation, m.to, m.totals.id, m.totals.kinds)
	}
	if m.totalsReply != nil {
		return fmt.Sprintf("%v→%v unequal %d: %v", p.incarnation, m.to, m.totalsReply.id, m.totalsReply.kinds)
	}

	return fmt.Sprintf("%v→%v answers %d: %d", p.incarnation, m.to, m.answers.id, len(m.answers.items))
}

func packetType(p packet) string {
	if p.bytes == nil {
		return "alive"
	}

	m, err := decode(p.bytes)
	switch {
	case err != nil:
		return "malformed"
	case m.treeControl != nil:
		return "note"
	case m.batch != nil:
		return "batch"
	case m.ack != nil:
		return "ack"
	case m.sums != nil:
		return "sums"
	case m.sumsReply != nil:
		return "pages"
	case m.digests != nil:
		return "digests"
	case m.totals != nil:
		return "totals"
	case m.totalsReply != nil:
		return "unequal"
	}

	return "answers"
}

// record is what a node logs.
type record struct {
	key     wire.ID
	novelty []byte
}

// host is one run of a simulated node: it drives a machine, keeps its log and knows its neighbours by
// their signs of life.
type host struct {
	env          *sim.Env[packet]
	c            *cluster
	m            *Machine
	heard        map[machine.NodeID]time.Duration
	seq          uint64
	knows        followed // what this node knows of who follows what
	unloadedSets map[wire.ID]*set
}

type cluster struct {
	t      testing.TB
	s      *sim.Sim[packet]
	cfg    Config // what the nodes have in common
	hooks  hooks
	ids    []machine.NodeID
	hosts  map[machine.NodeID]*host
	failed []Failed
	edges  func(a, b machine.NodeID) bool // who is whose neighbour; nil: everybody

	key      func(i int) wire.ID
	follows  followed                                  // nil: see cfg.Shares
	treeless []machine.NodeID                          // whose builds know no trees
	look     func(from, to machine.NodeID, m *message) // sees what is sent

	durable []record // writes that were acknowledged to their writers

	unloads     bool // hosts unload the variables that have no element
	forgets     bool // and then forget it
	unloadCount int  // how often that was done
	reloadCount int  // and how often one was opened again
}

func simConfig() sim.Config[packet] {
	return sim.Config[packet]{
		Size: func(p packet) int { return len(p.bytes) },
		Type: packetType,
	}
}

func newCluster(t testing.TB, s *sim.Sim[packet], nodes int, cfg Config, h hooks) *cluster {
	c := &cluster{t: t, s: s, cfg: cfg, hooks: h, hosts: map[machine.NodeID]*host{}, key: key}
	for id := machine.NodeID(1); int(id) <= nodes; id++ {
		c.ids = append(c.ids, id)
	}
	return c
}

func (c *cluster) start() *cluster {
	for _, id := range c.ids {
		c.s.AddNode(id, c.boot)
	}
	return c
}

func (c *cluster) boot(env *sim.Env[packet]) sim.Handler[packet] {
	h := &host{env: env, c: c, heard: map[machine.NodeID]time.Duration{}, unloadedSets: map[wire.ID]*set{}}
	c.hosts[env.ID()] = h
	cfg := c.cfg
	cfg.Self = env.ID()
	cfg.Incarnation = env.Incarnation()
	cfg.Open = func(key wire.ID) (Object, error) { return h.open(key), nil }
	cfg.Empty = func(wire.ID) Object { return newSet() }

	if cfg.AntiEntropy == 0 {
		cfg.AntiEntropy = -1 // what a test shows must not be the safety net's doing
	}

	if c.follows != nil {
		h.knows = c.follows.clone()
		cfg.Shares = func(k wire.ID, peer machine.NodeID) bool {
			here, there := c.keeps(env.ID(), k), c.keeps(peer, k)
			return here && there || here && h.knows[peer][k.Kind()] || there && c.follows[env.ID()][k.Kind()]
		}
	}

	h.m = New(cfg)
	h.m.hooks = c.hooks

	for _, r := range env.Disk().Records() {
		r := r.(record)
		h.m.Add(r.key, newSet())
		_, err := h.m.Object(r.key).Join(r.novelty)
		require.NoError(c.t, err)
	}

	env.Every(50*time.Millisecond, func() {
		for _, id := range c.ids {
			if id != env.ID() && (c.edges == nil || c.edges(id, env.ID())) {
				env.Send(id, packet{incarnation: env.Incarnation()})
				if at, ok := h.heard[id]; ok && env.Now()-at > 500*time.Millisecond {
					delete(h.heard, id)
					h.step(PeerDown{id})
				}
			}
		}

		h.step(Tick{})
		if c.unloads {
			h.unloadIdle()
		}
	})

	return h
}

// unloadIdle unloads the variables that have no element.
func (h *host) unloadIdle() {
	states := h.states()
	for _, key := range slices.SortedFunc(maps.Keys(states), func(a, b wire.ID) int { return strings.Compare(a.Key(), b.Key()) }) {
		s := states[key]
		if h.unloadedSets[key] != nil || len(s.dots) == 0 || len(s.elems()) > 0 || !h.m.Rest(key) {
			continue
		}

		h.c.unloadCount++
		h.unloadedSets[key] = s
		if h.c.forgets {
			h.unloadedSets[key] = newSet()
		}
	}
}

// open returns a variable's set, an unloaded one or a new one.
func (h *host) open(key wire.ID) *set {
	s := h.unloadedSets[key]
	delete(h.unloadedSets, key)
	if s == nil {
		return newSet()
	}

	h.c.reloadCount++
	return s
}

// states returns what this node has of all variables that it knows.
func (h *host) states() map[wire.ID]*set {
	all := maps.Clone(h.unloadedSets)
	for e := range h.m.byKey.Values() {
		key := e.key
		all[key] = e.object.(*set)
	}

	return all
}

func (h *host) Receive(from machine.NodeID, p packet) {
	h.heard[from] = h.env.Now()
	h.step(PeerUp{from, p.incarnation})
	if p.bytes != nil {
		h.step(Received{from, p.incarnation, p.bytes})
	}
}

func (h *host) step(in Input) {
	for _, e := range h.m.Step(h.env.Now(), in, nil) {
		switch e := e.(type) {
		case Send:
			h.env.Send(e.To, packet{h.env.Incarnation(), h.c.sent(h.env.ID(), e)})
		case Log:
			h.env.Append(record{e.Key, e.Novelty}, func() { h.step(Logged{e.Ticket}) })
		case Failed:
			h.c.failed = append(h.c.failed, e)
		}
	}
}

// add and remove write into a variable of this node.
func (h *host) add(key wire.ID, elem string) {
	h.seq++
	actor := uint64(h.env.ID())<<32 | uint64(h.env.Incarnation()) // never used by another run
	h.write(key, h.set(key).add(dot{actor, h.seq}, elem))
}

func (h *host) remove(key wire.ID, elem string) {
	if delta := h.set(key).remove(elem); delta != nil {
		h.write(key, delta)
	}
}

func (h *host) write(key wire.ID, delta []byte) {
	r := record{key, delta}
	h.env.Append(r, func() {
		h.c.durable = append(h.c.durable, r)
		h.step(Local{Key: key, Novelty: delta, Spare: len(h.c.durable)%2 == 0})
	})
}

func (h *host) set(key wire.ID) *set {
	s, _ := h.m.Object(key).(*set)
	if s == nil {
		s = h.open(key)
	}

	h.m.Add(key, s)
	return s
}

// equal reports whether all nodes that are up and share a variable have it in the same state.
func (c *cluster) equal() bool {
	want := map[wire.ID]uint64{}
	for _, id := range c.ids {
		for key, s := range c.hosts[id].states() {
			h := s.Hash()
			if h == 0 {
				continue
			}
			if w, ok := want[key]; ok && w != h {
				return false
			}

			want[key] = h
		}
	}

	for _, id := range c.ids {
		states := c.hosts[id].states()
		for key, h := range want {
			if !c.holds(id, key) {
				continue
			}
			if s := states[key]; s == nil || s.Hash() != h {
				return false
			}
		}
	}

	return true
}

// keeps reports whether a variable is kept on a node, where each is kept on two.
func (c *cluster) keeps(id machine.NodeID, key wire.ID) bool {
	first := idHash(key) % uint64(len(c.ids))
	return c.ids[first] == id || c.ids[(first+1)%uint64(len(c.ids))] == id
}

// holds reports whether the node shares the variable with anybody.
func (c *cluster) holds(id machine.NodeID, key wire.ID) bool {
	if c.follows != nil {
		return c.keeps(id, key) || c.follows[id][key.Kind()]
	}

	for _, other := range c.ids {
		if other != id && (c.cfg.Shares == nil || c.cfg.Shares(key, other) && c.cfg.Shares(key, id)) {
			return true
		}
	}

	return false
}

// settled reports whether nothing is under way anywhere.
func (c *cluster) settled() bool {
	for _, id := range c.ids {
		if !c.hosts[id].m.Idle() {
			return false
		}
	}

	return true
}

func (c *cluster) done() bool { return c.settled() && c.equal() }

// describe prints what each node has, for failures.
func (c *cluster) describe() (text string) {
	for _, id := range c.ids {
		h := c.hosts[id]
		text += fmt.Sprintf("%v idle=%v vars=%d logging=%d", id, h.m.Idle(), h.m.Len(), h.m.unlogged.len())
		for _, p := range h.m.sortedPeers {
			text += fmt.Sprintf("\n   %v%v up=%v window=%d (%d..%d..%d) dirty=%d asked=%d stuck=%d in=%d/%d gaps=%d pass=%+v", p.id, p.incarnation,
				p.up, p.window.len(), p.base, p.sent, p.next, p.dirty.len(), len(p.openRequests), len(p.unrepaired),
				p.durable, p.expected, len(p.earlyBatches), p.pass)
		}

		text += "\n"
	}

	return text
}

func key(i int) wire.ID { return wire.NewID("test.Var", fmt.Sprintf("k%05d", i)) }
