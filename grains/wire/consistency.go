package wire

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// Callers put their requirements for a read or a write of a variable into the context, as a Consistency. The engine finds it
// there in Read and Mutate. Once and Tail are pointers because the engine also returns results through them.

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
	Once    *Once    // applies to one write
	Tail    *Tail    // applies to one read
	Raw     *RawRead // applies to one read
	// Followed means that a read must show every change that the variable's watchers on this silo have been notified of. A
	// process sets it, because such a change is the reason why the process runs.
	Followed bool
	// Validated means that a read is part of the conflict check of its transaction. If devices make changes in groups, the silos
	// that serve them also set it for their fetches and listings. The replica must then have every commit up to its position in the
	// ledger's log.
	Validated bool
	// Derived means that the write comes from a process other than an invariant or a trigger, such as dataflow.Bind or
	// dataflow.Move. Every region runs its own instances of those, so they must not write global variables, which regions share.
	Derived bool
	// Process is set for one read or write that a process makes on a silo.
	Process *ProcessAccess
}

// ProcessAccess describes one read or write of a process.
type ProcessAccess struct {
	// Kind, Slot and Token prove the silo's right to run the process: they are the name of the process, its slot, and the fencing
	// token under which the silo serves that slot. Replicas refuse a write with an outdated token.
	Kind  string
	Slot  int
	Token uint64
	// CatchUp is the level at which the serving replica first fetches the variable from other replicas. It does not wait for
	// replicas that are down.
	CatchUp Level

	// Replica is set for a variable that the process writes. It names a silo that has the last write of the process, and the
	// engine then replaces it by the silo that served this request. Any other replica first catches up at the level
	// CatchUpElsewhere.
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

// WithConsistency returns a context whose Consistency is that of ctx, modified by change.
func WithConsistency(ctx context.Context, change func(*Consistency)) context.Context {
	c := ConsistencyOf(ctx)
	change(&c)
	return context.WithValue(ctx, ConsistencyKey{}, c)
}

// OnceTime is how long after its first attempt a write with an id may be retried.
const OnceTime = time.Hour

// Once holds the idempotency key of a write that may be retried.
type Once struct {
	ID string
	// Silo is set by the engine to the replica that may have made the write. Retries go only to that replica.
	Silo string
}

// Tail turns a read into a long poll for the next changes of a variable. The read ends after a few seconds if there is no change.
// If the replica does not know the reader's position (Trail and Number), the state is read as usual. Either way the engine
// advances the position.
type Tail struct {
	Trail, Number uint64   // the position: the id of a replica's list of recent changes, and an offset in that list
	Novelties     [][]byte // set by the engine: the new parts of the deltas since the position
	// Reset is set by the engine of a device when it has read the whole state. That state replaces what the watcher knows.
	Reset bool
	// Now is set by the reader, for one read. That read does not wait for a change, and leaves the reader as up to date as a read
	// without a Tail would. It may return both novelties and the state. WebSocket clients and nodes of a mesh ignore it.
	Now bool
}

// RawRead declares that a reader calls only the State method of the object that it gets, so a state from another node need not be
// decoded. Engines may ignore it.
type RawRead struct {
	// Max is the size in bytes above which the reader does not want the state. Zero means any size.
	Max int
	// Withheld is set by the engine if the state is larger than Max. It is the state's size, or a lower bound of it. The reader
	// gets no object.
	Withheld int
}

// LendingLattice is a Lattice whose replicas hold rights, as those of a bounded counter do. A right is the permission to spend
// one unit without asking other replicas. An operation may consume rights, and replicas can transfer rights to each other.
type LendingLattice interface {
	Lattice
	// Spends reports whether an operation consumes rights.
	Spends(op []byte) bool
	// Rights returns the rights of one replica and the total of all replicas, according to state.
	Rights(state Object, of crdt.Actor) (own, all uint64)
	// Gift returns the operation that transfers n rights to a replica.
	Gift(to crdt.Actor, n uint64) ([]byte, error)
}
