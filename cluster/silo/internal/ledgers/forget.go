package ledgers

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ForgetClients has the ledger, where this silo leads it, forget what became of the blocks of clients that were quiet for
// longest, and of the principals that take too much.
func (s *Keeper) ForgetClients(ctx context.Context) {
	tick := time.NewTicker(tuning.Get().QuietTime)
	defer tick.Stop()
	for since := uint64(0); ; {
		s.Self.Views.Lull.Await(ctx.Done())
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		at := s.Shelf.Ledger.Pos()
		if since > 0 && s.Shelf.Group.IsLeader() && s.Shelf.Eras.Begin(ctx, s.Shelf.Group) == nil {
			forget := append(s.Shelf.Ledger.Surplus(since, commit.KeptQuiet, commit.KeptForQuiet), s.Shelf.Ledger.Excess(s.Shelf.Ledger, commit.KeptForOwner)...)
			for some := range slices.Chunk(forget, 4096) {
				_, _ = s.Shelf.Group.Submit(commit.EncodeEntry(some...)) // again the next time, if it is lost
			}
		}
		since = at
	}
}
