package records

import (
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// Ledgers share no order, and are read at different times. So a feed reads all of them twice. The first round says how far
// a cut reaches at least. The second has all causes of that, and the end of every prepare among them. The cut then grows until
// it has the causes of all that it has: the decision of each finish, and the prepares of each decision.
//
// A block belongs to the cut that has its decision. Its finishes may lie beyond. They are taken early, which keeps the order of
// each state, because nothing else writes a state between a prepare and its finish.

// backlog is what a feed has read of one ledger, and not passed on.
type backlog struct {
	told, read commit.Point
	entries    []Entry // between those two
	leader     string
}

// untold is a write that a feed has yet to pass on. One of a cut says where it can be read again.
type untold struct {
	Stored
	ledger      int
	after       commit.Point // its entry is the first after this that concerns the reader
	pos         uint64
	step, write int
}

// cut takes whole blocks out of the backlogs, at least up to some points, and returns their writes. Those of one state are in order.
func cut(all []backlog, least []commit.Point) (writes []untold) {
	before := slices.Clone(all)
	taken, decided := closure(all, least)
	for i := range all {
		b, after := &all[i], before[i].told
		for at, e := range b.entries {
			for s, step := range e.Steps {
				if step.Stage == commit.StageAlone && at < taken[i] || decided[string(step.Block)] {
					for n, w := range step.Writes {
						writes = append(writes, untold{w, i, after, e.Pos, s, n})
					}
				}
			}
			after = e.Point
		}
		b.entries = slices.Clone(b.entries[taken[i]:])
	}
	return writes
}

// closure moves the points that are told to the cut. It returns how many entries of each backlog that has, and which decisions.
func closure(all []backlog, least []commit.Point) (taken []int, decided map[string]bool) {
	type stage struct {
		block string
		commit.Stage
	}
	type place struct {
		ledger int
		commit.Point
	}
	var needed []place
	places := map[stage][]place{}
	for i, b := range all {
		needed = append(needed, place{i, least[i]})
		for _, e := range b.entries {
			for _, step := range e.Steps {
				if s := (stage{string(step.Block), step.Stage}); step.Stage != commit.StageAlone {
					places[s] = append(places[s], place{i, e.Point})
				}
			}
		}
	}
	taken, decided = make([]int, len(all)), map[string]bool{}
	for ; len(needed) > 0; needed = needed[1:] {
		to := needed[0]
		b, n := &all[to.ledger], &taken[to.ledger]
		if to.Pos > b.told.Pos {
			b.told = to.Point
		}
		for ; *n < len(b.entries) && b.entries[*n].Pos <= to.Pos; *n++ {
			for _, step := range b.entries[*n].Steps {
				switch block := string(step.Block); step.Stage {
				case commit.StageConcluded:
					decided[block] = true
					needed = append(needed, places[stage{block, commit.StagePrepared}]...)
				case commit.StageFinished:
					needed = append(needed, places[stage{block, commit.StageConcluded}]...)
				}
			}
		}
	}
	return taken, decided
}
