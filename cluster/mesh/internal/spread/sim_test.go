package spread

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay/deltasync"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	variables "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const period = time.Second

var (
	text  = wire.StringCodec[string]()
	kinds = map[string]Kind{
		"count": {Lattice: variables.GCounterKind(variables.GCounter("count")).Variable().Lattice.(wire.NamingLattice), Counter: true},
		"set":   {Lattice: variables.SetKind(variables.Set[string]("set"), text).Variable().Lattice.(wire.NamingLattice)},
	}
	everything = Scope{{Kind: "count"}, {Kind: "set"}}
	keys       = []string{"a", "ab", "abc", "b", "ba"}
)

// world is nodes on fixed links. It keeps what the variables must be by the history of writes, without any CRDT.
type world struct {
	*sim.Sim[[]byte]
	t      *testing.T
	nodes  map[machine.NodeID]*node
	change func(*Config)

	counts   map[wire.ID]uint64
	elements map[wire.ID]map[string]bool
	made     int
}

type node struct {
	*Machine
	env       *sim.Env[[]byte]
	interest  Scope
	links     []machine.NodeID
	disk      []Change
	delivered map[wire.ID]bool // on the disk too
}

func newWorld(t *testing.T, s *sim.Sim[[]byte], change func(*Config), interests ...Scope) *world {
	w := &world{Sim: s, t: t, change: change, nodes: map[machine.NodeID]*node{}, counts: map[wire.ID]uint64{}, elements: map[wire.ID]map[string]bool{}}
	for i, interest := range interests {
		n := &node{interest: interest, delivered: map[wire.ID]bool{}}
		id := machine.NodeID(i + 1)
		w.nodes[id] = n
		s.AddNode(id, func(env *sim.Env[[]byte]) sim.Handler[[]byte] { return w.boot(n, env) })
	}

	return w
}

func (w *world) boot(n *node, env *sim.Env[[]byte]) sim.Handler[[]byte] {
	cfg := Config{Self: env.ID(), Incarnation: env.Incarnation(), Kinds: kinds, Random: env.Rand().Uint64}
	w.change(&cfg)
	n.Machine = New(cfg)
	n.env = env
	w.want(n, n.interest)

	for _, c := range n.disk {
		if n.interest.Has(c.ID) || n.delivered[c.ID] || cfg.noDelivering.On() {
			continue
		}

		if n.undelivered[c.ID] == nil {
			n.Deliver(c.ID, kinds[c.ID.Kind()].Lattice.New())
		}

		_, err := n.undelivered[c.ID].state.Join(c.Novelty)
		require.NoError(w.t, err)
	}

	for _, peer := range n.links {
		n.Up(peer)
	}

	env.After(time.Duration(env.Rand().Int64N(int64(period))), func() {
		env.Every(period, func() {
			n.Tick()
			w.act(n)
		})
	})

	return sim.HandlerFunc[[]byte](func(from machine.NodeID, frame []byte) {
		n.Receive(from, frame)
		w.act(n)
	})
}

// want sets the interest, and does what a host does with its store.
func (w *world) want(n *node, s Scope) {
	n.interest = s
	require.NoError(w.t, n.SetInterest(s))
	maps.DeleteFunc(n.delivered, func(id wire.ID, _ bool) bool { return s.Has(id) })

	for _, c := range n.disk {
		if s.Has(c.ID) {
			state := kinds[c.ID.Kind()].Lattice.New()
			_, err := state.Join(c.Novelty)
			require.NoError(w.t, err)
			require.NoError(w.t, n.Adopt(c.ID, state))
		}
	}

	n.out.Changes = nil
	for _, id := range n.IDs(s) {
		n.disk = append(n.disk, Change{id, n.State(id).State()})
	}
}

func (w *world) act(n *node) {
	e := n.Take()
	if len(e.Failures) > 0 || slices.ContainsFunc(e.Changes, func(c Change) bool { return !n.interest.Has(c.ID) }) {
		w.t.Fatalf("a link has failed, or a node stores what it does not want: %v", e)
	}

	n.disk = append(n.disk, e.Changes...)
	for _, r := range e.Receipts {
		n.Confirm(r)
	}

	for _, s := range e.Stranded {
		n.disk = append(n.disk, Change{s.ID, s.State.State()})
		n.delivered[s.ID] = false
	}

	for _, id := range e.Delivered {
		n.delivered[id] = true
	}

	for _, s := range e.Sends {
		n.env.Send(s.To, s.Frame)
	}
}

func (w *world) link(a, b machine.NodeID, up bool) {
	for _, end := range [][2]machine.NodeID{{a, b}, {b, a}} {
		n := w.nodes[end[0]]
		peer := end[1]
		n.links = slices.DeleteFunc(n.links, func(p machine.NodeID) bool { return p == peer })
		if up {
			n.links = append(n.links, peer)
			n.Up(peer)
		} else {
			n.Down(peer)
		}

		w.act(n)
	}
}

