package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file concerns variables that hold texts and lists. An edit builds on an insertion if it refers to the characters or
// elements that were inserted. Such an edit must not be in the same push as an insertion that another opening has made.
// pusher.chooseChanges checks each change here.
//
// The ledger refuses an edit that builds on a change in the same ledger entry, unless it knows that this change has taken effect.
// It cannot know that for an opening that it has forgotten, whose changes may have been applied, or may get new names. So the
// edit waits for the answer to the insertion. A replica then checks the edit against its state.
//
// See doc.go for the terms that this file uses.

// pushInserts records what the changes of one push insert into texts and lists.
type pushInserts []sequenceInserts

// sequenceInserts contains the ids that the changes of one sequence insert.
type sequenceInserts struct {
	sequence commit.Sequence
	ids      crdt.Context
}

// footprinter is implemented by the types of package variable.
type footprinter interface {
	Sequences(op []byte) crdt.Findings
}

// footprints returns what a change does to texts and lists: the ids that it inserts, and the ids that it builds on.
func (t *variableTable) footprints(c *commit.Change) []crdt.Footprint {
	if l, ok := t.lattice(c.Variable).(footprinter); ok {
		return l.Sequences(c.Op).Sequences
	}
	return nil
}

func (inserts *pushInserts) add(sequence commit.Sequence, footprints []crdt.Footprint) {
	for _, f := range footprints {
		i := slices.IndexFunc(*inserts, func(existing sequenceInserts) bool { return existing.sequence == sequence })
		if i < 0 {
			i, *inserts = len(*inserts), append(*inserts, sequenceInserts{sequence: sequence})
		}
		(*inserts)[i].ids.Join(&f.Made)
	}
}

// buildsOnOthers reports whether a change, or another change of its group, builds on what another opening inserts in the same
// push.
func (pu *pusher) buildsOnOthers(e *entry, inserts pushInserts) bool {
	members := []*entry{e}
	if e.Grouped() {
		members = pu.groups.byID[e.Group.ID]
	}

	for _, member := range members {
		var footprints []crdt.Footprint
		for i := range inserts {
			if sequence := inserts[i].sequence; sequence.Variable != member.Variable || sequence == member.Sequence() {
				continue
			}

			if footprints == nil {
				footprints = pu.vars.footprints(&member.Change)
			}

			if slices.ContainsFunc(footprints, func(f crdt.Footprint) bool { return f.BuildsOn(&inserts[i].ids) }) {
				return true
			}
		}
	}

	return false
}
