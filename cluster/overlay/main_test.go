package overlay_test

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
)

var (
	long    = flag.Bool("long", false, "run the large forms of the tests")
	rewrite = flag.Bool("rewrite", false, "rewrite the transcripts in testdata")
)

var memberships = []overlay.Membership{overlay.HyParView, overlay.FullMesh, overlay.ClientServer, overlay.Static}

// world is a cluster that notes its events. A broadcast that an incarnation of a node gets twice fails the test.
type world struct {
	*overlaytest.Cluster
	t      *testing.T
	got    map[string]map[machine.NodeID]machine.Incarnation // by payload
	hops   map[string]int                                    // the most
	events map[machine.NodeID][]overlay.Event                // all but deliveries
	sent   int
}

func newWorld(t *testing.T, s *sim.Sim[overlaytest.Packet], cfg overlay.Config) *world {
	w := &world{Cluster: overlaytest.New(s, cfg), t: t, got: map[string]map[machine.NodeID]machine.Incarnation{},
		hops: map[string]int{}, events: map[machine.NodeID][]overlay.Event{}}
	w.Servers = 2

	w.OnEvent = func(n *overlaytest.Node, e overlay.Event) {
		d, ok := e.(overlay.Delivered)
		if !ok {
			w.events[n.ID()] = append(w.events[n.ID()], e)
			return
		}

		text := string(d.Payload)
		if w.got[text] == nil {
			w.got[text] = map[machine.NodeID]machine.Incarnation{}
		}
		if w.got[text][n.ID()] == n.Env.Incarnation() {
			t.Fatalf("%v got %.40q twice", n.ID(), text)
		}

		w.got[text][n.ID()] = n.Env.Incarnation()
		w.hops[text] = max(w.hops[text], d.Hops)
	}

	return w
}

// run runs f for some seeds, on a network that loses and doubles the given share of packets.
func run(t *testing.T, seeds int, cfg overlay.Config, loss float64, f func(t *testing.T, w *world)) {
	network := overlaytest.SimConfig()
	network.Loss = loss
	network.Duplicate = loss
	network.Trace = 40
	sim.Run(t, seeds, network, func(t *testing.T, s *sim.Sim[overlaytest.Packet]) { f(t, newWorld(t, s, cfg)) })
}

// runEach is run for each membership.
func runEach(t *testing.T, seeds int, loss float64, f func(t *testing.T, w *world, m overlay.Membership)) {
	t.Parallel()
	for _, m := range memberships {
		t.Run(m.String(), func(t *testing.T) {
			run(t, seeds, overlay.Config{Membership: m}, loss, func(t *testing.T, w *world) { f(t, w, m) })
		})
	}
}

func peer(id machine.NodeID) overlay.Peer { return overlay.Peer{ID: id} }

func ids(peers []overlay.Peer) []machine.NodeID {
	var ids []machine.NodeID
	for _, p := range peers {
		ids = append(ids, p.ID)
	}
	return ids
}

func (w *world) form(n int) {
	w.t.Helper()
	w.Grow(n)
	w.Sim.RunFor(15 * time.Second)
	require.True(w.t, w.Connected(), "%v", w.Snapshot().Problems)
}

func (w *world) random() *overlaytest.Node {
	nodes := w.Nodes()
	return nodes[w.Sim.Rand().IntN(len(nodes))]
}

// broadcast sends a payload that no other broadcast has.
func (w *world) broadcast(from *overlaytest.Node, g overlay.Group) string {
	w.t.Helper()
	w.sent++
	text := fmt.Sprint("broadcast ", w.sent)
	require.NoError(w.t, from.Broadcast(g, []byte(text)))
	return text
}

// lacking lists the nodes whose current incarnation has not received a broadcast.
func (w *world) lacking(text string, nodes []*overlaytest.Node) (lacking []machine.NodeID) {
	for _, n := range nodes {
		if w.got[text][n.ID()] != n.Env.Incarnation() {
			lacking = append(lacking, n.ID())
		}
	}

	return lacking
}

// reach waits until the nodes have the broadcasts.
func (w *world) reach(nodes []*overlaytest.Node, limit time.Duration, texts ...string) {
	w.t.Helper()
	end := w.Sim.Now() + limit
	for _, text := range texts {
		w.Sim.RunUntil(func() bool { return len(w.lacking(text, nodes)) == 0 }, end-w.Sim.Now())
		require.Empty(w.t, w.lacking(text, nodes), "these lack %.40q after %v", text, limit)
	}
}

func eventsOf[E overlay.Event](w *world, id machine.NodeID) (events []E) {
	for _, e := range w.events[id] {
		if e, ok := e.(E); ok {
			events = append(events, e)
		}
	}

	return events
}
