package commit

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config holds the settings that must be the same on all replicas of a ledger. A difference makes the replicas diverge.
type Config struct {
	// Effect applies a transaction's operation to a variable under the ledger's own actor. writerState is the state that this
	// actor keeps for the variable, initially nil. The ledger stores newWriterState, and passes it as writerState next time.
	// Effect must be pure and deterministic, including its error, which refuses the whole decision. It must not modify its
	// arguments or anything that it has returned. An empty delta is not sent to anyone. If Effect is nil, every decision with
	// operations is refused.
	Effect func(variable wire.ID, writerState, op []byte) (delta, newWriterState []byte, err error)
	// EffectAfter replaces Effect for decisions with Decision.Late set; see [wire.LateLattice]. If it returns wire.ErrMissed, the
	// decision is refused as a Conflict. If EffectAfter is nil, Effect is used and the recent deltas are ignored.
	EffectAfter func(variable wire.ID, writerState, op []byte, past wire.Past) (delta, newWriterState []byte, err error)
	// EffectAs replaces Effect for the changes of devices, under [Actor]; see [wire.NamingLattice]. If it is nil, every [HandIn]
	// is Invalid.
	EffectAs func(variable wire.ID, writerState, op []byte, n *crdt.Naming) (delta, newWriterState []byte, err error)
	// Exact returns the lattice (a variable's type) whose effects, under [Actor], replace the three functions above in entries of
	// [ExactFormat]. Those effects refuse an amount that would overflow a counter. If it is nil or returns no lattice, those
	// functions apply. Its errors are treated like those of Effect. Global variables use only Exact.
	Exact func(variable wire.ID, op []byte) (wire.ExactLattice, error)
	// CanJoin returns an *Unknown if this build cannot store a delta from another region. The ledger then halts, as it does for
	// an operation that requires another build. Other errors are ignored. CanJoin may be nil.
	CanJoin func(variable wire.ID, delta []byte) error
	// Object returns an empty state of a variable that EffectAfter or EffectAs knows.
	Object func(variable wire.ID) wire.Object
	// Past is the approximate number of bytes of recent deltas that the ledger keeps, for operations that were prepared without
	// them. A transaction that began before the oldest of these deltas may be refused as a Conflict. Default 16 MiB.
	Past int
	// Silos are the bootstrap silos, for which deltas are kept from the beginning. There may be at most 4,096. [Logged] adds a
	// silo to the set, and [Left] removes one. A delta is kept until each silo in the set has logged it. While the set is empty,
	// nothing is kept. The field must not change later. Snapshots contain the current set.
	Silos []string
	// Window is how many sequence numbers (ID.Seq) of a client have their outcomes remembered, counting back from the highest.
	// Older ones are Forgotten. Default 65,536. A larger window costs memory. A smaller one forgets long-running transactions
	// that overlap many short ones.
	Window int
	// Clients is how many clients are remembered. The clients that have been idle longest are evicted first. Default 65,536.
	Clients int
	// KeptBytes bounds the size of the stored replies of one client. Beyond it, the replies of the lowest sequence numbers are
	// dropped, but the outcomes of their transactions are kept. Before the first entry of format 3, those outcomes are Forgotten
	// too. Default 16 MiB.
	KeptBytes int
	// Number is the number of this ledger in its cluster. Ledger 0 assigns client numbers. The other ledgers store only states
	// and outcomes.
	Number int
	// NewStore returns an empty store. If it is nil, all states are kept in memory. This field may differ between replicas.
	NewStore func() Store
	// Lister is zero for a ledger without sorted indexes. This field may also differ between replicas.
	Lister Lister
}

func (c Config) withDefaults() Config {
	if c.Window <= 0 {
		c.Window = 1 << 16
	}
	if c.Clients <= 0 {
		c.Clients = 1 << 16
	}
	if c.KeptBytes <= 0 {
		c.KeptBytes = 16 << 20
	}
	if c.Past <= 0 {
		c.Past = 16 << 20
	}

	return c
}

func (c Config) emptyStore() Store {
	if c.NewStore == nil {
		return nil
	}
	return c.NewStore()
}
