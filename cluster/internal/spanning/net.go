package spanning

import (
	"cmp"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file has a node's links to all its neighbours. Each link has a channel (channel.go) and the user's own state. Net passes the
// records (messages) that arrive to the user, except for route advertisements (a neighbour's root and depth), from which it builds
// the tree (tree.go). After an error, or if a peer acknowledges too little, the link begins a new epoch (a numbered session of its
// channel), and both ends discard their state for it.

var (
	// ErrMalformed means that a neighbour has sent something that cannot be read.
	ErrMalformed = errors.New("malformed frame: check that both nodes use the same types and coders")
	// ErrTooLarge means that a record has more than MaxRecord bytes.
	ErrTooLarge = errors.New("a batch or digest exceeds 64 MiB: divide the state among several variables")
)

// RecordPosition is the kind of the record that advertises its sender's root and depth. Greater kinds belong to the user of a [Net].
const RecordPosition = 1

// Link is what a node keeps for a neighbour. All of it is discarded when either side begins a new epoch.
type Link[S any] struct {
	Peer  machine.NodeID
	State S
	channel
	advertised, peerAdvertised advertisement
}

// Open reports whether the peer has answered. Nothing may be written before.
func (l *Link[S]) Open() bool { return l.peerEpoch != epoch{} }

// Backlog is how many bytes the peer has not acknowledged.
func (l *Link[S]) Backlog() int { return l.backlog }

// Net holds the links of one node. Set its fields before the first call. Its callbacks are called synchronously from its methods.
type Net[S any] struct {
	// Name ranks the node in the election of the root: the node with the smallest name becomes the root. It may change. With 0
	// the node builds no tree.
	Name machine.NodeID
	// Incarnation must be greater at each start of the node.
	Incarnation machine.Incarnation
	// Toll, which may be nil, returns the depth penalty: the extra hops that count for a path to a root through this node.
	Toll func(root machine.NodeID) uint64

	// Take receives each record, once and in order. Serve writes the records that are due at a tick. An error from either resets
	// the link.
	Take  func(l *Link[S], kind byte, body []byte) error
	Serve func(l *Link[S]) error
	// Ended, which may be nil, is called before the State of a link is dropped.
	Ended func(l *Link[S])
	// Send sends a frame. entries counts the entries of the batches that end in it, for statistics.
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

// Up adds a new neighbour.
func (n *Net[S]) Up(peer machine.NodeID) {
	if i, ok := n.find(peer); !ok {
		n.links = slices.Insert(n.links, i, &Link[S]{Peer: peer})
		n.beginEpoch(n.links[i])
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

// beginEpoch resets a link, and starts a new epoch. The peer also resets the link when it sees the new epoch.
func (n *Net[S]) beginEpoch(l *Link[S]) {
	n.epochs++
	n.reset(l, epoch{n.Incarnation, n.epochs}, epoch{})
}

func (n *Net[S]) reset(l *Link[S], localEpoch, peerEpoch epoch) {
	if n.Ended != nil {
		n.Ended(l)
	}
	*l = Link[S]{Peer: l.Peer, channel: channel{localEpoch: localEpoch, peerEpoch: peerEpoch, progressAt: n.ticks, ackUrgent: true}}
}

// Flush sends what was written to a link, as far as its window allows.
func (n *Net[S]) Flush(l *Link[S]) {
	l.send(n.ticks, func(frame []byte, entries int) { n.Send(l.Peer, frame, entries) })
}

// Receive handles a frame. It returns the link, which the caller flushes, or nil if the frame was dropped.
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

	order := f.from.compare(l.peerEpoch)
	if order < 0 {
		return nil
	}

	routeChanged := order > 0
	if routeChanged {
		n.reset(l, l.localEpoch, f.from)
	}

	records, err := l.receive(f, n.ticks)
	for i := 0; i < len(records) && err == nil; i++ {
		if kind, body := records[i][0], records[i][1:]; kind == RecordPosition {
			routeChanged = true
			l.peerAdvertised, err = decodeAdvertisement(body)
		} else {
			err = n.Take(l, kind, body)
		}
	}

	if err != nil {
		// The answer waits for the next tick, so that two nodes that disagree do not keep each other busy.
		n.beginEpoch(l)
		n.Failed(from, err)
		return nil
	}

	if routeChanged {
		n.chooseParent()
	}

	return l
}

// Tick signals that a period has passed.
func (n *Net[S]) Tick() {
	n.ticks++
	for _, l := range n.links {
		if l.isStuck(n.ticks) {
			n.beginEpoch(l)
		}
	}

	n.tree.expireLost(n.ticks)
	n.chooseParent()

	for _, l := range n.links {
		if !l.Open() {
			l.ackPending = true // send the initial frame again
		} else if err := n.Serve(l); err != nil {
			n.beginEpoch(l)
			n.Failed(l.Peer, err)
		}

		l.markDue(n.ticks)
		n.Flush(l)
	}
}