func (w *world) shown(n *node, id wire.ID) []string {
	set, err := crdt.SetCodec(text).Decode(n.State(id).State())
	require.NoError(w.t, err)
	return slices.Sorted(set.All())
}

// write counts, adds an element that nobody adds again, or removes one.
func (w *world) write(n *node, id wire.ID) {
	op := crdt.GCounterOp{N: 1}.Append(nil)
	if w.elements[id] == nil {
		w.elements[id] = map[string]bool{}
	}

	w.made++
	if id.Kind() == "count" {
		w.counts[id]++
	} else if shown := w.shown(n, id); len(shown) > 0 && w.made%3 == 0 {
		delete(w.elements[id], shown[0])
		op = crdt.AppendSetOp(nil, crdt.SetOp[string]{Remove: shown[:1]}, text)
	} else {
		w.elements[id][fmt.Sprint(w.made)] = true
		op = crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{fmt.Sprint(w.made)}}, text)
	}

	require.NoError(w.t, n.Write(id, 0, op))
	w.act(n)
}

func (w *world) allDelivered() bool {
	for _, n := range w.nodes {
		if n.Undelivered() > 0 {
			return false
		}
	}

	return true
}

// check compares all nodes that are up with the history.
func (w *world) check() error {
	for name, n := range w.nodes {
		for id, elements := range w.elements {
			if !w.Up(name) || !n.interest.Has(id) {
				continue
			}

			if id.Kind() == "set" {
				if got, want := w.shown(n, id), slices.Sorted(maps.Keys(elements)); !slices.Equal(got, want) {
					return fmt.Errorf("%v has %v in %v, and not %v", name, got, id, want)
				}
			} else if c, _ := crdt.DecodeGCounter(n.State(id).State()); c.Value() != w.counts[id] {
				return fmt.Errorf("%v counts %d in %v, and not %d", name, c.Value(), id, w.counts[id])
			}
		}
	}

	return nil
}

var lossy = sim.Config[[]byte]{Loss: 0.1, Duplicate: 0.05, MaxDelay: 300 * time.Millisecond, Type: func([]byte) string { return "frame" }}

// history has nodes write through faults, changes of links and of interests, and restarts from old copies of their stores.
func history(t *testing.T, s *sim.Sim[[]byte], change func(*Config)) error {
	const size = 8
	r := s.Rand()
	anyID := func() wire.ID { return wire.NewID(everything[r.IntN(2)].Kind, keys[r.IntN(len(keys))]) }
	anyNode := func() machine.NodeID { return machine.NodeID(1 + r.IntN(size)) }

	anyScope := func() (s Scope) {
		for range 1 + r.IntN(3) {
			id := anyID()
			s = Union(s, Scope{{id.Kind(), id.Key()[:r.IntN(len(id.Key())+1)], r.IntN(3) == 0}})
		}
		return s
	}

	interests := make([]Scope, size)
	for i := range interests {
		interests[i] = anyScope()
	}

	keeper := anyNode() // never goes back, so all that has spread survives
	interests[keeper-1] = everything
	w := newWorld(t, s, change, interests...)
	for id := machine.NodeID(2); id <= size; id++ {
		w.link(id-1, id, true)
	}

	for range 3 {
		s.Disturb(40*period, sim.Faults{Partition: 20 * period, OneWay: 10 * period, Crash: 10 * period, Pause: 20 * period, Lasting: 8 * period})
		for range 160 {
			a := anyNode()
			b := anyNode()
			id := anyID()
			switch n, dice := w.nodes[a], r.IntN(40); {
			case !s.Up(a):
			case dice == 0:
				w.want(n, Union(n.interest, anyScope()))
			case dice == 10 && a != keeper:
				w.want(n, anyScope())
			case dice == 11 && a != keeper:
				s.Crash(a)
				n.interest = anyScope()
				s.Restart(a)
			case dice < 10 && a > b+1:
				w.link(a, b, dice%2 == 0)
			case n.interest.Has(id):
				w.write(n, id)
			}

			s.RunFor(period / 4)
		}

		s.Calm()
		if !s.RunUntil(w.allDelivered, 10*maxRetryTicks*period) {
			return errors.New("a delivery does not end")
		}

		s.RunFor(120 * period)
		if err := w.check(); err != nil {
			return err
		}

		if id := anyNode(); id != keeper {
			w.want(w.nodes[id], anyScope())
		}

		if id := anyNode(); id != keeper {
			s.Crash(id)
			w.nodes[id].disk = w.nodes[id].disk[:r.IntN(len(w.nodes[id].disk)+1)]
			s.Restart(id)
		}
	}

	return nil
}

func sound(*Config) {}

