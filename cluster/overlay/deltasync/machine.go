package deltasync

import (
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/spanning"
	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/crdt"
)

// This file decides which batches cross which link. A spanning.Net owns the links and the tree. It delivers records once and
// in order, and calls ask and serve for each link at each tick. The two directions of a link are independent.
//
// The receiver sends recordWant with its digest (a summary of its state). The sender answers with recordFirst, which has what the
// digest lacks and begins a new coder. Each later tick sends the novelties (the parts of deltas that were new to this node) as a
// recordBatch. recordStop ends the batches, and the sender confirms with recordEnd: the receiver keeps its decoder until then, for
// the batches that are in flight.
//
// Novelties are dropped after each tick. A neighbour that was not receiving batches then gets those changes with the next
// recordFirst. If a link fails, both ends forget its Link.State, and so begin again with digests.

const (
	// MaxRecord is the maximum size of a batch or a digest, in bytes.
	MaxRecord = spanning.MaxRecord
	// MaxFrame is the maximum size of a frame, in bytes.
	MaxFrame = spanning.MaxFrame
)

// Mode selects which data is sent over which links. All nodes must use the same mode.
type Mode uint8

const (
	// Tree sends novelties over a spanning tree. Each change crosses n − 1 links.
	Tree Mode = iota
	// Flood sends novelties over all links. Changes arrive sooner, and cross nearly every link.
	Flood
	// State sends the whole state over all links in every period. It is there for comparison.
	State
)

// Config describes one node.
type Config[L crdt.Lattice[L]] struct {
	Self machine.NodeID
	// Incarnation must be greater at each start of the node.
	Incarnation machine.Incarnation
	// State is the replica, which is not nil. The host may read and change it between steps, and reports each
	// change by Changed.
	State L
	// Coder creates the coder for one direction of a link.
	Coder func() Coder[L]
	Mode  Mode
}

// Input is [Up], [Down], [Received], [Changed] or [Tick].
type Input interface{ input() }

type (
	// Up reports that Peer has become a neighbour.
	Up struct{ Peer machine.NodeID }
	// Down reports that Peer is no longer a neighbour.
	Down struct{ Peer machine.NodeID }
	// Received carries a frame. Frames of nodes that are not neighbours are ignored.
	Received struct {
		From  machine.NodeID
		Frame []byte
	}
	// Changed carries the delta of a change that the host has made to the state.
	Changed[L any] struct{ Delta L }
	// Tick reports that a period has passed.
	Tick struct{}
)

func (Up) input()         {}
func (Down) input()       {}
func (Received) input()   {}
func (Changed[L]) input() {}
func (Tick) input()       {}

// Effect is [Send], [Joined] or [Failed].
type Effect interface{ effect() }

type (
	// Send asks the host to send a frame of at most [MaxFrame] bytes.
	Send struct {
		To    machine.NodeID
		Frame []byte
		// Entries is the number of entries in the batches that end in this frame. It is for statistics.
		Entries int
	}
	// Joined reports that the state has grown by Novelty, which must not be changed.
	Joined[L any] struct{ Novelty L }
	// Failed reports a fault on the link to Peer. The machine recovers by itself, unless the fault repeats.
	Failed struct {
		Peer machine.NodeID
		Err  error // wraps ErrMalformed or ErrTooLarge
	}
)

func (Send) effect()      {}
func (Joined[L]) effect() {}
func (Failed) effect()    {}

var (
	// ErrMalformed means that a neighbour has sent something that cannot be read.
	ErrMalformed = spanning.ErrMalformed
	// ErrTooLarge means that a batch or a digest has more than MaxRecord bytes.
	ErrTooLarge = spanning.ErrTooLarge
)

// The kinds of records that a channel carries.
const (
	recordWant  = spanning.RecordPosition + 1 + iota // a digest: send what it lacks, and batches from then on
	recordStop                                       // send no more batches
	recordFirst                                      // the first batch of a new coder
	recordBatch                                      // a later batch
	recordEnd                                        // that coder is not used again
)

type link[L any] = spanning.Link[batches[L]]

// batches is the state of both directions of a link.
type batches[L any] struct {
	asked   bool     // this node has asked for batches
	decoder Coder[L] // nil before the first batch
	wanted  bool     // the peer has asked, and waits for its first batch
	digest  []byte   // the peer's digest, while wanted is set
	encoder Coder[L] // not nil while the peer gets batches
}

// novelty is a new part of the state that waits to be sent at the next tick.
type novelty[L any] struct {
	delta L
	from  machine.NodeID
}

// Machine synchronises one replica. It is not safe for concurrent use.
type Machine[L crdt.Lattice[L]] struct {
	cfg       Config[L]
	net       spanning.Net[batches[L]]
	novelties []novelty[L]
	out       []Effect // the effects of the current step
}

