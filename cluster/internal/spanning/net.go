package spanning

import (
	"cmp"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file has a node's links to all its neighbours. Each has a channel (channel.go) and the user's own state. Net passes
// the records that arrive to the user, except for positions, from which it builds the tree (tree.go). After an error, or if
// a peer acknowledges too little, the link begins a new epoch, and both ends forget all about it.

var (
	// ErrMalformed means that a neighbour has sent something that cannot be read.
	ErrMalformed = errors.New("malformed frame: check that both nodes use the same types and coders")
	// ErrTooLarge means that a record has more than MaxRecord bytes.
	ErrTooLarge = errors.New("a batch or digest exceeds 64 MiB: divide the state among several variables")
)

// RecordPosition is the kind of the record with its sender's position in the tree. Greater kinds belong to the user of a [Net].
const RecordPosition = 1

// Link is what a node keeps for a neighbour. All of it ends when either side begins a new epoch.
type Link[S any] struct {
	Peer  machine.NodeID
	State S
	channel
	told, heard position
}

// Open says whether the peer has answered. Nothing may be written before.
func (l *Link[S]) Open() bool { return l.theirs != epoch{} }

// Backlog is how many bytes the peer has not acknowledged.
func (l *Link[S]) Backlog() int { return l.backlog }

// Net is the links of one node. Set its fields before the first call. Its functions are called inside its methods.
type Net[S any] struct {
	// Name is the node's name as a root, and the least one wins. It may change. With 0 the node builds no tree.
	Name machine.NodeID
	// Incarnation must be greater at each start of the node.
	Incarnation machine.Incarnation
	// Toll, which may be nil, is how many more hops a way to a root counts if it leads through this node.
	Toll func(root machine.NodeID) uint64

	// Take is given each record, once and in order. Serve writes what is due at a tick. An error of either begins the link anew.
	Take  func(l *Link[S], kind byte, body []byte) error
	Serve func(l *Link[S]) error
	// Ended, which may be nil, is called before the State of a link is dropped.
	Ended  func(l *Link[S])
	Send   func(to machine.NodeID, frame []byte, entries int)
	Failed func(peer machine.NodeID, err error)

	links  []*Link[S] // sorted by peer
	tree   tree
	ticks  uint64
	epochs uint64
}

// Links returns the links, sorted by peer. The slice must not be changed.
func (n *Net[S]) Links() []*Link[S] { return n.links }

func (n *Net[S]) find(peer machine.NodeID) (int, bool) {
	return slices.BinarySearchFunc(n.links, peer, func(l *Link[S], p machine.NodeID) int { return cmp.Compare(l.Peer, p) })
}

// Up takes a new neighbour.
func (n *Net[S]) Up(peer machine.NodeID) {
	if i, ok := n.find(peer); !ok {
		n.links = slices.Insert(n.links, i, &Link[S]{Peer: peer})
		n.begin(n.links[i])
		n.Flush(n.links[i])
	}
}

// Down drops a neighbour.
func (n *Net[S]) Down(peer machine.NodeID) {
	if i, ok := n.find(peer); ok {
		n.reset(n.links[i], epoch{}, epoch{})
		n.links = slices.Delete(n.links, i, i+1)
		n.chooseParent()
	}
}

// begin forgets all about a link. The peer does the same when it sees the new epoch.
func (n *Net[S]) begin(l *Link[S]) {
	n.epochs++
	n.reset(l, epoch{n.Incarnation, n.epochs}, epoch{})
}

func (n *Net[S]) reset(l *Link[S], mine, theirs epoch) {
	if n.Ended != nil {
		n.Ended(l)
	}
	*l = Link[S]{Peer: l.Peer, channel: channel{mine: mine, theirs: theirs, progress: n.ticks, urgent: true}}
}

// Flush sends what was written to a link, as far as its window allows.
func (n *Net[S]) Flush(l *Link[S]) {
	l.send(n.ticks, func(frame []byte, entries int) { n.Send(l.Peer, frame, entries) })
}

// Receive takes a frame. It returns the link, which the caller flushes, or nil if the frame was of no use.
func (n *Net[S]) Receive(from machine.NodeID, b []byte) *Link[S] {
	i, ok := n.find(from)
	if !ok {
		return nil
	}

	l := n.links[i]
	f, err := decodeFrame(b)
	if err != nil {
		n.Failed(from, err)
		return nil
	}

	order := f.from.compare(l.theirs)
	if order < 0 {
		return nil
	}

	moved := order > 0
	if moved {
		n.reset(l, l.mine, f.from)
	}

	records, err := l.take(f, n.ticks)
	for i := 0; i < len(records) && err == nil; i++ {
		if kind, body := records[i][0], records[i][1:]; kind == RecordPosition {
			moved = true
			l.heard, err = decodePosition(body)
		} else {
			err = n.Take(l, kind, body)
		}
	}

	if err != nil {
		// The answer waits for the next tick, so that two nodes that disagree do not keep each other busy.
		n.begin(l)
		n.Failed(from, err)
		return nil
	}

	if moved {
		n.chooseParent()
	}

	return l
}

// Tick says that a period has passed.
func (n *Net[S]) Tick() {
	n.ticks++
	for _, l := range n.links {
		if l.stuck(n.ticks) {
			n.begin(l)
		}
	}

	n.tree.forget(n.ticks)
	n.chooseParent()

	for _, l := range n.links {
		if !l.Open() {
			l.owed = true // greet it again
		} else if err := n.Serve(l); err != nil {
			n.begin(l)
			n.Failed(l.Peer, err)
		}

		l.due(n.ticks)
		n.Flush(l)
	}
}
