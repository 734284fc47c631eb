package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A transaction with a plan declares in advance the grains that it will call. Before such an attempt runs, enterQueues releases the
// turn of the initiator (the grain that began the transaction), and gets the attempt a position in the queue of each grain
// (commit.Lines). awaitQueues then waits until the attempt is first at the initiator's grain, and reacquires the turn.
// execution.attempt calls both. The messages are sent by the Planner of package grains/host.

// planState is the state that an execution keeps for a transaction with a plan.
type planState struct {
	planner    grainhost.Planner // nil if the transaction has no plan, or none that can be followed
	planned    bool              // the attempt has its positions in the queues
	keepsLocks bool              // disables early lock release, because an earlier attempt may have needed a released lock again
	enteredAt  time.Time         // when the attempt got its positions
}

// mayReleaseEarly reports whether the next attempt may release locks before it is submitted. That requires a leader that orders
// decisions ([Order], Config.Forgoes), and a function that does not wait for a client. With several ledgers, transactions keep
// their locks.
func (x *execution) mayReleaseEarly() bool {
	return (x.retries == 0 || x.planned) && !x.keepsLocks && x.Silo && x.clientTxn == nil && x.Leader.Ledgers.Count == 0 && x.Forgoes()
}

// enterQueues gets the next attempt its positions in the queues, if it has a plan, and returns the grains that must be notified
// of its outcome. If releasedTurn is true, the caller must call awaitQueues.
func (x *execution) enterQueues(ctx context.Context) (participants []commit.Participant, releasedTurn bool) {
	x.planned = false
	if x.planner == nil || x.retries >= tuning.Get().PlannedTries {
		return nil, false
	}

	x.planner.Away() // releases the turn
	var after int64

	// The queues are ordered by age. If a younger attempt has gone ahead in one of them, the reply has its field Late set, and
	// its field After is the timestamp that the next request must exceed.
	for range tuning.Get().EnterTries {
		x.txnMu.Lock()
		x.txn.SetTime(max(x.clock.at(x.Now()), after+1))
		holder := x.txn.Holder()
		x.txnMu.Unlock()

		more, reply, err := x.planner.Enter(ctx, holder)
		participants = append(participants, more...)
		after = reply.After
		x.planned = err == nil && !reply.Late
		if x.planned || err != nil {
			break
		}
	}

	x.enteredAt = x.Now()
	return participants, true
}

// awaitQueues returns when the attempt may begin, after reacquiring the turn.
func (x *execution) awaitQueues(ctx context.Context, branch *link.Branch, participants []commit.Participant) error {
	for _, p := range participants {
		branch.Join(p)
	}

	if x.planned {
		x.planner.Await(ctx, branch.Holder.Attempt)
	} else { // others must not wait for the positions that it did get
		x.notifyParticipants(branch, link.Notice{Kind: link.NoticeUnplanned, Attempt: branch.Holder.Attempt})
	}

	return x.planner.Back(ctx, branch.Holder) // reacquires the turn
}

// slack returns how long the attempt's decision may wait for others to share its batch: a quarter of the time that the attempt
// has taken. Otherwise attempts that leave a queue one by one would have a batch each. Only its caller waits for a planned
// attempt's outcome.
func (x *execution) slack(now time.Time) time.Duration {
	slack := now.Sub(x.enteredAt) / 4
	if !x.planned || slack < time.Millisecond || !tuning.Get().PlanSlack {
		return 0
	}
	return min(slack, link.MaxSlack)
}