var _ machine.Machine[Input, Effect] = (*Machine[*crdt.GCounter])(nil)

// New returns a machine without neighbours.
func New[L crdt.Lattice[L]](cfg Config[L]) *Machine[L] {
	m := &Machine[L]{cfg: cfg}
	m.net = spanning.Net[batches[L]]{
		Incarnation: cfg.Incarnation,
		Take:        m.apply,
		Serve:       func(l *link[L]) error { return errors.Join(m.ask(l), m.serve(l)) },
		Send:        func(to machine.NodeID, frame []byte, entries int) { m.out = append(m.out, Send{to, frame, entries}) },
		Failed:      func(peer machine.NodeID, err error) { m.out = append(m.out, Failed{peer, err}) },
	}

	if cfg.Mode == Tree {
		m.net.Name = cfg.Self
	}

	return m
}

// Step implements machine.Machine. The machine measures time in ticks, and ignores the clock.
func (m *Machine[L]) Step(_ time.Duration, in Input, out []Effect) []Effect {
	m.out = out
	switch in := in.(type) {
	case Up:
		m.net.Up(in.Peer)
	case Down:
		m.net.Down(in.Peer)
	case Received:
		if l := m.net.Receive(in.From, in.Frame); l != nil {
			m.net.Flush(l)
		}
	case Changed[L]:
		if !in.Delta.IsEmpty() {
			m.novelties = append(m.novelties, novelty[L]{in.Delta, m.cfg.Self})
		}
	case Tick:
		m.net.Tick()
		m.novelties = nil
	default:
		panic(fmt.Sprintf("deltasync: a machine of %T cannot take %T", m.cfg.State, in))
	}

	out = m.out
	m.out = nil
	return out
}

// apply handles one record from a neighbour. The spanning.Net calls it, in the order in which the records were written.
func (m *Machine[L]) apply(l *link[L], kind byte, body []byte) (err error) {
	switch kind {
	case recordWant:
		l.State.wanted = true
		l.State.digest = body
		l.State.encoder = nil
	case recordStop:
		l.State.wanted = false
		l.State.digest = nil
		l.State.encoder = nil
		l.Write(recordEnd, nil, 0)
	case recordEnd:
		l.State.decoder = nil
	case recordFirst, recordBatch:
		if kind == recordFirst {
			l.State.decoder = m.cfg.Coder()
		}

		if l.State.decoder == nil {
			return fmt.Errorf("%w: a batch comes before the first", ErrMalformed)
		}

		delta, err := l.State.decoder.Decode(body)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}

		if added := m.cfg.State.Join(delta); !added.IsEmpty() {
			m.novelties = append(m.novelties, novelty[L]{added, l.Peer})
			m.out = append(m.out, Joined[L]{added})
		}
	default:
		err = fmt.Errorf("%w: a record of kind %d", ErrMalformed, kind)
	}

	return err
}

// ask tells the peer whether this node wants batches over the link, if that has changed. In the mode Tree it wants them if the link
// is in the tree, or if its ends report different roots (Apart).
func (m *Machine[L]) ask(l *link[L]) error {
	want := m.cfg.Mode == Flood || m.cfg.Mode == Tree && (m.net.InTree(l) || m.net.Apart(l))
	if want == l.State.asked {
		return nil
	}

	l.State.asked = want
	if !want {
		l.Write(recordStop, nil, 0)
		return nil
	}

	return l.WriteLarge(recordWant, m.cfg.State.Digest(), 0)
}

// serve writes this period's batch for the peer, if it gets one.
func (m *Machine[L]) serve(l *link[L]) error {
	var deltas []L
	kind := byte(recordBatch)
	switch {
	case m.cfg.Mode == State:
		if m.cfg.State.IsEmpty() {
			return nil
		}

		body, entries := m.cfg.Coder().Append(nil, []L{m.cfg.State})
		defer l.Write(recordEnd, nil, 0)

		return l.WriteLarge(recordFirst, body, entries)
	case l.State.wanted:
		missingDelta, err := m.cfg.State.Since(l.State.digest)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}

		l.State.wanted, l.State.digest, l.State.encoder = false, nil, m.cfg.Coder()
		kind = recordFirst
		deltas = []L{missingDelta}
	case l.State.encoder != nil:
		for _, n := range m.novelties {
			if n.from != l.Peer {
				deltas = append(deltas, n.delta)
			}
		}
	}

	if len(deltas) == 0 {
		return nil
	}

	body, entries := l.State.encoder.Append(nil, deltas)
	return l.WriteLarge(kind, body, entries)
}
