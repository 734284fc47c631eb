package stamps

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file rewrites the operations of one transaction on one variable. Each operation is in the form in which a replica has
// prepared it.

// restamper and admitter are implemented by the CRDT types of package variable. Only registers and maps implement restamper.
type (
	restamper interface {
		Restamp(ops [][]byte, at int64) error
	}
	admitter interface {
		Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
	}
)

// processTimestamps compares a prepared operation with a state, and records the number and the newest timestamp of its
// last-writer-wins writes in s. It returns the operation with the changes that s requests: a new timestamp, or new references to
// earlier operations.
func processTimestamps(state wire.Object, op []byte, s *crdt.Stamps) ([]byte, error) {
	o, ok := state.(admitter)
	if !ok {
		return op, nil
	}

	// With Stamps set, Admit only reads or changes timestamps. That mode requires Handed, the flag of a device's push.
	return o.Admit(op, &crdt.Admission{Handed: true, Stamps: s})
}

// restamp sets the timestamp of the last write to each register and key to at, and replaces the operations in the slice. The
// earlier writes keep their timestamps. If they had the same timestamp, the ledger would raise the last write above it.
func restamp(lattice wire.Lattice, ops [][]byte, at int64) error {
	if l, ok := lattice.(restamper); ok {
		return l.Restamp(ops, at)
	}

	original := slices.Clone(ops)
	if err := restampPreparedOps(lattice, ops, at); err != nil {
		return err
	}

	return updateReferences(lattice, original, ops)
}

// restampPreparedOps visits the operations from the last to the first, so that it knows what the later ones write.
func restampPreparedOps(lattice wire.Lattice, preparedOps [][]byte, at int64) (err error) {
	later := lattice.New()
	for i, preparedOp := range slices.Backward(preparedOps) {
		preparedOps[i], err = processTimestamps(later, preparedOp, &crdt.Stamps{At: at})
		if err != nil || i == 0 {
			return err
		}

		// Each simulated effect uses its own actor (replica id), which no replica has, so that the dots of two deltas differ.
		delta, _, err := lattice.Effect(crdt.FirstOverlay+crdt.Actor(i), nil, preparedOp)
		if err == nil && len(delta) > 0 {
			_, err = later.Join(delta)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// updateReferences keeps the references between operations valid. An operation that removes what an earlier operation has added
// refers to that operation by a hash of its bytes (wire.ChangeNames), and restamping has changed those bytes.
func updateReferences(lattice wire.Lattice, original, preparedOps [][]byte) (err error) {
	var oldNames, newNames wire.ChangeNames
	empty := lattice.New()
	renamed := map[uint64]uint64{}
	for i := range preparedOps {
		if i > 0 {
			preparedOps[i], err = processTimestamps(empty, preparedOps[i], &crdt.Stamps{Renamed: renamed})
			if err != nil {
				return err
			}
		}

		renamed[oldNames.Next(original[i])] = newNames.Next(preparedOps[i])
	}

	return nil
}
