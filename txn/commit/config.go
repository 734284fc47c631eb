package commit

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config is what all replicas of one ledger must share: a difference in it makes them diverge.
type Config struct {
	// Effect applies a block's operation to a variable under the ledger's own actor. own is what that actor remembers of the
	// variable, nil at first. The ledger keeps newOwn, and passes it as own next time. Effect must be pure and
	// deterministic, and so must its error, which refuses the whole decision. It must not change its arguments, nor what it
	// has returned. An empty delta is not sent to anyone. Nil: every decision with operations is refused.
	Effect func(variable wire.ID, own, op []byte) (delta, newOwn []byte, err error)
	// EffectAfter is Effect for decisions that are Late; see [wire.LateLattice]. Where it returns a wire.ErrMissed the
	// decision is refused as a Conflict. Nil: past is left out.
	EffectAfter func(variable wire.ID, own, op []byte, past wire.Past) (delta, newOwn []byte, err error)
	// EffectAs is Effect for the changes of devices, under [Actor]; see [wire.NamingLattice]. Nil: every [HandIn] is Invalid.
	EffectAs func(variable wire.ID, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error)
	// Exact returns the lattice whose effects, under [Actor], replace those three in entries of [ExactFormat]. If it is nil or
	// returns no lattice, those three apply. Its errors count as those of Effect. Only Exact applies to global variables.
	Exact func(variable wire.ID, op []byte) (wire.ExactLattice, error)
	// CanJoin returns an *Unknown if this build cannot keep a delta of another region. The ledger halts then, as at an operation
	// that requires another build. Other errors do not count. It may be nil.
	CanJoin func(variable wire.ID, delta []byte) error
	// Object returns an empty state of a variable that EffectAfter or EffectAs knows.
	Object func(variable wire.ID) wire.Object
	// Past is about how many bytes are kept of what blocks did to variables lately, for operations that were prepared
	// without it. A block that takes longer than that reaches back may be refused as a Conflict. Default 16 MiB.
	Past int
	// Silos are the founders: the silos that deltas are kept for from the beginning, 4,096 at most. [Logged] adds a silo,
	// and [Left] removes one. A delta is kept until each silo in the set has logged it. While the set is empty, nothing is
	// kept. The field must not change later. Snapshots have the present set.
	Silos []string
	// Window is how many sequences of a client are remembered, counted back from the highest; older
	// ones are Forgotten. Default 65,536. More costs memory, fewer forgets blocks that run for long
	// beside many short ones.
	Window int
	// Clients is how many clients are remembered; those that were quiet for longest give way.
	// Default 65,536.
	Clients int
	// KeptBytes bounds the kept replies of one client. The replies of the lowest sequences are dropped, and the outcomes of
	// their blocks stay. Before the first entry of format 3, those outcomes are Forgotten too. Default 16 MiB.
	KeptBytes int
	// Number says which ledger of a cluster this is. Ledger 0 gives out client numbers. The others have states and outcomes
	// alone.
	Number int
	// NewStore returns an empty store. Nil: all states are in memory. Replicas may differ in this.
	NewStore func() Store
	// Lister is zero for a ledger without lists. Replicas may differ in this too.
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
