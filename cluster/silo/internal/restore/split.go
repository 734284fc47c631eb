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

// split divides the ledger of a backup among the cluster's ledgers, and returns the initial snapshot of each ledger by number.
func (s *Restore) split(ledger *commit.Ledger) (map[int]*consensus.Seed, error) {
	seed := func(l *commit.Ledger) *consensus.Seed {
		s.snapshotSources = append(s.snapshotSources, l)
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
			return nil, fmt.Errorf("silo: bootstrapping a cluster from a backup: %w", err)
		}

		ledgerOf := s.ledgerOfStates(known)

		// Part copies the states of one ledger into a new ledger. Shed then drops all copied states from ledger 0.
		for number := 1; number <= s.Layout.Count; number++ {
			seeds[number] = seed(ledger.Part(number, ledgerOf))
		}

		ledger.Shed(ledgerOf)
	}

	seeds[0] = seed(ledger)
	return seeds, ledger.Halted()
}

// ledgerOfStates returns a function that maps each state of an unsharded ledger to the number of the ledger that it belongs in.
func (s *Restore) ledgerOfStates(known builds.Known) func(commit.StateKey) int {
	groupings := map[string]wire.Grouping{} // taken from the backup, because a kind may exist only on other silos
	for name := range known.Kinds {
		// Ran returns the kind's schemas from the builds that have run. A grouping is the co-location rule of //grain:group.
		if schemas := known.Ran(name); len(schemas) > 0 {
			groupings[name] = schemas[0].Group
		}
	}

	// Whole puts a grain's saved states, journals and reminders into the same ledger as its transactional state.
	return commit.Router{Ledgers: s.Layout.Count, Whole: true, Of: func(grain wire.ID) int {
		return s.Layout.OfSlot(view.SlotIn(grain, groupings[grain.Kind()]))
	}}.LedgerOf
}
