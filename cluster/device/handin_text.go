package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger refuses an edit of a text that builds on a change of the same entry, unless it knows that this has taken effect. It
// does not know that of an opening that it has forgotten, whose changes may have been applied, or may get new names. So an edit
// waits for the answers to the changes of other openings that it builds on. A replica then judges it by its state.

// inserting is what the changes of one hand-in insert into texts and lists.
type inserting []inserted

type inserted struct {
	by  commit.Sequence
	ids crdt.Context
}

// sequencing is implemented by the types of package variable.
type sequencing interface {
	Sequences(op []byte) crdt.Findings
}

// footprints returns what a change does to texts and lists.
func (t *variableTable) footprints(c *commit.Change) []crdt.Footprint {
	if l, ok := t.lattice(c.Variable).(sequencing); ok {
		return l.Sequences(c.Op).Sequences
	}
	return nil
}

func (all *inserting) add(by commit.Sequence, found []crdt.Footprint) {
	for _, f := range found {
		i := slices.IndexFunc(*all, func(one inserted) bool { return one.by == by })
		if i < 0 {
			i, *all = len(*all), append(*all, inserted{by: by})
		}
		(*all)[i].ids.Join(&f.Made)
	}
}

// buildsOnOthers says whether a change, or another of its group, builds on what another opening inserts in a hand-in.
func (hi *handIns) buildsOnOthers(e *entry, all inserting) bool {
	together := []*entry{e}
	if e.Grouped() {
		together = hi.groups.byID[e.Group.ID]
	}
	for _, member := range together {
		var found []crdt.Footprint
		for i := range all {
			if by := all[i].by; by.Variable != member.Variable || by == member.Sequence() {
				continue
			}
			if found == nil {
				found = hi.vars.footprints(&member.Change)
			}
			if slices.ContainsFunc(found, func(f crdt.Footprint) bool { return f.BuildsOn(&all[i].ids) }) {
				return true
			}
		}
	}
	return false
}
