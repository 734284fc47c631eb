package recovery

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// The survivors' logs of several ledgers end at different moments. So one ledger may have its part (branch) of a transaction that another
// ledger knows nothing of. Such a ledger is ahead, and is rolled back to the entry before that branch. This may put a third ledger
// ahead, so the step is repeated. The result is the latest consistent cut, as in rollback recovery (Elnozahy et al., ACM
// Computing Surveys 2002).
//
// A ledger is also ahead if it has committed a transaction that a participant has aborted, or that another ledger has never seen.
// The hashes in the transaction counts show that from format 8 on. For earlier transactions, see branches.go.

// rollBackToConsistentCut rolls ledgers back until none is ahead.
func (r *recovery) rollBackToConsistentCut(ctx context.Context) error {
	for {
		txnCounts := r.txnCounts()
		number, found := r.firstAhead(txnCounts)
		if !found {
			return nil
		}

		possible, err := r.rollBack(ctx, number, txnCounts)
		if err != nil {
			return err
		}
		if !possible {
			return r.handleFailedRollback(ctx, number)
		}
	}
}

// txnCounts returns the transaction counts of all ledgers that a survivor has, keyed by ledger number. A ledger counts the
// transactions that it shares with each other ledger.
func (r *recovery) txnCounts() map[int]commit.Tallies {
	all := map[int]commit.Tallies{}
	for number, ledger := range r.ledgers {
		if !r.isMissing(number) {
			all[number] = ledger.Tallies()
		}
	}

	return all
}

// rollBack replays a ledger up to its last state that is not ahead of the others. It reports false if the log has no such state.
func (r *recovery) rollBack(ctx context.Context, number int, others map[int]commit.Tallies) (possible bool, _ error) {
	end := r.ledgers[number].Pos()
	unmatched := r.firstUnmatched(number)

	var last uint64
	err := r.replay(ctx, number, 0, func(l *commit.Ledger) bool {
		if l.Pos() >= unmatched || r.isAhead(number, l.Tallies(), others) {
			return true
		}

		last = l.Pos()
		possible = true

		return false
	})
	if err != nil || !possible {
		return false, err
	}

	r.Log.Warn("recovery: a ledger is rolled back, because another lacks its part of a transaction", "ledger", number, "from", end, "to", last)

	return true, r.replay(ctx, number, last, func(l *commit.Ledger) bool { return l.Pos() >= last })
}

// handleFailedRollback handles a ledger that cannot be rolled back far enough. If the administrator accepts that (siloctl recover
// --partial), all ledgers keep all their entries.
func (r *recovery) handleFailedRollback(ctx context.Context, ahead int) error {
	err := r.inconsistent(fmt.Sprintf("ledger %d has parts of transactions that another ledger lacks, and no snapshot from before them", ahead))
	if err != nil {
		return err
	}

	for number := range r.txnCounts() {
		if err := r.replay(ctx, number, math.MaxUint64, nil); err != nil {
			return err
		}
	}

	return nil
}

// firstAhead returns the lowest number of a ledger that is ahead.
func (r *recovery) firstAhead(txnCounts map[int]commit.Tallies) (number int, found bool) {
	for _, number := range slices.Sorted(maps.Keys(txnCounts)) {
		if r.ledgers[number].Pos() >= r.firstUnmatched(number) || r.isAhead(number, txnCounts[number], txnCounts) {
			return number, true
		}
	}

	return 0, false
}

// isAhead reports whether a ledger, whose transaction counts are own, has its branch of a transaction that one of the other ledgers
// lacks.
func (r *recovery) isAhead(number int, own commit.Tallies, others map[int]commit.Tallies) bool {
	for _, ownCounts := range own.All {
		if slices.ContainsFunc(ownCounts.Decided, func(sum uint64) bool { return r.aborted[sum] }) {
			return true
		}

		other, exists := others[ownCounts.Other]
		if !exists {
			continue
		}

		otherCounts := other.With(number)
		asCoordinating, _ := commit.Ahead(ownCounts, otherCounts)
		_, asParticipant := commit.Ahead(otherCounts, ownCounts)
		if asCoordinating || asParticipant {
			return true
		}
	}

	return false
}
