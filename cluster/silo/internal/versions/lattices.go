package versions

import (
	"errors"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Package commit does not know the types of variables. LedgerConfig gives it functions that apply an operation with this
// build's lattices. The ledger calls them as it applies its log. A variable or a field that the build lacks yields a
// *commit.Unknown, which halts the ledger.
//
// An effect turns an operation into a delta. It must be deterministic, because each replica of the ledger computes it. own is
// what the ledger remembers of the variable, and newOwn replaces that. The functions are:
//
//	Effect        for an operation of a block
//	EffectAfter   the same, where the operation also observes past: what other blocks have changed since it was prepared
//	EffectAs      for the change of a device
//	Exact         returns a lattice that replaces those three, and counts an amount in full or refuses it; nil if there is none
//	CanJoin       says whether this build can keep a delta of another region
//	Object        returns an empty state

// LatticesConfig is what [Lattices] depends on.
type LatticesConfig struct {
	Views *view.Holder
	Kinds map[string]wire.Kind
	Ran   func(kind string) []schema.Kind // the schemas of a kind that have run in the cluster
}

// Lattices applies operations on variables for ledger 0. It stops the ledger at one that requires another build.
type Lattices struct {
	LatticesConfig
	changedVariables atomic.Bool
}

// NewLattices returns the Lattices of an incarnation. It starts nothing.
func NewLattices(c LatticesConfig) *Lattices {
	return &Lattices{LatticesConfig: c}
}

// Used says that the ledger has applied an operation on a variable in this incarnation.
func (s *Lattices) Used() bool { return s.changedVariables.Load() }

// ledgerActor is the ledger's name as a replica of CRDTs. The dots of what atomic blocks do to variables have it. A dot is
// the unique id of one change.
const ledgerActor = commit.Actor

// lattice returns the CRDT type of a variable. If this build lacks the variable, other builds may have it, so the ledger
// cannot go on.
func (s *Lattices) lattice(variable wire.ID) (wire.Lattice, error) {
	k := s.Kinds[variable.Kind()].Variable()
	if k == nil || k.Lattice == nil {
		return nil, &commit.Unknown{Variable: variable.Kind()}
	}

	if !s.changedVariables.Load() {
		s.changedVariables.Store(true)
	}

	return k.Lattice, nil
}

// latticeFor is lattice, and also fails if the operation changes a field that this build lacks and another has had.
func (s *Lattices) latticeFor(variable wire.ID, op []byte) (wire.Lattice, error) {
	if l, ok := buildLattice(s.Kinds[variable.Kind()]); ok {
		if err := lackedField(s.Views.Current(), s.Ran, variable, l.Fields(), l.Changes(op)); err != nil {
			return nil, err
		}
	}

	return s.lattice(variable)
}

// LedgerConfig returns the configuration of ledger 0. It is the same on all silos with the same kinds, except for the
// founders. A silo that has joined need not know those: its first snapshot says for which stores the ledger keeps changes.
func (s *Lattices) LedgerConfig(founders []consensus.Server) commit.Config {
	config := commit.Config{
		Effect: func(variable wire.ID, own, op []byte) (delta, newOwn []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			return l.Effect(ledgerActor, own, op)
		},
		EffectAfter: func(variable wire.ID, own, op []byte, past wire.Past) (delta, newOwn []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			if l, ok := l.(wire.LateLattice); ok {
				return l.EffectAfter(ledgerActor, own, op, past)
			}

			return l.Effect(ledgerActor, own, op)
		},
		EffectAs: func(variable wire.ID, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			if l, ok := l.(wire.NamingLattice); ok {
				return l.EffectAs(ledgerActor, own, op, n)
			}

			return nil, nil, errors.New("its type takes no changes of devices")
		},
		Exact: func(variable wire.ID, op []byte) (wire.ExactLattice, error) {
			l, err := s.latticeFor(variable, op)
			if exact, ok := l.(wire.ExactLattice); ok {
				return exact, nil
			}
			return nil, err
		},
		CanJoin: func(variable wire.ID, delta []byte) error {
			_, err := s.latticeFor(variable, delta)
			return err
		},
		Object: func(variable wire.ID) wire.Object { return s.Kinds[variable.Kind()].Variable().Lattice.New() },
	}

	for _, f := range founders {
		config.Silos = append(config.Silos, f.ID)
	}

	return config
}
