package rights

import (
	"cmp"
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file records failed handovers. A handover has failed if a silo has stopped with writes to variables that may exist
// nowhere else. Exported names call its store stranded. The record stays until a later handover of the store succeeds. Only an
// administrator removes such a store.

// NoteStranded records in the ledger that the handover of this incarnation has failed, and retries until ctx ends.
func (s *Rights) NoteStranded(ctx context.Context) error {
	return s.recordHandoverOutcome(ctx, &s.failureRecorded, func(rec *record) { rec.Stranded = s.Self.Incarnation })
}

// HasNotedStranded reports whether NoteStranded has written its record.
func (s *Rights) HasNotedStranded() bool { return s.failureRecorded.Load() }

// IsStranded reports whether the last handover of a store has failed. The record has the last incarnation whose handover failed
// (Stranded), and the last one whose handover succeeded (Rested).
func (s *Rights) IsStranded(store view.SiloID) bool {
	rec, _ := s.readRecord(ActorOf(store))
	return rec.Stranded > rec.Rested
}

// CheckStranded returns an error if the last handover of a store has failed.
func (s *Rights) CheckStranded(store view.SiloID) error {
	if s.IsStranded(store) {
		return fmt.Errorf("store %s has recorded that it could not hand its variables over", store)
	}

	return nil
}

// examineFailedHandovers reports the stores whose handover has failed, and whose silos are down.
func (s *Rights) examineFailedHandovers(f *wire.Findings) {
	stores, _ := s.LedgerLog.Members()
	table := s.Self.Views.Current()

	for _, store := range stores.List {
		id := view.SiloID(store.ID)
		member, known := table.Member(id)
		if known && member.Alive() {
			continue
		}

		if err := s.CheckStranded(id); err != nil {
			name := cmp.Or(member.Addr, store.ID)
			f.Trouble(wire.Trouble{
				Area: wire.AreaSilo, Name: "variables", Cause: err.Error(),
				What: fmt.Sprintf("silo %s has stopped without handing its variables over, and may have the only copy of some writes", name),
				Next: fmt.Sprintf("Start it with its directory, and then run siloctl drain %s. To give those writes up, run siloctl remove %s", name, id),
			})
		}
	}
}
