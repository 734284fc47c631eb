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
	keeps   bool         // it passes no locks on: its plan is guessed, or an earlier attempt may have come back to one
	entered time.Time    // when the attempt got its places
	guesses bool         // the program has given no plan, and the opener may guess one
	busy    int          // see link.PlanReply
}

// plan finds the block's planner, if it has one.
func (x *execution) plan() {
	switch {
	case x.opener == nil:
	case x.cl.Plan != nil:
		x.planner = x.opener.Planner(x.cl.Plan)
	case !x.light && tuning.Get().GuessAfter > 0 && x.passes():
		x.planner, x.guesses = x.opener.Guess(), true
		// Blocks without a plan run beside it, at least until all silos guess. They would undo long chains of passed locks.
		x.keeps = x.planner != nil
	}
}

// learn tells the opener how the block went, for its next guesses.
func (x *execution) learn(committed bool) {
	if !x.guesses {
		return
	}
	x.using.Lock()
	defer x.using.Unlock()
	x.opener.Learn(host.Course{Tries: x.tries + 1, Committed: committed, Records: x.block.Records(), Planned: x.planner != nil, Busy: x.busy})
}

// leavesTurn says whether other calls may run at the opener's grain before the attempt has ended. The caller of a txn.Atomic
// relies on its turn, so a guessed plan does not allow that.
func (x *execution) leavesTurn() bool { return x.planned && !x.guesses }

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
		told, after, x.busy = append(told, more...), reply.After, int(reply.Busy)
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
// Attempts that come out of a line one by one would have a batch each. Nobody but its caller waits for the outcome of one that
// leaves its turn.
func (x *execution) slack(now time.Time) time.Duration {
	slack := now.Sub(x.entered) / 4
	if !x.leavesTurn() || slack < time.Millisecond || !tuning.Get().PlanSlack {
		return 0
	}
	return min(slack, link.MaxSlack)
}
