package records

import (
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file finds a consistent cut of several ledgers for Feed.advance. An Entry of a ledger has steps. A block within one
// ledger is one step (StageAlone). A block that spans ledgers has a prepare in each of them, then a commit record
// (StageConcluded), and then a finish for each prepare. Its steps have the same Block.
//
// Ledgers share no order, and are read at different times. So a feed reads all of them twice. The first round says how far the
// cut reaches at least. The second has all causes of that, and the end of every prepare among them. The cut then grows until it
// has the causes of all that it has: the commit record of each finish, and the prepares of each commit record.
//
// A block belongs to the cut that has its commit record. Its finishes may lie beyond. They are taken early, which keeps the
// order of each state, because nothing else writes a state between a prepare and its finish. A later cut reads such a finish
// again, and skips it, because that cut lacks the commit record.

// backlog is what a feed has read of one ledger, and not passed on.
type backlog struct {
	passedOn, read commit.Point
	entries        []Entry // between those two
	leader         string
}

// pendingWrite is a write that a feed has yet to pass on. If it is from a cut, it says where it can be read again.
type pendingWrite struct {
	Stored
	ledger      int
	after       commit.Point // its entry is the first after this that concerns the reader
	pos         uint64
	step, write int
}

// cut takes whole blocks out of the backlogs, at least up to some points, and returns their writes. Those of one state are in order.
func cut(all []backlog, least []commit.Point) (writes []pendingWrite) {
	before := slices.Clone(all)
	taken, decided := closure(all, least)
	for i := range all {
		b := &all[i]
		after := before[i].passedOn
		for at, e := range b.entries {
			for s, step := range e.Steps {
				if step.Stage == commit.StageAlone && at < taken[i] || decided[string(step.Block)] {
					for n, w := range step.Writes {
						writes = append(writes, pendingWrite{w, i, after, e.Pos, s, n})
					}
				}
			}

			after = e.Point
		}

		b.entries = slices.Clone(b.entries[taken[i]:])
	}

	return writes
}

// closure grows the cut from least, and moves each backlog's passedOn there. It returns how many entries of each backlog the
// cut has, and the blocks whose commit records it has.
func closure(all []backlog, least []commit.Point) (taken []int, decided map[string]bool) {
	type stage struct {
		block string
		commit.Stage
	}

	type location struct {
		ledger int
		commit.Point
	}

	var needed []location
	locations := map[stage][]location{}
	for i, b := range all {
		needed = append(needed, location{i, least[i]})
		for _, e := range b.entries {
			for _, step := range e.Steps {
				if s := (stage{string(step.Block), step.Stage}); step.Stage != commit.StageAlone {
					locations[s] = append(locations[s], location{i, e.Point})
				}
			}
		}
	}

	taken = make([]int, len(all))
	decided = map[string]bool{}
	for ; len(needed) > 0; needed = needed[1:] {
		to := needed[0]
		b := &all[to.ledger]
		n := &taken[to.ledger]

		if to.Pos > b.passedOn.Pos {
			b.passedOn = to.Point
		}

		for ; *n < len(b.entries) && b.entries[*n].Pos <= to.Pos; *n++ {
			for _, step := range b.entries[*n].Steps {
				switch block := string(step.Block); step.Stage {
				case commit.StageConcluded:
					decided[block] = true
					needed = append(needed, locations[stage{block, commit.StagePrepared}]...)
				case commit.StageFinished:
					needed = append(needed, locations[stage{block, commit.StageConcluded}]...)
				}
			}
		}
	}

	return taken, decided
}