func TestHistories(t *testing.T) {
	sim.Run(t, 40, lossy, func(t *testing.T, s *sim.Sim[[]byte]) {
		require.NoError(t, history(t, s, func(c *Config) {
			if s.Seed()%10 == 0 {
				c.Mode = deltasync.Flood
			}
		}))
	})
}

// visit has a node pass its write to a neighbour that does not want it, and leave permanently. In most histories the only other
// node that wants it is out of reach from then on, for a while.
func visit(t *testing.T, s *sim.Sim[[]byte], change func(*Config)) error {
	other := Scope{{"set", "other", true}}
	w := newWorld(t, s, change, everything, other, other, other, everything)
	for id := machine.NodeID(2); id <= 4; id++ {
		w.link(id-1, id, true)
	}

	s.RunFor(40 * period)
	visitor := w.nodes[5]
	w.write(visitor, wire.NewID("count", "a"))
	w.link(4, 5, true)
	barrier := visitor.Barrier()
	require.True(t, s.RunUntil(func() bool { return visitor.Passed() == barrier }, 100*period))

	s.Crash(5)
	w.link(4, 5, false)
	if cut := machine.NodeID(s.Seed() % 4); cut > 0 {
		w.link(cut, cut+1, false)
		s.RunFor(time.Duration(s.Rand().IntN(300)) * period)
		w.link(cut, cut+1, true)
	}

	s.RunFor(100 * period)
	require.True(t, s.RunUntil(w.allDelivered, 2*maxRetryTicks*period))
	_, forwarded := w.nodes[3].Count()
	require.Zero(t, forwarded, "nobody behind it wants anything")

	return w.check()
}

func TestWritesOutliveTheirNodeAfterABarrier(t *testing.T) {
	sim.Run(t, 20, lossy, func(t *testing.T, s *sim.Sim[[]byte]) { require.NoError(t, visit(t, s, sound)) })
}

func TestChildrenSpreadOverForwarders(t *testing.T) {
	sim.Run(t, 5, lossy, func(t *testing.T, s *sim.Sim[[]byte]) {
		w := newWorld(t, s, sound, append([]Scope{everything}, slices.Repeat([]Scope{{{"set", "a", true}}}, 9)...)...)
		for forwarder := machine.NodeID(2); forwarder <= 4; forwarder++ {
			w.link(1, forwarder, true)
			for child := machine.NodeID(5); child <= 10; child++ {
				w.link(forwarder, child, true)
			}
			s.RunFor(100 * period)
		}

		for forwarder := machine.NodeID(2); forwarder <= 4; forwarder++ {
			require.EqualValues(t, 2, w.nodes[forwarder].net.Children())
		}
	})
}

func TestABarrierBringsWhatWaitsForATick(t *testing.T) {
	for _, mode := range []deltasync.Mode{deltasync.Tree, deltasync.Flood, deltasync.State} {
		w := newWorld(t, sim.New(1, sim.Config[[]byte]{}), func(c *Config) { c.Mode = mode }, everything, everything)
		w.link(1, 2, true)
		w.RunFor(10 * period)
		n, id := w.nodes[1], wire.NewID("count", "a")
		w.write(n, id)
		w.write(w.nodes[2], id)
		barrier := n.Barrier()
		n.Hurry()
		w.act(n)
		require.True(t, w.RunUntil(func() bool { return n.Passed() == barrier }, period))
		require.NoError(t, w.check(), "mode %d", mode)
	}
}

func TestNodesThatLeaveDoNotConfirmEachOther(t *testing.T) {
	sim.Run(t, 5, lossy, func(t *testing.T, s *sim.Sim[[]byte]) {
		w := newWorld(t, s, sound, everything, everything, everything)
		id := wire.NewID("set", "a")
		w.link(1, 2, true)
		w.write(w.nodes[1], id)
		w.write(w.nodes[2], id)
		s.RunFor(96 * period)
		w.nodes[1].Leave()
		w.nodes[2].Leave()
		s.RunFor(96 * period)
		require.Equal(t, 2, w.nodes[1].Undelivered()+w.nodes[2].Undelivered())

		w.link(2, 3, true)
		s.RunFor(maxRetryTicks * period)
		require.True(t, w.allDelivered())
		require.Equal(t, []string{"1", "2"}, w.shown(w.nodes[3], id))
	})
}

func TestANodeThatIsAloneKeepsWhatItNoLongerWants(t *testing.T) {
	sim.Run(t, 5, lossy, func(t *testing.T, s *sim.Sim[[]byte]) {
		sets := everything[1:]
		w := newWorld(t, s, sound, everything, sets, everything)
		w.link(1, 2, true)
		w.write(w.nodes[3], wire.NewID("count", "a"))

		for range 10 {
			w.want(w.nodes[3], everything)
			w.want(w.nodes[3], sets)
		}

		s.RunFor(96 * period)
		w.link(2, 3, true)
		s.RunFor(96 * period)
		require.NoError(t, w.check())
		require.Empty(t, w.nodes[3].IDs(everything))
	})
}

