package synccount

import (
	"cmp"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/replica"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file runs replica.Machine, by which silos replicate variables, as a node of the simulation. It decodes each message
// that the machine sends, to count its entries and its other bytes.

// tick is how often a silo tells its machine the time.
const tick = 50 * time.Millisecond

// linger is how long what silos send is still counted when all have everything, so that late duplicates count.
const linger = 2 * time.Second

var variable = wire.NewID("sync", "")

// replicator is a node that runs the machine of silos, with its default settings. It is the machine's only object, too.
type replicator[L crdt.Lattice[L]] struct {
	nodeEnv[L, []byte]
	machine *replica.Machine
	fail    func(error) // ignores nil
	carried func(L)
}

// ours returns what silos send.
func (w workload[L]) ours(net network) (traffic, error) {
	var failed error
	net.linger = linger

	sent, err := simulate(w, net, func(p nodeEnv[L, []byte]) node[L, []byte] {
		r := &replicator[L]{nodeEnv: p, carried: w.carried, fail: func(err error) { failed = cmp.Or(failed, err) }}
		r.machine = replica.New(replica.Config{
			Self: p.ID(), Incarnation: 1, Open: func(wire.ID) (replica.Object, error) { return r, nil },
			Empty: func(wire.ID) replica.Object {
				return &replicator[L]{nodeEnv: nodeEnv[L, []byte]{codec: p.codec, state: crdt.EmptyState(p.codec)}}
			},
		})

		p.After(0, func() { // when all nodes exist
			for _, n := range p.neighbours {
				r.step(replica.PeerUp{ID: n, Incarnation: 1})
			}
		})

		p.Every(tick, func() { r.step(replica.Tick{}) })
		return r
	})

	return sent, cmp.Or(failed, err)
}

func (r *replicator[L]) wrote(delta L) {
	r.step(replica.Local{Key: variable, Novelty: r.encode(delta)})
}

// Receive implements sim.Handler.
func (r *replicator[L]) Receive(from machine.NodeID, m []byte) {
	r.step(replica.Received{From: from, Incarnation: 1, Message: m})
}

func (r *replicator[L]) step(in replica.Input) {
	for _, e := range r.machine.Step(r.Now(), in, nil) {
		switch e := e.(type) {
		case replica.Send:
			r.count(e.Message)
			r.Send(e.To, e.Message)
		case replica.Log:
			r.Append(nil, func() { r.step(replica.Logged{Ticket: e.Ticket}) })
		case replica.Failed:
			r.fail(e.Err)
		}
	}
}

func (r *replicator[L]) count(message []byte) {
	c, err := replica.ContentsOf(message)
	r.fail(err)

	switch {
	case len(c.Deltas) > 0:
		r.sent.carrying++
	case c.Announcements > 0:
		r.sent.announcing++
	case c.Acknowledgement:
		r.sent.acks++
	case c.Note:
		r.sent.notes++
	case c.Comparison:
		r.sent.comparisons++
	}

	r.sent.announcements += c.Announcements
	r.sent.metadata += len(message)
	for _, b := range c.Deltas {
		delta, err := r.codec.Decode(b)
		r.fail(err)
		r.sent.entries += delta.Size()
		r.sent.metadata -= len(b)

		if r.carried != nil {
			r.carried(delta)
		}
	}
}

func (r *replicator[L]) encode(delta L) []byte {
	if delta.IsEmpty() {
		return nil
	}
	return r.codec.Append(nil, delta)
}

func (r *replicator[L]) State() []byte  { return r.codec.Append(nil, r.state) }
func (r *replicator[L]) Digest() []byte { return r.state.Digest() }

func (r *replicator[L]) Hash() uint64 {
	if r.state.IsEmpty() {
		return 0
	}
	return r.state.Hash()
}

func (r *replicator[L]) Join(b []byte) ([]byte, error) {
	delta, err := r.codec.Decode(b)
	if err != nil {
		return nil, err
	}
	return r.encode(r.state.Join(delta)), nil
}

func (r *replicator[L]) Since(digest []byte) ([]byte, error) {
	if len(digest) == 0 {
		return r.State(), nil
	}
	delta, err := r.state.Since(digest)
	return r.encode(delta), err
}
