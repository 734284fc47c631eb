package deltasync

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/crdt"
)

// Mode says what travels over which links. All nodes must have the same.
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
	// Incarnation must be greater in each run of the node.
	Incarnation machine.Incarnation
	// State is the replica, which is not nil. The host may read and change it between steps, and reports each
	// change by Changed.
	State L
	// Coder makes the coder for one direction of a link.
	Coder func() Coder[L]
	Mode  Mode
}

// Input is [Up], [Down], [Received], [Changed] or [Tick].
type Input interface{ input() }

type (
	// Up says that Peer has become a neighbour.
	Up struct{ Peer machine.NodeID }
	// Down says that Peer is no neighbour any more.
	Down struct{ Peer machine.NodeID }
	// Received brings a frame. Frames of nodes that are not neighbours are ignored.
	Received struct {
		From  machine.NodeID
		Frame []byte
	}
	// Changed brings the delta of a change that the host has made to the state.
	Changed[L any] struct{ Delta L }
	// Tick says that a period has passed.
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
		// Entries is how many entries the batches have that end in this frame. It is for statistics.
		Entries int
	}
	// Joined says that the state has grown by Novelty, which must not be changed.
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
	ErrMalformed = errors.New("deltasync: malformed frame: check that both nodes use the same type and coder")
	// ErrTooLarge means that a batch or a digest has more than MaxRecord bytes.
	ErrTooLarge = errors.New("deltasync: a batch or digest exceeds 64 MiB: divide the state among several variables")
)

// The kinds of records that a channel carries.
const (
	recordPosition = iota + 1 // the sender's place in the tree
	recordWant                // a digest: send what it lacks, and batches from then on
	recordStop                // send no more batches
	recordFirst               // the first batch of a new coder
	recordBatch               // a later one
	recordEnd                 // that coder is not used again
)

// link is what a node keeps for a neighbour. All of it ends when either side begins a new epoch.
type link[L any] struct {
	peer machine.NodeID
	channel
	told, heard position

	asked   bool     // this node has asked for batches
	decoder Coder[L] // nil before the first batch
	wanted  bool     // the peer has asked, and waits for its first batch
	digest  []byte   // of the peer, while wanted
	encoder Coder[L] // not nil while the peer gets batches
}

// novelty is something new that waits for the next tick.
type novelty[L any] struct {
	delta L
	from  machine.NodeID
}

// Machine synchronises one replica. It is not safe for concurrent use.
type Machine[L crdt.Lattice[L]] struct {
	cfg       Config[L]
	links     []*link[L] // sorted by peer
	novelties []novelty[L]
	tree      tree
	ticks     uint64
	epochs    uint64
}

var _ machine.Machine[Input, Effect] = (*Machine[*crdt.GCounter])(nil)

// New returns a machine without neighbours.
func New[L crdt.Lattice[L]](cfg Config[L]) *Machine[L] {
	return &Machine[L]{cfg: cfg, tree: tree{root: cfg.Self}}
}

// Step implements machine.Machine. The machine measures time in ticks, and ignores the clock.
func (m *Machine[L]) Step(_ time.Duration, in Input, out []Effect) []Effect {
	switch in := in.(type) {
	case Up:
		if i, ok := m.find(in.Peer); !ok {
			m.links = slices.Insert(m.links, i, &link[L]{peer: in.Peer})
			m.begin(m.links[i])
			out = m.flush(m.links[i], out)
		}
	case Down:
		if i, ok := m.find(in.Peer); ok {
			m.links = slices.Delete(m.links, i, i+1)
			out = m.place(out)
		}
	case Received:
		if i, ok := m.find(in.From); ok {
			out = m.receive(m.links[i], in.Frame, out)
		}
	case Changed[L]:
		if !in.Delta.IsEmpty() {
			m.novelties = append(m.novelties, novelty[L]{in.Delta, m.cfg.Self})
		}
	case Tick:
		out = m.tick(out)
	default:
		panic(fmt.Sprintf("deltasync: a machine of %T cannot take %T", m.cfg.State, in))
	}
	return out
}

func (m *Machine[L]) find(peer machine.NodeID) (int, bool) {
	return slices.BinarySearchFunc(m.links, peer, func(l *link[L], p machine.NodeID) int { return cmp.Compare(l.peer, p) })
}

