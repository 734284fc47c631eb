package ledgers

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ForgetClients bounds the number of transaction outcomes that ledger 0 remembers, until ctx ends. While this silo leads, it
// periodically makes the ledger forget the outcomes of the clients that have been idle the longest, and of the principals whose
// remembered outcomes exceed their limit (commit.KeptForOwner).
func (s *Keeper) ForgetClients(ctx context.Context) {
	tick := time.NewTicker(tuning.Get().QuietTime)
	defer tick.Stop()

	for previousPos := uint64(0); ; {
		s.Self.Views.Lull.Await(ctx.Done())
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}

		pos := s.Ledgers.Ledger.Pos()
		// Eras.Begin must precede each entry that is appended to ledger 0. Surplus returns the commands that forget idle clients,
		// and Excess those for the principals that exceed their limit.
		if previousPos > 0 && s.Ledgers.LedgerLog.IsLeader() && s.Ledgers.Eras.Begin(ctx, s.Ledgers.LedgerLog) == nil {
			commands := append(s.Ledgers.Ledger.Surplus(previousPos, commit.KeptQuiet, commit.KeptForQuiet),
				s.Ledgers.Ledger.Excess(s.Ledgers.Ledger, commit.KeptForOwner)...)
			for chunk := range slices.Chunk(commands, 4096) {
				_, _ = s.Ledgers.LedgerLog.Submit(commit.EncodeEntry(chunk...)) // if the entry is lost, the next iteration retries
			}
		}

		previousPos = pos
	}
}
