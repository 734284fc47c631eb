package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A block with a plan names beforehand the grains that it will call. Before such an attempt runs, enter gives up the
// opener's turn, and gets the attempt a position in the queue of each grain (commit.Lines). await then waits until the
// attempt is first at the opener's grain, and takes the turn back. execution.attempt calls both. The messages are sent by
// host.Planner, of grains/host.

// planning is what an execution keeps for a block with a plan.
type planning struct {
	planner    host.Planner // nil: the block has no plan, or none that can be followed
	planned    bool         // the attempt has its positions in the queues
	keepsLocks bool         // no early lock release: an earlier attempt may have needed such a lock again
	entered    time.Time    // when the attempt got its positions
}

// mayReleaseEarly says whether the next attempt may release locks before it is submitted. That requires a leader that orders
// decisions, and a function that does not wait for a client. With several ledgers, blocks keep their locks.
func (x *execution) mayReleaseEarly() bool {
	return (x.tries == 0 || x.planned) && !x.keepsLocks && x.Silo && x.guest == nil && x.Leader.Ledgers.Count == 0 && x.Forgoes()
}

// enter gets the next attempt its positions, if it has a plan, and returns the grains that must hear how it ends. If away is
// true, the turn is given up, and the caller must call await.
func (x *execution) enter(ctx context.Context) (told []commit.Participant, away bool) {
	x.planned = false
	if x.planner == nil || x.tries >= tuning.Get().PlannedTries {
		return nil, false
	}

	x.planner.Away()
	var after int64

	// Lines are in the order of age. If a younger attempt has gone ahead in one, the reply is Late, and its After is the
	// time to beat.
	for range tuning.Get().EnterTries {
		x.blockMu.Lock()
		x.block.SetTime(max(x.clock.at(x.Now()), after+1))
		by := x.block.Holder()
		x.blockMu.Unlock()

		more, reply, err := x.planner.Enter(ctx, by)
		told = append(told, more...)
		after = reply.After
		x.planned = err == nil && !reply.Late
		if x.planned || err != nil {
			break
		}
	}

	x.entered = x.Now()
	return told, true
}

// await returns when the attempt may begin, with the turn.
func (x *execution) await(ctx context.Context, branch *link.Branch, told []commit.Participant) error {
	for _, p := range told {
		branch.Join(p)
	}

	if x.planned {
		x.planner.Await(ctx, branch.Holder.Attempt)
	} else { // others must not wait for the positions that it did get
		x.tell(branch, link.Notice{Kind: link.NoticeUnplanned, Attempt: branch.Holder.Attempt})
	}

	return x.planner.Back(ctx, branch.Holder)
}

// slack is how long the attempt's decision may wait for others to share its batch: a quarter of the time that it has taken.
// Attempts that come out of a line one by one would have a batch each. Nobody but its caller waits for a planned attempt's
// outcome.
func (x *execution) slack(now time.Time) time.Duration {
	slack := now.Sub(x.entered) / 4
	if !x.planned || slack < time.Millisecond || !tuning.Get().PlanSlack {
		return 0
	}
	return min(slack, link.MaxSlack)
}
