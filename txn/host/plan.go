package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// planning is what an execution keeps for a block with a plan.
type planning struct {
	planner host.Planner // nil: the block has no plan, or none that can be followed
	planned bool         // the attempt has its places
	keeps   bool         // it passes no locks on: an earlier attempt may have come back to one
	entered time.Time    // when the attempt got its places
}

// passes says whether the next attempt may pass locks on before it is submitted. That requires a leader that orders
// decisions, and a function that does not wait for a client. A block that spans ledgers keeps its locks.
func (x *execution) passes() bool {
	return (x.tries == 0 || x.planned) && !x.keeps && x.Silo && x.guest == nil && x.Leader.Ledgers.Count == 0 && x.Forgoes()
}

// enter gets the next attempt its places, if it has a plan, and returns who must hear how it ends. If away is true, the
// turn is given up and await follows.
func (x *execution) enter(ctx context.Context) (told []commit.Participant, away bool) {
	x.planned = false
	if x.planner == nil || x.tries >= tuning.Get().PlannedTries {
		return nil, false
	}
	x.planner.Away()
	var after int64
	for range tuning.Get().EnterTries {
		x.using.Lock()
		x.block.SetTime(max(x.clock.at(x.Now()), after+1))
		by := x.block.Holder()
		x.using.Unlock()
		more, reply, err := x.planner.Enter(ctx, by)
		told, after = append(told, more...), reply.After
		if x.planned = err == nil && !reply.Late; x.planned || err != nil {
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
	} else { // others must not wait for the places that it did get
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
