package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file handles queries about attempts and outcomes. Participants ask a coordinator for the status of an attempt, or wound
// (abort) the attempt (Status, Wounded). Callers ask the ledger for the outcome of a transaction (Outcome), or of a call that is
// retried (Resume). Such an inquiry is an entry of the log, and aborts whatever has not committed yet. Any goroutine may call these
// methods.

// Status returns the status of an attempt of this coordinator, for a participant that asks. With commit.AllAttempts as the
// attempt number, it returns NoticeRunning until the transaction has returned: see MayInquire.
func (c *Coordinator) Status(a commit.Attempt) link.Notice {
	if a.N == commit.AllAttempts && c.isUnfinished(a.ID) {
		return link.Notice{Kind: link.NoticeRunning, Attempt: a}
	}

	c.mu.Lock()
	r, isRunning := c.attempts[a]
	var kind link.NoticeKind
	hasEnded := false
	if !isRunning {
		kind, hasEnded = c.ended.get(a)
	}
	c.mu.Unlock()

	switch {
	case hasEnded:
		return link.Notice{Kind: kind, Attempt: a}
	case !isRunning:
		return link.Notice{Kind: link.NoticeLost, Attempt: a}
	}

	n := link.Notice{Kind: link.NoticeRunning, Attempt: a}
	r.branch.With(func(b *commit.Block) {
		// An attempt that has ended sends its own notice in a moment. Until then its function may still use the state.
		if b.Attempt() == a && !r.keepsLocks.Load() && (b.Phase() == commit.Submitted || b.Phase() == commit.Asking) {
			n.Kind = link.NoticeSubmitted
		}
	})

	return n
}

// Wound asks the coordinator at an address to stop an attempt.
func (c *Coordinator) Wound(addr string, a commit.Attempt) {
	if addr != c.Addr {
		c.Tell(addr, link.Notice{Kind: link.NoticeWound, Attempt: a})
		return
	}
	c.Wounded(addr, a)
}

// Wounded stops an attempt of this coordinator on behalf of an older transaction at the silo with the address from. If the
// attempt is already submitted or over, that silo has missed the notice, or has admitted a call of the attempt that arrived
// after the notice, so it is notified again.
func (c *Coordinator) Wounded(from string, a commit.Attempt) {
	c.mu.Lock()
	r := c.attempts[a]
	c.mu.Unlock()

	stopped := false
	if r != nil {
		r.branch.With(func(b *commit.Block) { stopped = b.Wound(a) })
	}

	if stopped {
		r.stop(commit.ErrWounded)
		return
	}

	if n := c.Status(a); n.Kind != link.NoticeRunning && !c.faults.ignoreLateWounds.On() {
		c.Tell(from, n)
	}
}

// Ask asks the coordinator at an address for the status of an attempt.
func (c *Coordinator) Ask(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
	if addr == c.Addr {
		return c.Status(a), nil
	}
	return c.Config.Ask(ctx, addr, a)
}

// Forgo tells the leader that an attempt will have no decision, so that [Order] stops holding back the decisions that have read
// its versions. If the message is lost, they stop waiting after tuning.Values.OrderTime. It implements grainhost.Coordinator.
func (c *Coordinator) Forgo(a commit.Attempt) {
	if !c.Forgoes() {
		return
	}

	go func() { // ends after tuning.Values.OrderTime
		ctx, cancel := context.WithTimeout(c.lifetimeCtx, tuning.Get().OrderTime)
		defer cancel()
		_, _ = c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpForgo, Forgone: a})
	}()
}

// Load reads transactional state at the leader of its ledger.
func (c *Coordinator) Load(ctx context.Context, key commit.StateKey) (commit.Attempt, []byte, error) {
	return c.loadFrom(ctx, c.router().LedgerOf(key), key)
}

func (c *Coordinator) loadFrom(ctx context.Context, ledger int, key commit.StateKey) (commit.Attempt, []byte, error) {
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpLoad, Ledger: ledger, Key: key})
	if err != nil {
		return commit.Attempt{}, nil, err
	}
	return reply.Version, reply.Value, nil
}

// Outcome returns the outcome of a transaction. If the ledger has no record of the transaction, it first logs an abort.
func (c *Coordinator) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	return c.outcome(ctx, id, true)
}

