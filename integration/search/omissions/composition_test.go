package omissions

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/omit"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/cluster/replica"
)

// composition runs the bank over an overlay, which carries all messages. What its transactions add to the variable spreads from
// the ledger's replica, along the overlay's links. Each coordinator broadcasts that it has committed.
type composition struct {
	membership overlay.Membership
	dies       bool          // the sixth node, as the transactions begin
	retry      time.Duration // of replicas; a long one is a planted fault
}

const bystander machine.NodeID = 6

func (c composition) scenario() omit.Scenario[packet] {
	return omit.Scenario[packet]{Config: network, Play: c.play}
}

func (c composition) play(r *run) error {
	b := &bank{run: r}
	copies := replicas{}
	nodes := map[machine.NodeID]*member{}
	b.onDelta = func(delta bits) { copies[ledgerNode].write(delta) }
	b.onCommit = func(p *payer) {
		nodes[p.env.ID()].step(overlay.Broadcast{Payload: fmt.Append(nil, "the commit of ", p.amount)}, "")
	}
	r.Lossy(false)

	var packets []packet
	for id := ledgerNode; id <= bystander; id++ {
		r.AddNode(id, func(e *env) sim.Handler[packet] {
			m := &member{run: r, env: e, packets: &packets}
			var err error
			m.overlay, err = overlay.New(overlay.Peer{ID: id}, e.Incarnation(), overlay.Config{Membership: c.membership, Active: 3}, e.Rand())
			must(err)
			m.replica, m.bank = startReplica(r, e, m.post, c.retry), b.start(e, m.post)
			nodes[id] = m
			copies[id] = m.replica
			m.step(overlay.Tick{}, "")

			if id != ledgerNode {
				m.step(overlay.Join{Contact: overlay.Peer{ID: ledgerNode}}, "")
			}

			return m
		})
	}

	r.RunFor(2 * time.Second)

	r.Lossy(true)
	if c.dies {
		r.Crash(bystander)
	}

	if err := b.transfer(); err != nil {
		return err
	}
	if err := copies.converge(r, 1|4, false); err != nil {
		return err
	}

	lacks := func(id machine.NodeID) bool { return r.Up(id) && len(nodes[id].delivered) < 2 }
	r.RunUntil(func() bool { return !slices.ContainsFunc(r.Nodes(), lacks) }, 20*time.Second)

	for _, id := range r.Nodes() {
		if got := nodes[id].delivered; r.Up(id) && (len(got) != 2 || got[0] == got[1]) {
			return fmt.Errorf("%v has delivered %q", id, got)
		}
	}

	return nil
}

// member is a node of the composition.
type member struct {
	run       *run
	env       *env
	overlay   *overlay.Machine
	replica   *replicaHost
	bank      func(machine.NodeID, packet)
	packets   *[]packet // what all nodes have sent over the overlay; a payload is an index
	wake      time.Duration
	delivered []string
}

func (m *member) post(to machine.NodeID, p packet) {
	*m.packets = append(*m.packets, p)
	m.step(overlay.Send{To: overlay.Peer{ID: to}, Payload: binary.AppendUvarint(nil, uint64(len(*m.packets)-1))}, p.kind)
}

func (m *member) Receive(from machine.NodeID, p packet) {
	m.step(overlay.Receive{From: overlay.Peer{ID: from}, Packet: p.body.(overlaytest.Packet)}, "")
}

// step names the packets that it sends by what they carry, if that is given.
func (m *member) step(in overlay.Input, carried string) {
	for _, e := range m.overlay.Step(m.env.Now(), in, nil) {
		switch e := e.(type) {
		case overlay.Transmit:
			kind := overlay.FirstKind(e.Packet)
			name := kind.String()
			if kind == overlay.KindDirect && carried != "" {
				name = carried
			}

			m.env.Send(e.To.ID, packet{name, overlaytest.Packet(e.Packet)})
		case overlay.Wake:
			m.wake = e.At
			m.env.After(e.At-m.env.Now(), func() {
				if m.wake == e.At {
					m.step(overlay.Tick{}, "")
				}
			})
		case overlay.Refused:
			must(e.Err)
		case overlay.Up:
			m.replica.step(replica.PeerUp{ID: e.Peer.ID, Incarnation: 1}) // no node restarts
		case overlay.Down:
			m.replica.step(replica.PeerDown{ID: e.Peer.ID})
		case overlay.Delivered:
			m.delivered = append(m.delivered, string(e.Payload))
			m.run.Reached(m.env.ID(), string(e.Payload))
		case overlay.Received:
			index, _ := binary.Uvarint(e.Payload)
			p := (*m.packets)[index]
			if message, is := p.body.(replicaMessage); is {
				m.replica.receive(e.From.ID, message)
			} else {
				m.bank(e.From.ID, p)
			}
		}
	}
}

func TestComposition(t *testing.T) {
	t.Parallel()
	survives(t, "hyparview", depths{1, 2, 1}, composition{}.scenario())
	survives(t, "hyparview-node-dies", depths{1, 2, 1}, composition{dies: true}.scenario())
	survives(t, "full-mesh", depths{1, 2, 1}, composition{membership: overlay.FullMesh}.scenario())
}

func TestCompositionWithPlantedFaults(t *testing.T) {
	t.Parallel()
	breaks(t, "replicas send nothing again", composition{membership: overlay.FullMesh, retry: time.Hour}.scenario(), "holds", "delta")
}
