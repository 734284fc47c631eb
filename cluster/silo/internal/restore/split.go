package restore

import (
	"fmt"
	"io"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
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
		of := s.ledgerOfStates(ledger, known)
		for number := 1; number <= s.Layout.Count; number++ {
			seeds[number] = seed(ledger.Part(number, of))
		}
		ledger.Shed(of)
	}
	seeds[0] = seed(ledger)
	return seeds, ledger.Halted()
}

// ledgerOfStates returns the function that says to which ledger each state of a single ledger belongs. A key does not tell a
// txn.State from a grains.State, so it makes one instance of each kind of grain, and looks at its fields.
//
// Of a field that this build does not declare, the first byte of a value tells. If all values are empty, the field stays in
// ledger 0. It reads the same in either ledger, and a stale copy in another would get into backups.
func (s *Restore) ledgerOfStates(ledger *commit.Ledger, known builds.Known) func(commit.StateKey) int {
	type field struct {
		kind   string
		number uint32
	}
	stored, moves := map[string]bool{}, map[field]bool{}
	ledger.States(func(w commit.Write) { // split asks whether the ledger has halted
		kind := w.Key.Grain.Kind()
		if w.Key.State == commit.SlotState || w.Key.State >= wire.ReminderState || ledgers.IsOwnKind(s.Kinds, kind) {
			return
		}
		if stored[kind] = true; len(w.Value) > 0 && w.Value[0] != savedMark {
			moves[field{kind, w.Key.State}] = true
		}
	})
	groupings := map[string]wire.Grouping{} // by the backup, because only other silos may have a kind
	for name := range stored {
		if ran := known.Ran(name); len(ran) > 0 {
			groupings[name] = ran[0].Group
		}
		if k := s.Kinds[name].Grain(); k != nil {
			grain := new(wire.Core).NewGrain()
			k.New(grain)
			cells, _ := grain.Fields()
			for _, c := range cells {
				moves[field{name, c.Number()}] = true
			}
		}
	}
	return func(key commit.StateKey) int {
		if !moves[field{key.Grain.Kind(), key.State}] {
			return 0
		}
		return s.Layout.OfSlot(view.SlotIn(key.Grain, groupings[key.Grain.Kind()]))
	}
}

// savedMark begins what grains save in the ledger outside of blocks. No encoding of a value does: it would be field 0.
const savedMark = 1