// outcome implements Outcome. isOwnID reports that the id belongs to the caller. An inquiry about another party's id could abort
// a transaction that is still running, so it must pass MayInquire first.
func (c *Coordinator) outcome(ctx context.Context, id wire.BlockID, isOwnID bool) (wire.Outcome, error) {
	if id.IsZero() {
		return 0, errors.New("txn: the zero ID does not identify a transaction")
	}
	if c.faults.guessOutcome.On() {
		return wire.Aborted, nil
	}

	if !isOwnID {
		if err := c.MayInquire(ctx, commit.ID(id)); err != nil {
			return 0, err
		}
	}

	r, err := c.inquireAs(ctx, commit.Inquire{ID: commit.ID(id)}, isOwnID)
	if err != nil {
		return 0, fmt.Errorf("asking for the outcome of transaction %v: %w", id, err)
	}

	switch r.Code {
	case commit.Committed:
		return wire.Committed, nil
	case commit.Aborted:
		return wire.Aborted, nil
	case commit.Forgotten:
		return wire.Forgotten, nil
	}

	return 0, fmt.Errorf("asking for the outcome of transaction %v: %s", id, r.Reason)
}

// inquire sends an inquiry to the ledger. An inquiry may be repeated: it never changes an outcome.
func (c *Coordinator) inquire(ctx context.Context, q commit.Inquire) (commit.Result, error) {
	return c.inquireAs(ctx, q, true)
}

// inquireAs implements inquire. The ledger refuses an id that is too far ahead of the ids that it knows. If the id is the
// caller's own, inquireAs then makes the ledger forget the ids that are far behind it, and asks again.
func (c *Coordinator) inquireAs(ctx context.Context, q commit.Inquire, isOwnID bool) (commit.Result, error) {
	// forgotOldIDs reports that the ledger was told to forget old ids, which is done at most once.
	forgotOldIDs := false
	for attempt := 0; ; attempt++ {
		sleepBeforeRetry(ctx, attempt)
		r, err := c.propose(ctx, q)
		switch {
		case errors.Is(err, wire.ErrUnknown) && ctx.Err() == nil: // the answer was lost: ask again
		case err != nil:
			return r, err
		case r.Code == commit.Invalid && isOwnID && !forgotOldIDs && q.ID.Seq > inquiryWindow:
			// The gap consists of many calls that began no transaction. Calls that old have certainly ended.
			forgotOldIDs = true
			if _, err := c.propose(ctx, commit.Confirm{Client: q.ID.Client, UpTo: q.ID.Seq - inquiryWindow}); err != nil && !errors.Is(err, wire.ErrUnknown) {
				return r, err
			}
		default:
			return r, nil
		}
	}
}

// inquiryWindow is how many ids back, from its newest, a client may ask for outcomes. It is half of what the ledger remembers.
const inquiryWindow = 1 << 15

// attemptsPerExecution is the number of attempts that one execution of a call may make before the attempts of a retry of the call
// would have the same names.
const attemptsPerExecution = 1 << 16

// Resume asks for the outcome of a call that is retried under its id. If the call has committed, Resume returns the stored reply
// and done. Otherwise it makes the ledger abort all earlier attempts, and returns the last aborted attempt number as after. No
// other caller of Resume gets that number, so the attempts after it belong to this caller. If parts of the call (transactions that
// it has caused, with ids of their own) have committed, but no transaction under the call's own id, the call is resumed only if
// mayRerun allows it to run again.
func (c *Coordinator) Resume(ctx context.Context, root wire.BlockID, mayRerun bool) (reply []byte, after uint32, done bool, err error) {
	q := commit.Inquire{ID: commit.ID(root), Past: attemptsPerExecution}
	if mayRerun {
		q.N = 1 // with any N but 0, a part of the call that has committed does not count as its outcome
	}

	r, err := c.inquire(ctx, q)
	switch {
	case err != nil:
	case r.Code == commit.Committed && r.HasReply:
		return r.Reply, 0, true, nil
	case r.Code == commit.Committed:
		err = wire.ErrReplyLost
	case r.Code == commit.Aborted && r.Attempt.N == commit.AllAttempts:
		err = fmt.Errorf("its outcome was asked for, and it is aborted: make a new call: %w", wire.ErrAborted)
	case r.Code == commit.Forgotten:
		err = fmt.Errorf("the ledger no longer knows the outcome of this call: %w", wire.ErrUnknown)
	case r.Code != commit.Aborted:
		err = fmt.Errorf("the ledger does not report the outcome of this call: %s: %w", r.Reason, wire.ErrUnknown)
	}

	return nil, r.Attempt.N, false, err
}
