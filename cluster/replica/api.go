package replica

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the contract between a Machine and its host. The host supplies the states (Object, Config), gives each Input
// to Machine.Step, and carries out the Effects that Step returns.
//
// A neighbour, or peer, is a node that this one replicates with. Each gets an ordered stream of novelties (see Object.Join), and
// its window holds those that it has not acknowledged. A pass is one anti-entropy comparison of all variables that this node
// shares with a neighbour, and a repair sends what differs. With many replicas, novelties travel along broadcast trees, and some
// neighbours get only an announcement of a novelty's id.

// Object is the state of one variable. The machine calls it only during Step, so any code of the host that reads or changes it
// must hold the lock that guards Step. No method may retain or change its argument, and returned slices are not changed
// afterwards.
type Object interface {
	// Join merges a delta and returns the novelty: the part of the delta that the state did not hold, or nil if it held
	// everything. After an error, the state is unchanged. The delta comes from another node, so Join must be safe for any bytes.
	Join(delta []byte) (novelty []byte, err error)
	// Hash is equal for equal states and, barring collisions, different for different states. It must be cheap: a comparison
	// hashes each variable that has changed since it was last hashed.
	Hash() uint64
	// Digest summarizes what the state holds, for Since.
	Digest() []byte
	// Since returns the delta that the holder of the digest lacks, nil when it lacks nothing. An empty
	// digest is that of an empty state.
	Since(digest []byte) (delta []byte, err error)
	// State is the whole state as a delta.
	State() []byte
}

// Config names the node, connects the machine to the host's variables, and sets its limits. Self, Incarnation and
// Open must be set.
type Config struct {
	Self        machine.NodeID
	Incarnation machine.Incarnation

	// Open returns the object of a variable that the machine does not know yet: an empty one, or what the host has loaded. It is
	// called once for each key, until Evicted. An error refuses the variable, for example because its kind is not known here, and
	// is reported as Failed.
	Open func(key wire.ID) (Object, error)
	// Empty returns an empty object of the variable's type that belongs to no variable. With it, repairs leave out deltas that
	// are already in flight. Default: they leave out nothing.
	Empty func(key wire.ID) Object
	// Shares reports whether this node and peer both hold the variable. The answers are cached until the next Replaced, or change
	// of neighbours. Novelties and repairs of unshared variables are neither sent nor accepted. Default: every variable is shared
	// with every neighbour.
	Shares func(key wire.ID, peer machine.NodeID) bool
	// Fetching reports whether the host itself is fetching everything that this node lacks from a neighbour. Nothing is compared
	// with that neighbour in the meantime, because comparisons would transfer the same data again. Fetching must eventually
	// return false, even if the host's fetch fails. Default: never.
	Fetching func(peer machine.NodeID) bool

	// Window bounds the novelties that wait for one neighbour's acknowledgement, in bytes. Beyond it they are dropped and
	// repaired later: larger windows ride out longer interruptions without a repair and cost memory for each neighbour that is
	// unreachable. Default 4 MiB.
	Window int
	// MaxMessage is the size in bytes up to which novelties, digests and repairs are batched into one message. Default 256 KiB.
	MaxMessage int
	// MaxDelta is the size in bytes that one variable's delta or digest may have: a little less than the transport's limit. The
	// host transfers larger deltas itself: see Large. A larger digest is reported as Failed with a *TooLargeError. Default 3 MiB.
	MaxDelta int
	// MaxDeltaTo, if set, returns the limit that replaces MaxDelta for the deltas that go to one neighbour.
	MaxDeltaTo func(peer machine.NodeID) int
	// MaxPage is the size in bytes up to which keys and hashes are batched into one message. Default 128 KiB.
	MaxPage int
	// Retry is how long the machine waits for an answer or an acknowledgement before it retransmits; the wait doubles up to 16
	// times this while none comes. Announcements wait for half of it. Default 500 ms.
	Retry time.Duration
	// AntiEntropy is the time in which one pass over everything is made with each neighbour. It costs one Hash of every variable
	// that has changed since the last one, and one message if nothing differs. Kinds that differ, or of which more than a few
	// thousand variables have changed, cost half a byte of traffic for each variable. A variable whose novelties are travelling
	// along trees is repaired only when two passes in a row find a difference, and with about two neighbours at a time. Default
	// 10 s; negative: never.
	AntiEntropy time.Duration
}

func (c Config) withDefaults() Config {
	if c.Shares == nil {
		c.Shares = func(wire.ID, machine.NodeID) bool { return true }
	}

	set := func(field *int, value int) {
		if *field <= 0 {
			*field = value
		}
	}

	set(&c.Window, 4<<20)
	set(&c.MaxMessage, 256<<10)
	set(&c.MaxDelta, 3<<20)

	if c.Fetching == nil {
		c.Fetching = func(machine.NodeID) bool { return false }
	}
	if c.MaxDeltaTo == nil {
		c.MaxDeltaTo = func(machine.NodeID) int { return c.MaxDelta }
	}

	set(&c.MaxPage, 128<<10)
	if c.Retry <= 0 {
		c.Retry = 500 * time.Millisecond
	}
	if c.AntiEntropy == 0 {
		c.AntiEntropy = tuning.Get().AntiEntropy
	}

	return c
}

