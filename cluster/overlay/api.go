package overlay

import (
	"errors"
	"fmt"
	"hash/fnv"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file has the package's two interfaces. Applications call an Overlay, and get its Events. A host (package host or
// overlaytest) turns those calls, arriving packets and timers into Inputs of Machine.Step, and carries out the Effects.

// Peer identifies a node and gives its address. The simulator needs no address.
type Peer struct {
	ID   machine.NodeID `json:"id,string"`
	Addr string         `json:"addr,omitempty"`
}

func (p Peer) String() string {
	if p.Addr != "" {
		return p.Addr
	}
	return p.ID.String()
}

// Group identifies the nodes that are interested in the same broadcasts.
type Group uint64

// Everybody is the group of all nodes. Its links are those of the membership.
const Everybody Group = 0

// GroupNamed returns the group of a name: a hash that is the same on all nodes.
func GroupNamed(name string) Group {
	h := fnv.New64a()
	h.Write([]byte(name))
	return Group(max(h.Sum64(), 1))
}

// Sender is one incarnation of a node that broadcasts.
type Sender struct {
	Node machine.NodeID
	Run  machine.Incarnation
}

// Span identifies the broadcasts First to Last of a sender in one group. They are numbered from 1.
type Span struct {
	Sender
	First, Last uint64
	// Hops is how many links the broadcast Last crossed on its way to the node that reports the span.
	Hops int
}

func (s Span) String() string {
	if s.First == s.Last {
		return fmt.Sprintf("%v%v:%d", s.Node, s.Run, s.First)
	}
	return fmt.Sprintf("%v%v:%d-%d", s.Node, s.Run, s.First, s.Last)
}

// Overlay is a running node, whatever its membership is. Events go to a function that its host is given.
// No method waits for the network.
type Overlay interface {
	// Self returns the id and address by which other nodes know this node.
	Self() Peer
	// Join joins the overlay of a contact, and keeps trying until it answers. With Static it adds a neighbour.
	Join(contact Peer) error
	// Leave notifies the neighbours and drops all links. The node ignores all other nodes until it joins again.
	Leave() error
	// Members lists this node and the nodes that it knows, sorted by id. With HyParView that is a sample, which may name nodes
	// that are gone. With the other memberships it is the neighbours.
	Members() []Peer
	// Neighbours lists the nodes that this one has links to in a group, sorted by id.
	Neighbours(g Group) []Peer
	// Send sends a payload to one node. It may be lost, duplicated or reordered. Clients and static nodes send only to
	// neighbours.
	Send(to Peer, payload []byte) error
	// Broadcast sends a payload to all subscribers of a group, this node included, which must be a subscriber. It returns ErrBusy
	// if the broadcasts of the last two seconds fill Config.RetainBytes.
	Broadcast(g Group, payload []byte) error
	// Subscribe and Unsubscribe begin and end this node's interest in a group. A node cannot leave Everybody.
	Subscribe(g Group) error
	Unsubscribe(g Group) error
	// SetHook adds or replaces the hook with the given name. A nil hook removes it.
	SetHook(name string, h Hook) error
	// Partition drops all messages from and to the nodes. It replaces the previous partition, so a call without nodes heals it.
	Partition(nodes ...machine.NodeID) error
	// ReportTo makes this node report its links to a monitor, and carry out the monitor's repair orders.
	ReportTo(monitor Peer) error
	// Snapshots returns the snapshots that this node has kept as a monitor, oldest first.
	Snapshots() []Snapshot
	// Stats returns this node's counters.
	Stats() Stats
}

// Driver gives an input to a machine, and returns the error of a [Refused]. Hosts embed it for the
// methods of [Overlay] that change something.
type Driver func(Input) error

// Join implements [Overlay].
func (d Driver) Join(contact Peer) error { return d(Join{contact}) }

// Leave implements [Overlay].
func (d Driver) Leave() error { return d(Leave{}) }

// Send implements [Overlay].
func (d Driver) Send(to Peer, payload []byte) error { return d(Send{to, payload}) }

// Broadcast implements [Overlay].
func (d Driver) Broadcast(g Group, payload []byte) error { return d(Broadcast{g, payload}) }

// Subscribe implements [Overlay].
func (d Driver) Subscribe(g Group) error { return d(Subscribe{g}) }

// Unsubscribe implements [Overlay].
func (d Driver) Unsubscribe(g Group) error { return d(Unsubscribe{g}) }

// SetHook implements [Overlay].
func (d Driver) SetHook(name string, h Hook) error { return d(SetHook{name, h}) }

// Partition implements [Overlay].
func (d Driver) Partition(nodes ...machine.NodeID) error { return d(Partition{nodes}) }

// ReportTo implements [Overlay].
func (d Driver) ReportTo(monitor Peer) error { return d(ReportTo{monitor}) }

// Input is an input of a [Machine]. Most inputs correspond to methods of [Overlay]. The machine copies payloads.
type Input interface{ input() }

type (
	// Tick answers a [Wake]. An extra Tick is harmless.
	Tick struct{}
	// Receive is a packet that has arrived. The transport identifies its sender.
	Receive struct {
		From   Peer
		Packet []byte
	}
	// Unreachable reports that the transport has lost its connection to a node. It saves waiting for Config.Timeout.
	Unreachable struct{ Node machine.NodeID }
	// Join is [Overlay.Join].
	Join struct{ Contact Peer }
	// Forget stops the attempts to reach a contact. An existing link to it is kept.
	Forget struct{ Contact machine.NodeID }
	// Leave is [Overlay.Leave].
	Leave struct{}
	// Send is [Overlay.Send].
	Send struct {
		To      Peer
		Payload []byte
	}
	// Broadcast is [Overlay.Broadcast].
	Broadcast struct {
		Group   Group
		Payload []byte
	}
	// Subscribe is [Overlay.Subscribe].
	Subscribe struct{ Group Group }
	// Unsubscribe is [Overlay.Unsubscribe].
	Unsubscribe struct{ Group Group }
	// SetHook is [Overlay.SetHook].
	SetHook struct {
		Name string
		Hook Hook
	}
	// Partition is [Overlay.Partition].
	Partition struct{ Nodes []machine.NodeID }
	// ReportTo is [Overlay.ReportTo].
	ReportTo struct{ Monitor Peer }
)

func (Tick) input()        {}
func (Receive) input()     {}
func (Unreachable) input() {}
func (Join) input()        {}
func (Forget) input()      {}
func (Leave) input()       {}
func (Send) input()        {}
func (Broadcast) input()   {}
func (Subscribe) input()   {}
func (Unsubscribe) input() {}
func (SetHook) input()     {}
func (Partition) input()   {}
func (ReportTo) input()    {}

// Effect is an action for the host: [Transmit], [Wake], [Refused], or an [Event] to pass on.
type Effect interface{ effect() }

// Event is an effect for the application: [Up], [Down], [Delivered], [Received], [Missed] or [Alert].
type Event interface {
	Effect
	event()
}

type (
	// Transmit is a packet with the messages that one step has for a node. [Decode] shows its messages.
	Transmit struct {
		To     Peer
		Packet []byte
	}
	// Wake asks for a [Tick] at a time. It replaces the previous Wake.
	Wake struct{ At time.Duration }
	// Refused reports that the input had no effect, and why.
	Refused struct{ Err error }

	// Up reports that a link to a neighbour works in both directions.
	Up struct {
		Group Group
		Peer  Peer
	}
	// Down reports that a link that was up has ended.
	Down struct {
		Group  Group
		Peer   Peer
		Reason Reason
	}
	// Delivered is a broadcast. Its payload is kept for other nodes, and must not be changed.
	Delivered struct {
		Group   Group
		Sender  Sender
		Number  uint64
		Hops    int // links that it has crossed; 0 at its sender
		Payload []byte
	}
	// Received is a payload that another node has sent directly to this node. The payload must not be changed.
	Received struct {
		From    Peer
		Payload []byte
	}
	// Missed reports that this node lacks broadcasts that no node keeps any more. The Span identifies broadcasts that were
	// announced, or that leave a gap in their sender's numbers. A broadcast may be reported twice, and may be one of the
	// overlay's own adverts (the internal broadcasts by which the subscribers of a group find each other). A zero Span means that
	// the node had no neighbour for about Config.Retain or longer, so it may have missed any broadcast.
	//
	// A node that kept neighbours during a long partition is told only of the gaps that it can see: it needs broadcasts of that
	// sender from before and after the gap, and it forgets a silent sender after five times Retain. The event is raised Retain
	// after the announcement, or after the broadcast that reveals the gap. An event with a zero Span is raised when the next link
	// comes up.
	Missed struct {
		Group Group
		Span  Span
	}
	// Alert reports that a monitor has found a problem, or that the problem has ended.
	Alert struct {
		Problem
		Ended bool
	}
)

func (Transmit) effect()  {}
func (Wake) effect()      {}
func (Refused) effect()   {}
func (Up) effect()        {}
func (Down) effect()      {}
func (Delivered) effect() {}
func (Received) effect()  {}
func (Missed) effect()    {}
func (Alert) effect()     {}
func (Up) event()         {}
func (Down) event()       {}
func (Delivered) event()  {}
func (Received) event()   {}
func (Missed) event()     {}
func (Alert) event()      {}

// Reason explains why a link has ended.
type Reason string

// The reasons.
const (
	Failed    Reason = "failed"    // it was silent for Config.Timeout, or its connection was lost
	Left      Reason = "left"      // one of the two nodes has left the overlay or the group
	Replaced  Reason = "replaced"  // one of the two nodes has dropped the link, for example in favour of another link
	Restarted Reason = "restarted" // the neighbour is a new process
)

// The errors of a [Refused].
var (
	ErrTooLarge      = errors.New("the payload is too large")
	ErrBusy          = errors.New("too many recent broadcasts are kept: try again in a moment, or raise RetainBytes")
	ErrNotSubscribed = errors.New("this node does not subscribe to the group: subscribe first")
	ErrNoLink        = errors.New("clients and static nodes send only to their neighbours: broadcast instead")
	ErrLeft          = errors.New("this node has left the overlay: join first")
	ErrLimit         = errors.New("a limit is reached")
	ErrBadPeer       = errors.New("a peer needs an id, and an address of at most 255 bytes")
)

// Stats counts what a node has done since its start, and what it holds now.
type Stats struct {
	Packets, Bytes int // sent
	Payloads       int // copies of broadcasts sent, excluding adverts
	Delivered      int // broadcasts
	Duplicates     int // copies received of broadcasts that the node already had, excluding adverts
	Malformed      int // packets that could not be decoded
	Retained       int // bytes of broadcasts kept now
	Senders        int // the current number of trees (one per sender), in all groups
}
