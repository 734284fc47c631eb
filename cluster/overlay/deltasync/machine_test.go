package deltasync

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/crdt"
)

const period = time.Second

// world is nodes on a ring with chords.
type world[L crdt.Lattice[L]] struct {
	*sim.Sim[[]byte]
	t       *testing.T
	nodes   map[machine.NodeID]*node[L]
	entries int
}

type node[L crdt.Lattice[L]] struct {
	*Machine[L]
	w     *world[L]
	env   *sim.Env[[]byte]
	actor crdt.Actor
}

func (n *node[L]) do(in Input) {
	for _, e := range n.Step(n.env.Now(), in, nil) {
		switch e := e.(type) {
		case Send:
			if len(e.Frame) > MaxFrame {
				n.w.t.Fatalf("a frame of %d bytes", len(e.Frame))
			}
			n.w.entries += e.Entries
			n.env.Send(e.To, e.Frame)
		case Failed:
			require.NoError(n.w.t, e.Err)
		}
	}
}

func (n *node[L]) Receive(from machine.NodeID, b []byte) { n.do(Received{from, b}) }

func neighbours(id machine.NodeID, size int) (peers []machine.NodeID) {
	for _, step := range []int{1, 3, size - 1, size - 3} {
		peers = append(peers, machine.NodeID((int(id)-1+step)%size+1))
	}
	return peers
}

func newWorld[L crdt.Lattice[L]](t *testing.T, s *sim.Sim[[]byte], size int, mode Mode, empty func() L, coder func() Coder[L]) *world[L] {
	w := &world[L]{Sim: s, t: t, nodes: map[machine.NodeID]*node[L]{}}
	for id := machine.NodeID(1); int(id) <= size; id++ {
		s.AddNode(id, func(env *sim.Env[[]byte]) sim.Handler[[]byte] {
			n := &node[L]{w: w, env: env, actor: crdt.Actor(env.Rand().Uint64()>>1 + 1)}
			n.Machine = New(Config[L]{Self: id, Incarnation: env.Incarnation(), State: empty(), Coder: coder, Mode: mode})
			w.nodes[id] = n

			env.After(time.Duration(env.Rand().Int64N(int64(period))), func() {
				for _, peer := range neighbours(id, size) {
					n.do(Up{peer})
				}
				env.Every(period, func() { n.do(Tick{}) })
			})

			return n
		})
	}

	return w
}

// equal reports whether all nodes that run have the join of their states.
func (w *world[L]) equal() bool {
	up := slices.DeleteFunc(w.Nodes(), func(id machine.NodeID) bool { return !w.Up(id) })
	return !slices.ContainsFunc(up, func(id machine.NodeID) bool { return !w.nodes[id].cfg.State.Equal(w.nodes[up[0]].cfg.State) })
}

// count lets each node that runs add 1, once in each of that many periods.
func count(w *world[*crdt.GCounter], periods int) {
	for range periods {
		for _, id := range w.Nodes() {
			if n := w.nodes[id]; w.Up(id) {
				n.do(Changed[*crdt.GCounter]{n.cfg.State.Add(n.actor, 1)})
			}
		}

		w.RunFor(period)
	}
}

// entriesOfOneRound returns how many entries one change of each node costs.
func entriesOfOneRound(w *world[*crdt.GCounter]) int {
	w.RunFor(10 * period)
	w.entries = 0
	count(w, 1)
	w.RunFor(20 * period)
	require.True(w.t, w.equal())

	return w.entries
}

func TestEachChangeCrossesEachLinkOfTheTreeOnce(t *testing.T) {
	sim.Run(t, 10, sim.Config[[]byte]{}, func(t *testing.T, s *sim.Sim[[]byte]) {
		w := newWorld(t, s, 20, Tree, crdt.NewGCounter, NewCounterCoder)
		require.Equal(t, 20*19, entriesOfOneRound(w))
		s.ResetCounts()
		s.RunFor(time.Minute)
		require.Zero(t, s.Counts().Sent.Messages, "idle nodes send nothing")

		for dead := machine.NodeID(1); dead <= 2; dead++ { // the root, twice
			s.Crash(dead)
			for _, peer := range neighbours(dead, 20) {
				w.nodes[peer].do(Down{dead})
			}
			left := 20 - int(dead)
			require.Equal(t, left*(left-1), entriesOfOneRound(w))
			require.Equal(t, dead+1, w.nodes[10].net.Root())
		}
	})
}

