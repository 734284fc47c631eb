package restore

import (
	"fmt"
	"io"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// split divides the ledger of a backup, and returns what each ledger begins with, by number.
func (s *Restore) split(ledger *commit.Ledger) (map[int]*consensus.Seed, error) {
	seed := func(l *commit.Ledger) *consensus.Seed {
		s.seeded = append(s.seeded, l)
		return &consensus.Seed{Position: l.Pos(), State: func(w io.Writer) error {
			snapshot := l.Snapshot()
			defer snapshot.Release()
			return snapshot.Write(w)
		}}
	}

	seeds := map[int]*consensus.Seed{}
	if s.Layout.Count > 0 {
		known, err := builds.Read(ledger.Get)
		if err != nil {
			return nil, fmt.Errorf("silo: founding a cluster from a backup: %w", err)
		}

		of := s.ledgerOfStates(known)
		for number := 1; number <= s.Layout.Count; number++ {
			seeds[number] = seed(ledger.Part(number, of))
		}

		ledger.Shed(of)
	}

	seeds[0] = seed(ledger)
	return seeds, ledger.Halted()
}

// ledgerOfStates returns the function that says to which ledger each state of a single ledger belongs.
func (s *Restore) ledgerOfStates(known builds.Known) func(commit.StateKey) int {
	groupings := map[string]wire.Grouping{} // by the backup, because only other silos may have a kind
	for name := range known.Kinds {
		if ran := known.Ran(name); len(ran) > 0 {
			groupings[name] = ran[0].Group
		}
	}

	return commit.Router{Ledgers: s.Layout.Count, Whole: true, Of: func(grain wire.ID) int {
		return s.Layout.OfSlot(view.SlotIn(grain, groupings[grain.Kind()]))
	}}.LedgerOf
}
