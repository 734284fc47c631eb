package records

import (
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file finds a consistent cut of several ledgers for Feed.advance. An Entry of a ledger has steps. A transaction within one
// ledger is a single step (StageAlone). A transaction that spans ledgers uses two-phase commit. It has a prepare step in each of
// them, then a commit record (StageConcluded), and then an apply step (StageFinished) for each prepare, which applies its
// writes. All its steps have the same Step.Block.
//
// Ledgers have no common order, and are read at different times. So a feed (change data capture) reads all of them twice. The first
// round determines the minimum extent of the cut. The second round includes all causal dependencies of the first, and the end of
// every prepare among them. The cut then grows until it is causally closed: it includes the commit record of each apply step, and
// the prepares of each commit record.
//
// A transaction belongs to the cut that includes its commit record. Its apply steps may lie beyond that cut. They are delivered
// early, which preserves the order of writes to each state, because nothing else writes a state between a prepare and its apply
// step. A later cut reads such an apply step again, and skips it, because that cut does not include the commit record.

// backlog holds the entries of one ledger that a feed has read but not yet delivered.
type backlog struct {
	delivered, read commit.Point
	entries         []Entry // between the points delivered and read
	leader          string
}

// pendingWrite is a write that a feed has yet to deliver. If it comes from a cut, it records where it can be read again.
type pendingWrite struct {
	Stored
	ledger      int
	after       commit.Point // the write's entry is the first one after this point that concerns the reader
	pos         uint64
	step, write int
}

// cut removes whole transactions from the backlogs, at least up to minPoints, and returns their writes. The writes to each state
// are in order.
func cut(backlogs []backlog, minPoints []commit.Point) (writes []pendingWrite) {
	before := slices.Clone(backlogs)
	entryCounts, decided := closure(backlogs, minPoints)
	for i := range backlogs {
		b := &backlogs[i]
		after := before[i].delivered
		for entryIndex, e := range b.entries {
			for s, step := range e.Steps {
				if step.Stage == commit.StageAlone && entryIndex < entryCounts[i] || decided[string(step.Block)] {
					for n, w := range step.Writes {
						writes = append(writes, pendingWrite{w, i, after, e.Pos, s, n})
					}
				}
			}

			after = e.Point
		}

		b.entries = slices.Clone(b.entries[entryCounts[i]:])
	}

	return writes
}

// closure grows the cut from minPoints until it is causally closed, and advances each backlog's delivered point to the cut. It
// returns how many entries of each backlog the cut includes, and the transactions whose commit records it includes.
func closure(backlogs []backlog, minPoints []commit.Point) (entryCounts []int, decided map[string]bool) {
	type stage struct {
		tx string
		commit.Stage
	}

	type location struct {
		ledger int
		commit.Point
	}

	var needed []location
	locations := map[stage][]location{}
	for i, b := range backlogs {
		needed = append(needed, location{i, minPoints[i]})
		for _, e := range b.entries {
			for _, step := range e.Steps {
				if s := (stage{string(step.Block), step.Stage}); step.Stage != commit.StageAlone {
					locations[s] = append(locations[s], location{i, e.Point})
				}
			}
		}
	}

	entryCounts = make([]int, len(backlogs))
	decided = map[string]bool{}
	for ; len(needed) > 0; needed = needed[1:] {
		target := needed[0]
		b := &backlogs[target.ledger]
		n := &entryCounts[target.ledger]

		if target.Pos > b.delivered.Pos {
			b.delivered = target.Point
		}

		for ; *n < len(b.entries) && b.entries[*n].Pos <= target.Pos; *n++ {
			for _, step := range b.entries[*n].Steps {
				switch tx := string(step.Block); step.Stage {
				case commit.StageConcluded:
					decided[tx] = true
					needed = append(needed, locations[stage{tx, commit.StagePrepared}]...)
				case commit.StageFinished:
					needed = append(needed, locations[stage{tx, commit.StageConcluded}]...)
				}
			}
		}
	}

	return entryCounts, decided
}
