package wire

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// Callers put their requirements for a read or a write of a variable into the context, as a Consistency. The engine finds it
// there in Read and Mutate. Once and Tail are pointers because the engine also answers through them.

// Level is how many replicas of a variable take part in a read or a write.
type Level uint8

// The levels. Their numbers are part of the protocol.
const (
	One Level = iota
	Majority
	All
)

// Of returns how many of n replicas the level requires.
func (l Level) Of(n int) int {
	switch l {
	case One:
		return 1
	case Majority:
		return n/2 + 1
	}

	return n
}

// Consistency is what a context requires of reads and writes of variables.
type Consistency struct {
	Level   Level
	Session *Session
	Once    *Once    // of one write
	Tail    *Tail    // of one read
	Raw     *RawRead // of one read
	// Followed says that a read must show every change that watchers on this silo were told of. A process sets it, because
	// such a change is why it runs.
	Followed bool
	// Validated says that a read is a part of the conflict check of its atomic block.
	Validated bool
	// Derived says that a process, a bind or a move makes the write. Every region runs those itself, so they must write no
	// global variable.
	Derived bool
	// Process is set for one read or write that a process makes on a silo.
	Process *ProcessAccess
}

// ProcessAccess describes one read or write of a process.
type ProcessAccess struct {
	// Kind, Slot and Token are the grant under which the silo runs the process. Replicas refuse a write with an outdated token.
	Kind  string
	Slot  int
	Token uint64
	// CatchUp is from how many replicas the serving one first fetches the variable. It does not wait for those that are down.
	CatchUp Level

	// Replica is set for a variable that the job writes. It names a silo that has the job's last write, and is then replaced by the
	// one that has served this request. Any other replica first catches up at the level CatchUpElsewhere.
	Replica          *string
	CatchUpElsewhere Level
}

// ConsistencyKey is the context key of a Consistency. A turn does not inherit its caller's: it must not matter whether the
// caller is on the same silo.
type ConsistencyKey struct{}

// ConsistencyOf returns what ctx requires.
func ConsistencyOf(ctx context.Context) Consistency {
	c, _ := ctx.Value(ConsistencyKey{}).(Consistency)
	return c
}

// WithConsistency returns a context that requires what ctx does, with a change.
func WithConsistency(ctx context.Context, change func(*Consistency)) context.Context {
	c := ConsistencyOf(ctx)
	change(&c)
	return context.WithValue(ctx, ConsistencyKey{}, c)
}

// OnceTime is for how long after its first try a write with an id may be repeated.
const OnceTime = time.Hour

// Once identifies a write that may be repeated.
type Once struct {
	ID string
	// Silo is set by the engine to the replica that may have made the write. Repetitions go to that one alone.
	Silo string
}

// Tail turns a read into a wait for the next changes of a variable. The read ends after some seconds if there is none. If the
// replica does not know the position, the state is read as usual. Either way the engine advances the position.
type Tail struct {
	Trail, Number uint64   // the position: which list of recent changes at a replica, and how far in it
	Novelties     [][]byte // set by the engine: the new parts of the deltas since the position
	// Reset is set by the engine of a device when it has read the whole state. That state replaces what the watcher knows.
	Reset bool
	// Now is set by the reader, for one read. That read does not wait for a change, and brings the reader as far as a read
	// without a Tail would. It may return both novelties and the state. Clients by WebSocket and nodes of a mesh ignore it.
	Now bool
}

// RawRead says that a reader calls only State of the object that it gets. So a state from another node need not be decoded.
// Engines may ignore it.
type RawRead struct {
	// Max is the size in bytes above which the reader does not want the state. Zero means any size.
	Max int
	// Withheld is set by the engine if the state is larger than Max. It is the size, or a lower bound. The reader gets no object.
	Withheld int
}

// LendingLattice is a Lattice whose replicas hold rights, as those of a bounded counter do. An operation may use rights up,
// and replicas can give them to each other.
type LendingLattice interface {
	Lattice
	// Spends says whether an operation uses rights up.
	Spends(op []byte) bool
	// Rights returns those of one replica and the sum of all, as far as a state knows.
	Rights(state Object, of crdt.Actor) (own, all uint64)
	// Gift returns the operation that gives rights to a replica.
	Gift(to crdt.Actor, n uint64) ([]byte, error)
}
