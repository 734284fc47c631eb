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

// footprints returns what a change does to texts and lists.
func (m *Machine) footprints(c *commit.Change) []crdt.Footprint {
	if l, ok := m.lattice(c.Variable).(sequencing); ok {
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
func (m *Machine) buildsOnOthers(e *entry, all inserting) bool {
	unit := []*entry{e}
	if e.Grouped() {
		unit = m.groups[e.Group.ID]
	}
	for _, member := range unit {
		var found []crdt.Footprint
		for i := range all {
			if by := all[i].by; by.Variable != member.Variable || by == member.Sequence() {
				continue
			}
			if found == nil {
				found = m.footprints(&member.Change)
			}
			if slices.ContainsFunc(found, func(f crdt.Footprint) bool { return f.BuildsOn(&all[i].ids) }) {
				return true
			}
		}
	}
	return false
}
