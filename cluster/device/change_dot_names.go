package device

import (
	"bytes"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// An operation names the dots that it has observed: a removal, for example, names the additions that it removes. The name of a
// dot, which is its actor and its counter, can change. The ledger replaces the dots of an opening with dots of its own, and a
// change that is redone after a refusal, or is reissued under a newer opening (push_reissue.go), gets new dots. This file
// maps old names to new ones, and rewrites operations with such a map. A crdt.Run is a range of dots of one actor.
//
// See doc.go for the terms that this file uses.

// dotMap maps the dots of one variable to their new names. Its keys are the old actors.
type dotMap map[crdt.Actor][]move

// move records that the dots from After+1 to Last now belong to actor, and are numbered from To+1.
type move struct {
	actor crdt.Actor
	commit.Fold
}

func (n dotMap) add(from, to crdt.Actor, f commit.Fold) { n[from] = append(n[from], move{to, f}) }

// ledgerNames returns the map from the dots of openings to the dots that the ledger has assigned to them.
func ledgerNames(receipts ...[]Receipt) dotMap {
	n := dotMap{}
	for _, r := range slices.Concat(receipts...) {
		for _, f := range append(slices.Clip(r.Folds), r.Newest) {
			n.add(r.Opening, commit.Actor, f)
		}
	}

	return n
}

// openingNames is the inverse of ledgerNames: it maps dots of the ledger back to those of the openings.
func openingNames(receipts []Receipt) dotMap {
	n := dotMap{}
	for opening, moves := range ledgerNames(receipts) {
		for _, f := range moves {
			n.add(commit.Actor, opening, commit.Fold{After: f.To, Last: f.To + f.Last - f.After, To: f.After})
		}
	}

	return n
}

// resolve calls each with the final names of the dots of run, following any number of moves. Dots that have not moved keep their
// names.
func (n dotMap) resolve(run crdt.Run, each func(crdt.Run)) {
	for _, f := range n[run.Actor] {
		from, to := max(run.From, f.After+1), min(run.To, f.Last)
		if from > to {
			continue
		}

		n.resolve(crdt.Run{Actor: f.actor, From: from - f.After + f.To, To: to - f.After + f.To}, each)
		if from > run.From {
			n.resolve(crdt.Run{Actor: run.Actor, From: run.From, To: from - 1}, each)
		}

		run.From = to + 1
		if run.From > run.To {
			return
		}
	}

	each(run)
}

// renamer is a lattice that can rename the dots which an operation has observed. All types of package variable implement it.
type renamer interface {
	Renamed(op []byte, by crdt.Renaming) ([]byte, error)
}

// renamed returns a prepared operation with other names for the dots that it has observed.
func (v *variable) renamed(op []byte, rename crdt.Renaming) ([]byte, error) {
	if l, ok := v.lattice.(renamer); ok {
		return l.Renamed(op, rename)
	}
	return op, nil
}

// withAlternateNames returns an operation that also observes its dots under other names. A reissued change refers to the dots of
// answered changes by their ledger names, but those dots are shown under their old names until the base contains them.
func (v *variable) withAlternateNames(op []byte, others dotMap) []byte {
	both, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
		each(observed)
		others.resolve(observed, each)
	})
	if err != nil {
		return op
	}

	return both
}

// identifiesByValue reports whether op identifies the elements that it changes by their values, so that preparing it again replaces
// all dots that it has observed. That is true of an operation on a set. An operation on an ORMap names only dots. To find out, it
// prepares op on an empty state with and without its dots, and compares the results.
func (v *variable) identifiesByValue(op []byte) bool {
	bare, err := v.renamed(op, func(crdt.Run, func(crdt.Run)) {})
	if err != nil {
		return false
	}

	withDots, err := v.empty().Prepare(0, op)
	withoutDots, bareErr := v.empty().Prepare(0, bare)
	return err == nil && bareErr == nil && bytes.Equal(withDots, withoutDots)
}
