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

// Package commit does not know the types of variables. LedgerConfig gives it functions that apply an operation with this build's
// lattices (CRDT types). The ledger calls them as it applies its log. A variable or a field that the build lacks yields a
// *commit.Unknown, which halts the ledger.
//
// An effect turns an operation into a delta. It must be deterministic, because each replica of the ledger computes it. writerState
// is the private data that the ledger keeps about the variable, and newWriterState replaces it. The functions are:
//
//	Effect        computes the effect of a transaction's operation
//	EffectAfter   the same, but the operation also observes past: what other transactions have changed since it was prepared
//	EffectAs      computes the effect of a device's change
//	Exact         returns a lattice that replaces those three, and applies an amount in full or refuses it; nil if there is none
//	CanJoin       checks that this build can store a delta from another region
//	Object        returns an empty state

// LatticesConfig holds the dependencies of [Lattices].
type LatticesConfig struct {
	Views *view.Holder
	Kinds map[string]wire.Kind
	Ran   func(kind string) []schema.Kind // a kind's schemas from the builds that have run in the cluster
}

// Lattices applies operations on variables for ledger 0. It halts the ledger at an operation that requires another build.
type Lattices struct {
	LatticesConfig
	changedVariables atomic.Bool
}

// NewLattices returns the Lattices of an incarnation. It starts nothing.
func NewLattices(c LatticesConfig) *Lattices {
	return &Lattices{LatticesConfig: c}
}

// Used reports whether the ledger has applied an operation on a variable in this incarnation.
func (s *Lattices) Used() bool { return s.changedVariables.Load() }

// ledgerActor is the ledger's name as a CRDT replica. It appears in the dots of the changes that transactions make to variables.
// A dot is the unique id of one change.
const ledgerActor = commit.Actor

// lattice returns the CRDT type of a variable. If this build lacks the variable, other builds may have it, so the ledger cannot
// continue.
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

// latticeFor is like lattice, but also fails if the operation changes a field that this build lacks and another build has had.
func (s *Lattices) latticeFor(variable wire.ID, op []byte) (wire.Lattice, error) {
	if l, ok := structLatticeOf(s.Kinds[variable.Kind()]); ok {
		if err := checkMissingFields(s.Views.Current(), s.Ran, variable, l.Fields(), l.Changes(op)); err != nil {
			return nil, err
		}
	}

	return s.lattice(variable)
}

// LedgerConfig returns the configuration of ledger 0. It is the same on all silos with the same kinds, except for the initial
// members. A silo that has joined later need not know them: its first snapshot lists the stores for which the ledger keeps
// changes.
func (s *Lattices) LedgerConfig(initialMembers []consensus.Server) commit.Config {
	config := commit.Config{
		Effect: func(variable wire.ID, writerState, op []byte) (delta, newWriterState []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			return l.Effect(ledgerActor, writerState, op)
		},
		EffectAfter: func(variable wire.ID, writerState, op []byte, past wire.Past) (delta, newWriterState []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			if l, ok := l.(wire.LateLattice); ok {
				return l.EffectAfter(ledgerActor, writerState, op, past)
			}

			return l.Effect(ledgerActor, writerState, op)
		},
		EffectAs: func(variable wire.ID, writerState, op []byte, n *crdt.Naming) (delta, newWriterState []byte, err error) {
			l, err := s.latticeFor(variable, op)
			if err != nil {
				return nil, nil, err
			}
			if l, ok := l.(wire.NamingLattice); ok {
				return l.EffectAs(ledgerActor, writerState, op, n)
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

	for _, member := range initialMembers {
		config.Silos = append(config.Silos, member.ID)
	}

	return config
}