func TestASlowLinkIsNotFilledWithRepetitions(t *testing.T) {
	const elements, size = 100, 20_000
	w := newWorld(t, sim.New(1, lossy), sound, everything, everything)
	id := wire.NewID("set", "a")
	from, to := w.nodes[1], w.nodes[2]
	for i := range elements {
		require.NoError(t, from.Write(id, 0, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{fmt.Sprint(i, strings.Repeat("x", size))}}, text)))
	}

	from.Up(2)
	to.Up(1)
	var pipe []Send // loses nothing, as TCP, and carries one full frame in a period
	room := 0
	for range 3 * elements * size / spanning.MaxFrame / 2 { // half as long again as the bytes need
		from.Tick()
		to.Tick()
		pipe = append(pipe, from.Take().Sends...)
		for room += spanning.MaxFrame; len(pipe) > 0 && len(pipe[0].Frame) <= room; pipe = pipe[1:] {
			room -= len(pipe[0].Frame)
			to.Receive(1, pipe[0].Frame)
		}

		for _, s := range to.Take().Sends {
			from.Receive(2, s.Frame)
		}
	}

	require.Equal(t, elements, len(w.shown(to, id)))
}

func TestMutationsAreCaught(t *testing.T) {
	faults.Need(t)
	for name, c := range map[string]struct {
		run    func(*testing.T, *sim.Sim[[]byte], func(*Config)) error
		change func(*Config)
	}{
		"no comparing":               {history, func(c *Config) { c.noComparing = true }},
		"no forwarding":              {history, func(c *Config) { c.noForwarding = true }},
		"one replica id in all runs": {history, func(c *Config) { c.Random = func() uint64 { return uint64(c.Self) } }},
		"no delivering":              {history, func(c *Config) { c.noDelivering = true }},
		"no handing over":            {visit, func(c *Config) { c.noHandover = true }},
	} {
		caught := false
		for seed := uint64(1); seed <= 20 && !caught; seed++ {
			caught = c.run(t, sim.New(seed, sim.Config[[]byte]{}), c.change) != nil
		}
		require.True(t, caught, name)
	}
}

func TestAWriterThatDropsAVariableCountsOn(t *testing.T) {
	w := newWorld(t, sim.New(1, lossy), sound, everything, everything)
	id := wire.NewID("count", "a")
	w.link(1, 2, true)

	for _, interest := range []Scope{everything, everything[1:], everything} {
		w.want(w.nodes[2], interest)
		if interest.Has(id) {
			w.write(w.nodes[2], id)
		}
		w.RunFor(64 * period)
	}

	require.NoError(t, w.check())
}

func TestALargeStateTravelsInPieces(t *testing.T) {
	w := newWorld(t, sim.New(1, lossy), sound, everything, everything)
	id := wire.NewID("set", "a")
	from, to := w.nodes[1], w.nodes[2]
	for i := range 100 {
		require.NoError(t, from.Write(id, 0, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{fmt.Sprint(i, strings.Repeat("x", 40_000))}}, text)))
	}

	w.RunFor(2 * period)
	w.link(1, 2, true)
	barrier := to.Barrier()
	backlog := 0
	require.True(t, w.RunUntil(func() bool {
		backlog = max(backlog, from.net.Links()[0].Backlog())
		return to.Passed() == barrier
	}, 300*period))

	require.Len(t, w.shown(to, id), 100)
	require.Less(t, backlog, 3*chunkSize)
}

func TestGoldenBytes(t *testing.T) {
	decodetest.Golden(t, "Message", (*message).append, decodeMessage)
	decodetest.Golden(t, "Delivery", (*delivery).append, decodeDelivery)
}

func FuzzRecords(f *testing.F) {
	id := wire.NewID("count", "a")
	for kind := range byte(recordLoad + 2) {
		msg := message{
			Items:   []item{{ID: id, Data: []byte{9}}, {ID: wire.NewID("none", "")}, {ID: id, Packed: []byte{0, 9}}},
			Regions: everything,
			Sums:    []byte{1},
		}

		f.Add(kind, msg.append(nil))
		f.Add(kind, (&delivery{ID: id, Piece: []byte{9}}).append(nil))
	}

	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		w := newWorld(t, sim.New(1, sim.Config[[]byte]{}), func(c *Config) { c.Fits = func(string, []byte) error { return nil } }, everything, everything)
		n := w.nodes[1]
		w.link(1, 2, true)
		w.write(n, id)
		w.RunFor(4 * period)

		if err := n.handleRecord(n.net.Links()[0], kind, body); err != nil {
			require.ErrorIs(t, err, spanning.ErrMalformed)
		}

		n.Tick()
	})
}