func TestReplicasConvergeAfterFaults(t *testing.T) {
	for name, mode := range map[string]Mode{"tree": Tree, "flood": Flood, "state": State} {
		t.Run(name, func(t *testing.T) {
			network := sim.Config[[]byte]{Loss: 0.15, Duplicate: 0.1, MinDelay: time.Millisecond, MaxDelay: 3 * period / 2}
			sim.Run(t, 10, network, func(t *testing.T, s *sim.Sim[[]byte]) {
				w := newWorld(t, s, 10, mode, crdt.NewGCounter, NewCounterCoder)
				pick := func() machine.NodeID { return machine.NodeID(s.Rand().IntN(10) + 1) }
				for range 12 {
					switch id := pick(); s.Rand().IntN(4) {
					case 0: // its neighbours are not told
						s.Crash(id)
						s.Restart(id)
					case 1: // only one end notices
						peer := neighbours(id, 10)[s.Rand().IntN(4)]
						w.nodes[id].do(Down{peer})
						count(w, 1)
						w.nodes[id].do(Up{peer})
					case 2:
						s.Partition([]machine.NodeID{id, pick()})
					case 3:
						s.Heal()
					}

					count(w, 1+s.Rand().IntN(6))
				}

				s.Heal()
				require.True(t, s.RunUntil(w.equal, 200*period))
			})
		})
	}
}

func TestASilentPeerPinsLittleAndCatchesUp(t *testing.T) {
	s := sim.New(1, sim.Config[[]byte]{})
	w := newWorld(t, s, 8, Tree, crdt.NewGCounter, NewCounterCoder)
	count(w, 5)
	s.Partition([]machine.NodeID{2})
	count(w, 100)

	for _, l := range w.nodes[1].net.Links() {
		require.LessOrEqual(t, l.Backlog(), 17*(3+8), "17 batches of a byte for each row")
	}

	s.Heal()
	require.True(t, s.RunUntil(w.equal, 30*period))
	require.EqualValues(t, 8*105, w.nodes[2].cfg.State.Value())
}

func TestABatchLargerThanTheWindowArrives(t *testing.T) {
	type set = *crdt.Set[string]
	s := sim.New(1, sim.Config[[]byte]{Loss: 0.05})
	w := newWorld(t, s, 5, Tree, crdt.NewSet[string], func() Coder[set] {
		return Plain[set]{Codec: crdt.SetCodec(crdt.StringCodec[string]())}
	})
	s.RunFor(10 * period)
	n := w.nodes[3]
	n.do(Changed[set]{n.cfg.State.Add(&crdt.Minter{Actor: 3}, strings.Repeat("x", 73*MaxFrame))}) // more than a window
	s.RunFor(40 * period)
	require.True(t, w.equal())
}

func TestCounterCoderReturnsTheJoin(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	actors := []crdt.Actor{1, math.MaxUint64}
	for range 200 {
		actors = append(actors, crdt.Actor(r.Uint64()|1))
	}

	counts := []uint64{1, 2, 3, 4, 1000, 1 << 63, math.MaxUint64}
	encoder, decoder := NewCounterCoder(), NewCounterCoder()
	for range 300 {
		want := crdt.NewGCounter()
		deltas := []*crdt.GCounter{nil}
		for range r.IntN(4) {
			d := crdt.NewGCounter()
			for range r.IntN(30) {
				d.Add(actors[r.IntN(len(actors))], counts[r.IntN(len(counts))])
			}

			want.Join(d)
			deltas = append(deltas, d)
		}

		b, entries := encoder.Append(nil, deltas)
		got, err := decoder.Decode(b)
		require.NoError(t, err)
		require.True(t, want.Equal(got))
		require.Equal(t, want.Size(), entries)
	}
}

// record returns the first frame of a link, with these bytes of records.
func record(b ...byte) []byte { return append([]byte{1, 1, 1, 1, 0, 0, 0}, b...) }

func TestMalformedInputIsReported(t *testing.T) {
	for name, b := range map[string][]byte{
		"no frame":           {1, 1, 0},
		"empty record":       record(0),
		"huge record":        record(0xff, 0xff, 0xff, 0x7f),
		"unknown kind":       record(1, 99),
		"no root":            record(3, spanning.RecordPosition, 0, 0),
		"batch before first": record(2, recordBatch, 0),
		"unknown replica":    record(3, recordFirst, 0, 2),
		"ids out of order":   record(4, recordFirst, 2, 5, 0),
		"count of zero":      record(4, recordFirst, 1, 5, 1),
		"acknowledges more":  {1, 1, 1, 1, 9, 0},
	} {
		m := New(Config[*crdt.GCounter]{Self: 1, Incarnation: 1, State: crdt.NewGCounter(), Coder: NewCounterCoder})
		m.Step(0, Up{2}, nil)
		out := m.Step(0, Received{2, b}, nil)
		require.Len(t, out, 1, name)
		require.ErrorIs(t, out[0].(Failed).Err, ErrMalformed, name)
		require.True(t, m.cfg.State.IsEmpty(), name)
	}
}

func FuzzFrames(f *testing.F) {
	f.Add(record(4, recordFirst, 1, 5, 2, 1, recordWant), []byte{1, 1, 1, 1, 1, 0})
	f.Fuzz(func(_ *testing.T, a, b []byte) {
		m := New(Config[*crdt.GCounter]{Self: 1, Incarnation: 1, State: crdt.NewGCounter(), Coder: NewCounterCoder})
		for _, in := range []Input{Up{2}, Received{2, a}, Tick{}, Received{2, b}, Tick{}} {
			m.Step(0, in, nil)
		}
	})
}
