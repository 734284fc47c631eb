package omissions

import (
	"encoding/binary"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/omit"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var variable = wire.NewID("omissions.Bits", "")

// bits is a grow-only set of up to 64 elements. Replicas do not look into their objects.
type bits uint64

func bitsOf(b []byte) bits {
	x, _ := binary.Uvarint(b)
	return bits(x)
}

func (b *bits) Join(delta []byte) ([]byte, error) {
	novelty := bitsOf(delta) &^ *b
	*b |= novelty
	return novelty.delta(), nil
}
func (b *bits) Hash() uint64                        { return uint64(*b) * 0x9e3779b97f4a7c15 }
func (b *bits) Digest() []byte                      { return b.delta() }
func (b *bits) Since(digest []byte) ([]byte, error) { return (*b &^ bitsOf(digest)).delta(), nil }

// State has no bytes for no elements, like that of some users' types.
func (b *bits) State() []byte { return b.delta() }

func (b bits) delta() []byte {
	if b == 0 {
		return nil
	}
	return binary.AppendUvarint(nil, uint64(b))
}

// replicaMessage is what a replica's machine sends.
type replicaMessage struct {
	run   machine.Incarnation
	bytes []byte
}

func (m replicaMessage) String() string { return fmt.Sprintf("%v %x", m.run, m.bytes) }

// replicaHost drives a replica of the variable.
type replicaHost struct {
	run     *run
	env     *env
	post    post
	machine *replica.Machine
	state   bits
	durable bits
}

// startReplica turns the slow pass off: what a search shows must not be the doing of that safety net.
func startReplica(r *run, e *env, p post, retry time.Duration) *replicaHost {
	h := &replicaHost{run: r, env: e, post: p}
	h.machine = replica.New(replica.Config{
		Self: e.ID(), Incarnation: e.Incarnation(), Retry: retry, AntiEntropy: -1,
		Open:  func(wire.ID) (replica.Object, error) { return &h.state, nil },
		Empty: func(wire.ID) replica.Object { return new(bits) },
	})

	for _, record := range e.Disk().Records() {
		h.state |= record.(bits)
	}

	h.durable = h.state
	h.machine.Add(variable, &h.state)
	e.Every(100*time.Millisecond, func() { h.step(replica.Tick{}) })

	return h
}

func (h *replicaHost) log(novelty []byte, then replica.Input) {
	h.env.Append(bitsOf(novelty), func() {
		h.durable |= bitsOf(novelty)
		for i := range 8 {
			if h.durable&(1<<i) != 0 {
				h.run.Reached(h.env.ID(), fmt.Sprint("element ", i, " on disk ", h.env.DiskNumber()))
			}
		}

		h.step(then)
	})
}

func (h *replicaHost) write(delta bits) {
	h.state |= delta
	h.machine.Add(variable, &h.state)
	h.log(delta.State(), replica.Local{Key: variable, Novelty: delta.State()})
}

func (h *replicaHost) receive(from machine.NodeID, m replicaMessage) {
	h.step(replica.Received{From: from, Incarnation: m.run, Message: m.bytes})
}

func (h *replicaHost) step(in replica.Input) {
	for _, e := range h.machine.Step(h.env.Now(), in, nil) {
		switch e := e.(type) {
		case replica.Send:
			h.post(e.To, packet{kindOf(e), replicaMessage{h.env.Incarnation(), e.Message}})
		case replica.Log:
			h.log(e.Novelty, replica.Logged{Ticket: e.Ticket})
		case replica.Failed:
			must(e.Err)
		}
	}
}

func kindOf(s replica.Send) string {
	c, err := replica.ContentsOf(s.Message)
	must(err)

	switch {
	case len(c.Deltas) > 0:
		return "delta"
	case c.Comparison:
		return "comparison"
	case c.Announcements > 0:
		return "announcement"
	case c.Note:
		return "note"
	case c.Acknowledgement:
		return "acknowledgement"
	}

	return "mark"
}

// replicas are the hosts of a run.
type replicas map[machine.NodeID]*replicaHost

// converge runs until the replicas that are up are equal and hold what is wanted. With rest, they must also have nothing
// left to do.
func (all replicas) converge(r *run, want bits, rest bool) (err error) {
	r.RunUntil(func() bool {
		some := want
		for id, h := range all {
			if r.Up(id) {
				some |= h.durable
			}
		}

		err = nil
		for _, id := range r.Nodes() {
			switch h := all[id]; {
			case !r.Up(id):
			case h.durable != some:
				err = fmt.Errorf("replica %v holds %b, and not %b", id, h.durable, some)
				return false
			case rest && !h.machine.Idle():
				err = fmt.Errorf("replica %v never comes to rest", id)
			}
		}

		return err == nil
	}, 40*time.Second)

	return err
}

// synchronisation is replicas on a graph. Node 1 writes an element.
type synchronisation struct {
	nodes machine.NodeID
	ring  bool          // in place of a full mesh
	twice bool          // node 1 writes again, and so does node 3
	dies  bool          // node 1, when it has sent its write
	wiped bool          // node 2 loses its disk after the write, and must be repaired
	retry time.Duration // a long one is a planted fault
}

func (s synchronisation) scenario() omit.Scenario[packet] {
	return omit.Scenario[packet]{Config: network, Play: s.play}
}

func (s synchronisation) play(r *run) error {
	all := replicas{}
	neighbours := func(id machine.NodeID, do func(machine.NodeID)) {
		for _, other := range r.Nodes() {
			if other != id && r.Up(other) && (!s.ring || other == 1+id%s.nodes || id == 1+other%s.nodes) {
				do(other)
			}
		}
	}

	tell := func(to, of machine.NodeID) { all[to].step(replica.PeerUp{ID: of, Incarnation: r.Incarnation(of)}) }
	r.Lossy(false)

	for id := machine.NodeID(1); id <= s.nodes; id++ {
		r.AddNode(id, func(e *env) sim.Handler[packet] {
			h := startReplica(r, e, e.Send, s.retry)
			all[id] = h
			neighbours(id, func(other machine.NodeID) {
				tell(id, other)
				tell(other, id)
			})

			return sim.HandlerFunc[packet](func(from machine.NodeID, p packet) { h.receive(from, p.body.(replicaMessage)) })
		})
	}

	must(all.converge(r, 0, true))

	r.Lossy(!s.wiped)
	want := bits(1)
	all[1].write(1)
	r.RunFor(4 * time.Millisecond) // it is durable, and on its way

	switch {
	case s.twice:
		all[1].write(2)
		all[3].write(4)
		want = 7
	case s.dies: // all get the element, or none
		r.Crash(1)
		r.RunFor(time.Second)
		neighbours(1, func(other machine.NodeID) { all[other].step(replica.PeerRemoved{ID: 1}) })
		want = 0
	case s.wiped:
		must(all.converge(r, want, true))
		r.Lossy(true)
		r.Wipe(2)
		r.Restart(2)
	}

	return all.converge(r, want, s.retry == 0)
}

func TestReplicas(t *testing.T) {
	t.Parallel()

	survives(t, "three", depths{3, 5, 3}, synchronisation{nodes: 3, twice: true}.scenario())
	survives(t, "mesh", depths{2, 5, 2}, synchronisation{nodes: 5, twice: true}.scenario())
	survives(t, "ring", depths{2, 5, 2}, synchronisation{nodes: 5, ring: true, twice: true}.scenario())
	survives(t, "writer-dies", depths{3, 6, 3}, synchronisation{nodes: 5, dies: true}.scenario())
	survives(t, "wiped", depths{2, 5, 2}, synchronisation{nodes: 4, wiped: true}.scenario())
}

// The search has found this set. A delta that was emptied before it was sent again was encoded as no bytes, and its
// receiver refused the message for ever.
func TestEmptiedDeltaIsSentAgain(t *testing.T) {
	t.Parallel()
	set, err := omit.Parse("n1>n2/delta/1,n1>n2/delta/2")
	require.NoError(t, err)
	require.NoError(t, omit.Replay(synchronisation{nodes: 3, twice: true}.scenario(), 1, set))
}

func TestReplicasWithPlantedFaults(t *testing.T) {
	t.Parallel()
	breaks(t, "nothing is sent again", synchronisation{nodes: 3, retry: time.Hour}.scenario(), "holds 0", "delta", "delta")
}
