package stamps

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file rewrites the operations of one transaction on one variable.

// restamping and admitting are implemented by the types of package variable. Only registers and maps implement restamping.
type (
	restamping interface {
		Restamp(ops [][]byte, at int64) error
	}
	admitting interface {
		Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
	}
)

// admit compares a prepared operation with a state, and returns it as s has changed it.
func admit(state wire.Object, op []byte, s *crdt.Stamps) ([]byte, error) {
	o, ok := state.(admitting)
	if !ok {
		return op, nil
	}
	return o.Admit(op, &crdt.Admission{Handed: true, Stamps: s})
}

// restamp gives the last write to each register and key the timestamp at, and replaces the operations in the slice. The earlier
// writes keep their timestamps. If they got the same one, the ledger would raise the last write above it.
func restamp(lattice wire.Lattice, ops [][]byte, at int64) error {
	if l, ok := lattice.(restamping); ok {
		return l.Restamp(ops, at)
	}

	original := slices.Clone(ops)
	if err := restampDrafts(lattice, ops, at); err != nil {
		return err
	}

	return renameDrafts(lattice, original, ops)
}

// restampDrafts visits the drafts from the last to the first, so that it knows what the later ones write.
func restampDrafts(lattice wire.Lattice, drafts [][]byte, at int64) (err error) {
	later := lattice.New()
	for i, draft := range slices.Backward(drafts) {
		drafts[i], err = admit(later, draft, &crdt.Stamps{At: at})
		if err != nil || i == 0 {
			return err
		}

		// Each trial has an actor of its own, which no replica has, so that the dots of two deltas differ.
		delta, _, err := lattice.Effect(crdt.FirstOverlay+crdt.Actor(i), nil, draft)
		if err == nil && len(delta) > 0 {
			_, err = later.Join(delta)
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// renameDrafts keeps the references between drafts valid. A draft that removes what an earlier one has added names that one by a
// hash of its bytes (wire.ChangeNames), and these have changed.
func renameDrafts(lattice wire.Lattice, original, drafts [][]byte) (err error) {
	var oldNames, newNames wire.ChangeNames
	empty := lattice.New()
	renamed := map[uint64]uint64{}
	for i := range drafts {
		if i > 0 {
			drafts[i], err = admit(empty, drafts[i], &crdt.Stamps{Renamed: renamed})
			if err != nil {
				return err
			}
		}

		renamed[oldNames.Next(original[i])] = newNames.Next(drafts[i])
	}

	return nil
}
