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

// Several ledgers may have started from copies of different ages, for example when data directories were put back from
// snapshots of disks. A block over two ledgers may then be committed in one and missing in the other. Tallies show that: one
// ledger counts the blocks that it has committed, and the other counts those that it has finished or still has prepared.
//
// So a silo that has run before answers for a ledger only after it has compared that ledger's tallies with those of all
// others that have a leader. A ledger that gets its leader later is compared by that leader. Blocks go on meanwhile, so no
// one reading is of a single moment. commit.FindGap allows for that if it gets two readings, the second begun after the
// first has ended.

// comparison is how far an incarnation has come with that.
type comparison struct {
	// needed is false for a directory that is new, or from before the ledgers counted. Other silos have compared then.
	needed bool
	fits   [1 + view.MaxLedgers]atomic.Bool // by the ledger's number: it has been compared, and may be answered for
	round  singleflight.Group
}

// lastComparePause is the longest time between two comparisons, while a ledger does not answer.
const lastComparePause = 10 * time.Second

// Compare compares until all ledgers have answered at once, or the incarnation ends.
func (s *Leaders) Compare() {
	for pause := 50 * time.Millisecond; s.comparison.needed; pause = backoff.Next(pause, lastComparePause) {
		if s.compareShared(s.Ledgers.Life.Context()) || !backoff.Sleep(s.Ledgers.Life.Context(), pause) {
			return
		}
		s.Self.Views.Lull.Await(s.Ledgers.Life.Done())
	}
}

// mayAnswer says whether this silo has compared a ledger. A leader waits for one comparison.
func (s *Leaders) mayAnswer(ctx context.Context, number int, group *consensus.Group) bool {
	if !s.comparison.needed || s.comparison.fits[number].Load() {
		return true
	}

	if group.IsLeader() {
		s.compareShared(ctx)
	}

	return s.comparison.fits[number].Load()
}

// compareShared waits for a comparison, which all callers share. It says whether that has covered all ledgers.
func (s *Leaders) compareShared(ctx context.Context) (all bool) {
	select {
	case done := <-s.comparison.round.DoChan("", func() (any, error) { return s.compare(), nil }):
		return done.Val.(bool)
	case <-ctx.Done():
		return false
	}
}

// compare asks all leaders for their tallies twice, and halts the silo if one ledger lacks its part of blocks that another
// has. Otherwise it marks the ledgers that have answered as fit. It says whether all have.
func (s *Leaders) compare() (all bool) {
	numbers := make([]int, 1+s.Ledgers.Layout.Count)
	for i := range numbers {
		numbers[i] = i
	}

	first := s.tallies(numbers)
	second := s.tallies(slices.Collect(maps.Keys(first)))
	if gap, found := commit.FindGap(first, second); found {
		mixed := &consensus.MixedCopies{
			Dir: s.Ledgers.Dir.Path, Proof: fmt.Sprintf("ledger %d lacks its part of %d atomic blocks that ledger %d has", gap.Lacks, gap.Blocks, gap.Has),
			Advice: "Restore a backup. If there is none, see Config.AcceptMixedCopies",
		}

		if !s.AcceptMixedCopies {
			s.Ledgers.Life.Halt(mixed)
			return false
		}

		s.Self.Log.Warn("Config.AcceptMixedCopies lets this silo serve although atomic blocks are split", "proof", mixed.Proof)
	}

	for number := range second {
		s.comparison.fits[number].Store(true)
	}

	return len(second) == len(numbers)
}

// tallies returns those of the ledgers whose leaders answer in time.
func (s *Leaders) tallies(numbers []int) map[int]commit.Tallies {
	ctx, cancel := context.WithTimeout(s.Ledgers.Life.Context(), identity.AskTimeout)
	defer cancel()

	var mu sync.Mutex
	all := map[int]commit.Tallies{}
	_ = lifetime.AtOnce(numbers, func(number int) error { // the others are asked again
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
