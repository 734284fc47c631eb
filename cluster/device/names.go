package device

import (
	"bytes"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// An operation names the dots that it has observed: a removal, for example, names the additions that it removes. Dots change
// their names. The ledger gives the dots of an opening its own, and a change that is made again or renewed gets new ones.
// This file maps old names to new ones, and rewrites operations with such a map. A crdt.Run is a range of dots of one actor.

// names maps the dots of one variable to their new names. Its keys are the old actors.
type names map[crdt.Actor][]move

// move says that the dots from After+1 to Last are now those of the actor to, from To+1 on.
type move struct {
	to crdt.Actor
	commit.Fold
}

func (n names) add(from, to crdt.Actor, f commit.Fold) { n[from] = append(n[from], move{to, f}) }

// namesBy returns the names that the ledger has given.
func namesBy(receipts ...[]Receipt) names {
	n := names{}
	for _, r := range slices.Concat(receipts...) {
		for _, f := range append(slices.Clip(r.Folds), r.Newest) {
			n.add(r.Opening, commit.Actor, f)
		}
	}

	return n
}

// namesBefore is the inverse of namesBy: it maps dots of the ledger back to those of the openings.
func namesBefore(receipts []Receipt) names {
	n := names{}
	for opening, moves := range namesBy(receipts) {
		for _, f := range moves {
			n.add(commit.Actor, opening, commit.Fold{After: f.To, Last: f.To + f.Last - f.After, To: f.After})
		}
	}

	return n
}

// of calls each with the final names of the dots of run, following any number of moves. Dots that have not moved keep their
// names.
func (n names) of(run crdt.Run, each func(crdt.Run)) {
	for _, f := range n[run.Actor] {
		from, to := max(run.From, f.After+1), min(run.To, f.Last)
		if from > to {
			continue
		}

		n.of(crdt.Run{Actor: f.to, From: from - f.After + f.To, To: to - f.After + f.To}, each)
		if from > run.From {
			n.of(crdt.Run{Actor: run.Actor, From: run.From, To: from - 1}, each)
		}

		run.From = to + 1
		if run.From > run.To {
			return
		}
	}

	each(run)
}

// renaming is a lattice whose operations can observe under other names. All types of package variable are.
type renaming interface {
	Renamed(op []byte, by crdt.Renaming) ([]byte, error)
}

// renamed returns a prepared operation with other names for the dots that it has observed.
func (v *variable) renamed(op []byte, by crdt.Renaming) ([]byte, error) {
	if l, ok := v.lattice.(renaming); ok {
		return l.Renamed(op, by)
	}
	return op, nil
}

// observingAlso returns an operation that observes its dots under other names too. A renewed change has the ledger's names of
// answered changes, which are shown under their old ones until the base has them.
func (v *variable) observingAlso(op []byte, others names) []byte {
	both, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
		each(observed)
		others.of(observed, each)
	})
	if err != nil {
		return op
	}

	return both
}

// byValue says whether op names its elements, so that preparing it again replaces all dots that it has observed. That is so
// for an operation of a set. An operation of an ORMap names only dots. To find out, byValue prepares op on an empty state
// with and without its dots, and compares the results.
func (v *variable) byValue(op []byte) bool {
	bare, err := v.renamed(op, func(crdt.Run, func(crdt.Run)) {})
	if err != nil {
		return false
	}

	one, err := v.empty().Prepare(0, op)
	other, otherErr := v.empty().Prepare(0, bare)
	return err == nil && otherErr == nil && bytes.Equal(one, other)
}
