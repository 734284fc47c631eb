package silo

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const (
	// keptForQuiet is how many bytes the ledger may take for clients that are quiet, and for what became of their blocks.
	// It knows that of keptQuiet clients at most: those that are gone without a goodbye leave some hundred bytes each.
	keptForQuiet = 8 << 20
	keptQuiet    = 2048
)

// forgetClients has the ledger, where this silo leads it, forget what became of the blocks of clients that were quiet for
// longest, and of the principals that take too much.
func (s *run) forgetClients(ctx context.Context) {
	tick := time.NewTicker(tuning.Get().QuietTime)
	defer tick.Stop()
	for since := uint64(0); ; {
		s.views.Lull.Await(ctx.Done())
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		at := s.ledger.Pos()
		if since > 0 && s.group.IsLeader() && s.beginEra(ctx) == nil {
			forget := append(s.ledger.Surplus(since, keptQuiet, keptForQuiet), s.ledger.Excess(s.ledger, commit.KeptForOwner)...)
			for some := range slices.Chunk(forget, 4096) {
				_, _ = s.group.Submit(commit.EncodeEntry(some...)) // again the next time, if it is lost
			}
		}
		since = at
	}
}
