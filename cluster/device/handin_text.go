package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file keeps an edit of a text or a list out of a hand-in that has an insertion of another opening on which the edit
// builds. handIns.chooseChanges asks it about each change.
//
// The ledger refuses an edit that builds on a change in the same ledger entry, unless it knows that this change has taken
// effect. It cannot know that for an opening that it has forgotten, whose changes may have been applied, or may get new
// names. So the edit waits for the answer to the insertion. A replica then judges the edit by its state.

// handInInserts is what the changes of one hand-in insert into texts and lists.
type handInInserts []sequenceInserts

// sequenceInserts is the ids that the changes of one sequence insert.
type sequenceInserts struct {
	by  commit.Sequence
	ids crdt.Context
}

// footprinter is implemented by the types of package variable.
type footprinter interface {
	Sequences(op []byte) crdt.Findings
}

// footprints returns what a change does to texts and lists.
func (t *variableTable) footprints(c *commit.Change) []crdt.Footprint {
	if l, ok := t.lattice(c.Variable).(footprinter); ok {
		return l.Sequences(c.Op).Sequences
	}
	return nil
}

func (all *handInInserts) add(by commit.Sequence, found []crdt.Footprint) {
	for _, f := range found {
		i := slices.IndexFunc(*all, func(one sequenceInserts) bool { return one.by == by })
		if i < 0 {
			i, *all = len(*all), append(*all, sequenceInserts{by: by})
		}
		(*all)[i].ids.Join(&f.Made)
	}
}

// buildsOnOthers says whether a change, or another of its group, builds on what another opening inserts in a hand-in.
func (hi *handIns) buildsOnOthers(e *entry, all handInInserts) bool {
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
