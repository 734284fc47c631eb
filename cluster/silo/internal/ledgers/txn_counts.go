package ledgers

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Several ledgers may have started from copies of data directories of different ages, for example when the directories were
// restored from disk snapshots. A transaction across two ledgers may then be committed in one and missing in the other. The
// ledgers' transaction counts (commit.Tallies) reveal that: one ledger counts the transactions that it has committed, and the
// other counts those that it has finished or still has prepared.
//
// So a silo that has run before answers requests for a ledger only after it has compared that ledger's transaction counts with
// those of all other ledgers that have a leader. A ledger that gets its leader later is compared by that leader. Transactions
// continue in the meantime, so no single reading is a consistent snapshot. commit.FindGap allows for that if it gets two
// readings, of which the second began after the first had ended.

// comparison tracks an incarnation's progress in comparing the transaction counts.
type comparison struct {
	// needed is false for a directory that is new, or that predates transaction counts. In that case other silos have already
	// compared them.
	needed   bool
	verified [1 + view.MaxLedgers]atomic.Bool // indexed by ledger number: the ledger has been compared, so its requests may be answered
	inFlight singleflight.Group
}

// maxCompareDelay is the longest delay between two comparisons, while a ledger does not answer.
const maxCompareDelay = 10 * time.Second

// Compare compares the transaction counts until all ledgers have answered in the same comparison, or the incarnation ends.
func (s *Leaders) Compare() {
	for delay := 50 * time.Millisecond; s.comparison.needed; delay = backoff.Next(delay, maxCompareDelay) {
		if s.compareShared(s.Ledgers.Life.Context()) || !backoff.Sleep(s.Ledgers.Life.Context(), delay) {
			return
		}
		s.Self.Views.Lull.Await(s.Ledgers.Life.Done())
	}
}

// mayAnswer reports whether this silo has compared a ledger. A leader waits for one comparison.
func (s *Leaders) mayAnswer(ctx context.Context, number int, group *consensus.Group) bool {
	if !s.comparison.needed || s.comparison.verified[number].Load() {
		return true
	}

	if group.IsLeader() {
		s.compareShared(ctx)
	}

	return s.comparison.verified[number].Load()
}

// compareShared waits for a comparison, which all callers share. It reports whether the comparison covered all ledgers.
func (s *Leaders) compareShared(ctx context.Context) (all bool) {
	select {
	case done := <-s.comparison.inFlight.DoChan("", func() (any, error) { return s.compare(), nil }):
		return done.Val.(bool)
	case <-ctx.Done():
		return false
	}
}

// compare asks all leaders for their transaction counts twice, and halts the silo if one ledger lacks its part of transactions
// that another has. Otherwise it marks the ledgers that have answered as verified. It reports whether all ledgers have answered.
func (s *Leaders) compare() (all bool) {
	numbers := make([]int, 1+s.Ledgers.Layout.Count)
	for i := range numbers {
		numbers[i] = i
	}

	first := s.fetchTxnCounts(numbers)
	second := s.fetchTxnCounts(slices.Collect(maps.Keys(first)))
	if gap, found := commit.FindGap(first, second); found {
		mixed := &consensus.MixedCopies{
			Dir: s.Ledgers.Dir.Path, Proof: fmt.Sprintf("ledger %d lacks its part of %d transactions that ledger %d has", gap.Lacks, gap.Blocks, gap.Has),
			Advice: "Restore a backup. If there is none, see Config.AcceptMixedCopies",
		}

		if !s.AcceptMixedCopies {
			s.Ledgers.Life.Halt(mixed)
			return false
		}

		s.Self.Log.Warn("Config.AcceptMixedCopies lets this silo serve although transactions are split", "proof", mixed.Proof)
	}

	for number := range second {
		s.comparison.verified[number].Store(true)
	}

	return len(second) == len(numbers)
}

// fetchTxnCounts returns the transaction counts of the ledgers whose leaders answer in time.
func (s *Leaders) fetchTxnCounts(numbers []int) map[int]commit.Tallies {
	ctx, cancel := context.WithTimeout(s.Ledgers.Life.Context(), identity.AskTimeout)
	defer cancel()

	var mu sync.Mutex
	all := map[int]commit.Tallies{}
	_ = lifetime.AtOnce(numbers, func(number int) error { // ledgers that fail are asked again later
		reply, err := s.askLedger(ctx, number, &link.LeaderRequest{Op: link.OpTally})
		if err != nil {
			return err
		}

		t, err := commit.DecodeTallies(reply.Result)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			all[number] = t
		}

		return err
	})

	return all
}