// Input is an event that the host passes to Machine.Step.
type Input interface{ input() }

type (
	// Local is a write made on this node: already joined into the variable's object, and durable. An empty novelty is ignored.
	Local struct {
		Key     wire.ID
		Novelty []byte
		// Spare means that the novelty is redundant: the neighbours usually get it another way, too. A busy stream batches such
		// novelties into one message. That delays each by at most 25 ms and one Tick. If more than two neighbours hold the variable,
		// they are sent only announcements.
		Spare bool
	}
	// Applied holds deltas that this node has read from a log that all neighbours also apply. They are in the order of the log,
	// and include all deltas of each of their positions. A neighbour is sent only the deltas that it has not reached within half
	// of Config.Retry. The machine retains the list. It does not infer from the list that objects have changed: see Machine.Add.
	Applied struct{ Deltas []Delta }
	// Omitted reports that this node has skipped a delta at a position of the replicated log. It must come before the Applied of that
	// position, or of a later one. Neighbours then send their deltas of that kind up to that position.
	Omitted struct {
		Kind string
		Pos  uint64
	}
	// Received is a message from another node's machine, and that node's incarnation. Messages may be lost, duplicated, delayed
	// and reordered.
	Received struct {
		From        machine.NodeID
		Incarnation machine.Incarnation
		Message     []byte
	}
	// PeerUp reports that a neighbour can be reached, and names its incarnation. An incarnation that is older than one known
	// before is ignored.
	PeerUp struct {
		ID          machine.NodeID
		Incarnation machine.Incarnation
	}
	// PeerDown reports that a neighbour cannot be reached at present. Its window is kept, within its bound.
	PeerDown struct{ ID machine.NodeID }
	// PeerRemoved reports that a neighbour left the cluster: nothing is kept for it.
	PeerRemoved struct{ ID machine.NodeID }
	// Replaced reports that the placement of variables has changed, so Config.Shares may answer differently now. Peer names the
	// neighbour concerned, or is zero for all. Kind names the kind concerned, or is "" for all. Only these are compared again.
	Replaced struct {
		Peer machine.NodeID
		Kind string
	}
	// Evicted reports that this node no longer holds a variable. The machine forgets its object.
	Evicted struct{ Key wire.ID }
	// Logged reports that the novelties of all Log effects up to and including this ticket are durable.
	Logged struct{ Ticket uint64 }
	// Brought reports that the transfer which Large requested is complete: the host has sent the variable, and the neighbour has
	// made it durable. The machine then repairs what the neighbour has missed since.
	Brought struct {
		Key  wire.ID
		Peer machine.NodeID
	}
	// Tick reports the passing of time. A host sends one every 50 to 100 ms. Its cost grows with the number of neighbours, not of
	// variables.
	Tick struct{}
)

func (Local) input()       {}
func (Applied) input()     {}
func (Omitted) input()     {}
func (Received) input()    {}
func (PeerUp) input()      {}
func (PeerDown) input()    {}
func (PeerRemoved) input() {}
func (Replaced) input()    {}
func (Evicted) input()     {}
func (Logged) input()      {}
func (Brought) input()     {}
func (Tick) input()        {}

// Effect is what a Machine asks of its host.
type Effect interface{ effect() }

type (
	// Send is a message for another node's machine. It may be lost. Repair is set if the message compares or transfers states.
	// Such messages are large, and less urgent than novelties and their acknowledgements. Stateless is set if the message has no
	// delta, so it cannot change a variable of the receiver.
	Send struct {
		To        machine.NodeID
		Message   []byte
		Repair    bool
		Stateless bool
	}
	// Log asks the host to make a received novelty durable, and then to answer with Logged. A ticket is the sequence number of
	// this effect. Tickets count from 1, and one Logged may answer many.
	Log struct {
		Key     wire.ID
		Novelty []byte
		Ticket  uint64
	}
	// Changed reports that a novelty that arrived from From is durable now and can be shown to watchers. The node's own writes
	// (Local) are not reported.
	Changed struct {
		Key     wire.ID
		Novelty []byte
		From    machine.NodeID
	}
	// Large reports that a neighbour lacks more of a variable than Config.MaxDelta. The host must transfer the variable in
	// chunks, and then answer with Brought. Until then, the two nodes are not synced. A later pass reports it again.
	Large struct {
		Key  wire.ID
		Peer machine.NodeID
	}
	// Failed reports what could not be done for a variable in the exchange with Peer: a delta or digest
	// that does not decode, a variable that Open refused, a *TooLargeError, or, with a zero Key, a
	// message that does not decode (*MessageError). Nothing of it was merged.
	Failed struct {
		Key  wire.ID
		Peer machine.NodeID
		Err  error
	}
)

func (Send) effect()    {}
func (Log) effect()     {}
func (Changed) effect() {}
func (Large) effect()   {}
func (Failed) effect()  {}