// begin forgets all about a link. The peer does the same when it sees the new epoch.
func (m *Machine[L]) begin(l *link[L]) {
	m.epochs++
	m.reset(l, epoch{m.cfg.Incarnation, m.epochs}, epoch{})
}

func (m *Machine[L]) reset(l *link[L], mine, theirs epoch) {
	*l = link[L]{peer: l.peer, channel: channel{mine: mine, theirs: theirs, progress: m.ticks, urgent: true}}
}

func (m *Machine[L]) flush(l *link[L], out []Effect) []Effect { return l.send(l.peer, m.ticks, out) }

func (m *Machine[L]) receive(l *link[L], b []byte, out []Effect) []Effect {
	f, err := decodeFrame(b)
	if err != nil {
		return append(out, Failed{l.peer, err})
	}
	order := f.from.compare(l.theirs)
	if order < 0 {
		return out
	}
	moved := order > 0
	if moved {
		m.reset(l, l.mine, f.from)
	}
	records, err := l.take(f, m.ticks)
	for _, r := range records {
		if err != nil {
			break
		}
		moved = moved || r[0] == recordPosition
		out, err = m.apply(l, r[0], r[1:], out)
	}
	if err != nil {
		// The answer waits for the next tick, so that two nodes that disagree do not keep each other busy.
		m.begin(l)
		return append(out, Failed{l.peer, err})
	}
	if moved {
		out = m.place(out)
	}
	return m.flush(l, out)
}

func (m *Machine[L]) apply(l *link[L], kind byte, body []byte, out []Effect) (_ []Effect, err error) {
	switch kind {
	case recordPosition:
		l.heard, err = decodePosition(body)
	case recordWant:
		l.wanted, l.digest, l.encoder = true, body, nil
	case recordStop:
		l.wanted, l.digest, l.encoder = false, nil, nil
		l.write(recordEnd, nil, 0)
	case recordEnd:
		l.decoder = nil
	case recordFirst, recordBatch:
		if kind == recordFirst {
			l.decoder = m.cfg.Coder()
		}
		if l.decoder == nil {
			return out, fmt.Errorf("%w: a batch comes before the first", ErrMalformed)
		}
		delta, err := l.decoder.Decode(body)
		if err != nil {
			return out, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		if news := m.cfg.State.Join(delta); !news.IsEmpty() {
			m.novelties = append(m.novelties, novelty[L]{news, l.peer})
			out = append(out, Joined[L]{news})
		}
	default:
		err = fmt.Errorf("%w: a record of kind %d", ErrMalformed, kind)
	}
	return out, err
}

func (m *Machine[L]) tick(out []Effect) []Effect {
	m.ticks++
	for _, l := range m.links {
		if l.stuck(m.ticks) {
			m.begin(l)
		}
	}
	m.tree.forget(m.ticks)
	out = m.place(out)
	for _, l := range m.links {
		if l.theirs == (epoch{}) {
			l.owed = true // greet it again
		} else if err := errors.Join(m.ask(l), m.serve(l)); err != nil {
			m.begin(l)
			out = append(out, Failed{l.peer, err})
		}
		l.due(m.ticks)
		out = m.flush(l, out)
	}
	m.novelties = nil
	return out
}

// ask tells the peer whether this node wants batches over the link, if that has changed.
func (m *Machine[L]) ask(l *link[L]) error {
	want := m.cfg.Mode == Flood || m.cfg.Mode == Tree && m.tree.uses(l.peer, l.heard)
	if want == l.asked {
		return nil
	}
	if l.asked = want; !want {
		l.write(recordStop, nil, 0)
		return nil
	}
	return l.writeLarge(recordWant, m.cfg.State.Digest(), 0)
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
		defer l.write(recordEnd, nil, 0)
		return l.writeLarge(recordFirst, body, entries)
	case l.wanted:
		lacking, err := m.cfg.State.Since(l.digest)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		l.wanted, l.digest, l.encoder = false, nil, m.cfg.Coder()
		kind, deltas = recordFirst, []L{lacking}
	case l.encoder != nil:
		for _, n := range m.novelties {
			if n.from != l.peer {
				deltas = append(deltas, n.delta)
			}
		}
	}
	if len(deltas) == 0 {
		return nil
	}
	body, entries := l.encoder.Append(nil, deltas)
	return l.writeLarge(kind, body, entries)
}
