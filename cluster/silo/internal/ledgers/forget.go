package ledgers

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ForgetClients bounds the outcomes of blocks that ledger 0 remembers, until ctx ends. While this silo leads, it
// periodically has the ledger forget those of the clients that were quiet for longest, and of the principals that take too
// much.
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

		at := s.Ledgers.Ledger.Pos()
		if since > 0 && s.Ledgers.LedgerLog.IsLeader() && s.Ledgers.Eras.Begin(ctx, s.Ledgers.LedgerLog) == nil {
			forget := append(s.Ledgers.Ledger.Surplus(since, commit.KeptQuiet, commit.KeptForQuiet),
				s.Ledgers.Ledger.Excess(s.Ledgers.Ledger, commit.KeptForOwner)...)
			for some := range slices.Chunk(forget, 4096) {
				_, _ = s.Ledgers.LedgerLog.Submit(commit.EncodeEntry(some...)) // again the next time, if it is lost
			}
		}

		since = at
	}
}
