package crdt

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
)

// Actor is a replica id. It identifies the replica that mints dots and owns counter rows: the data directory of a silo, one
// incarnation of a device, or a replicated state machine. 0 means no replica. A replica that has lost the counter of its id must
// never use that id again, and continues under a new one.
type Actor uint64

// Dot identifies one event: the event number Counter of the replica Actor. Counters start at 1, so the zero Dot identifies no
// event.
type Dot struct {
	Actor   Actor
	Counter uint64
}

// IsZero reports whether d identifies no event.
func (d Dot) IsZero() bool { return d.Actor == 0 || d.Counter == 0 }

// Compare orders dots by replica id, then counter.
func (d Dot) Compare(o Dot) int {
	if c := cmp.Compare(d.Actor, o.Actor); c != 0 {
		return c
	}
	return cmp.Compare(d.Counter, o.Counter)
}

// String prints the dot as id.counter, both decimal.
func (d Dot) String() string { return fmt.Sprintf("%d.%d", d.Actor, d.Counter) }

// hash spreads d over 64 bits, so that sums of hashes distinguish sets of dots. It is part of digests and must not change between
// releases.
func (d Dot) hash() uint64 {
	const k0, k1, k2 = 0xa0761d6478bd642f, 0xe7037ed1a0b428db, 0x8ebc6af09c88c6e3
	hi, lo := bits.Mul64(uint64(d.Actor)^k0, d.Counter^k1)
	hi, lo = bits.Mul64(hi^lo^k2, uint64(d.Actor)+d.Counter*k0+k1)
	return hi ^ lo
}

// Minter allocates the dots of one replica. Its owner stores the counter durably, ahead of use. Never restore the counter from a
// Context: after a crash or a restore, the context may lack dots that others have seen, and a dot that is used twice loses data
// silently.
type Minter struct {
	// Actor is the id of the replica whose dots are minted. 0 means no replica, and 2^64-1 is reserved for drafts (see [NewDraft]).
	Actor Actor
	// Next is the counter of the last dot that was minted, or 0 before the first. The next dot is above it.
	Next uint64

	options     effectOptions // how Effect treats drafts with this minter
	draft       bool          // the minter creates a draft, so it may mint under draftActor
	idSource    *Pen          // provides the ids for a draft's insertions into sequences; may be nil
	hasInserted bool          // idSource has provided at least one id
	noEffect    string        // if set, the name of a type that has no Effect, and Mint panics; see NewDraftOf

	clipped bool // see Clipped
}

// Mint returns the next dot. It panics if Actor is 0 or 2^64-1, or if the counter is used up.
func (m *Minter) Mint() Dot {
	if m.noEffect != "" {
		panic(fmt.Sprintf("crdt: %s has no Effect, so its changes have no identity: give it Effect (see crdt.Operation), or use mutators that take no minter",
			m.noEffect))
	}
	if m.Actor == 0 {
		panic("crdt: a Minter has no Actor: set it to the id of the replica whose counter this is")
	}
	if m.Actor == draftActor && !m.draft {
		panic("crdt: replica id 2^64-1 is reserved for drafts: choose another, or use the minter of NewDraft")
	}
	if m.Next == math.MaxUint64 {
		panic(fmt.Sprintf("crdt: replica id %d has no dots left: continue under a new one", m.Actor))
	}

	m.Next++
	return Dot{Actor: m.Actor, Counter: m.Next}
}

// DotReused is the panic value of Set.Add if the set has already seen the minted dot. The minter's counter was lost or shared.
// Continuing would lose the element at every replica.
type DotReused struct {
	Dot Dot
}

// Error names the dot, and says what to do.
func (e *DotReused) Error() string {
	return fmt.Sprintf("crdt: dot %v was minted before: the counter of replica id %d was lost or is shared: continue under a new id",
		e.Dot, e.Dot.Actor)
}
