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

// This file has the questions about attempts and outcomes. Participants ask a coordinator how far an attempt is, or wound it
// (Status, Wounded). Callers ask the ledger what became of a block (Outcome), or of a call that is retried (Resume). Such a
// question is an entry of the log, and aborts what has not committed. Any goroutine may call these methods.

// Status says how far an attempt of this coordinator is, for a participant that asks. With commit.AllAttempts as the number,
// it says NoticeRunning until the block has returned: see MayInquire.
func (c *Coordinator) Status(a commit.Attempt) link.Notice {
	if a.N == commit.AllAttempts && c.isOpen(a.ID) {
		return link.Notice{Kind: link.NoticeRunning, Attempt: a}
	}

	c.mu.Lock()
	r, runs := c.attempts[a]
	var kind link.NoticeKind
	over := false
	if !runs {
		kind, over = c.ended.get(a)
	}
	c.mu.Unlock()

	switch {
	case over:
		return link.Notice{Kind: kind, Attempt: a}
	case !runs:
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

// Wounded stops an attempt of this coordinator's, for an older block at the silo that is at from. If the attempt is
// submitted or over, that silo has not heard of it, or has let in a late call of the attempt: it is told again.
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

// Ask asks the coordinator at an address how far an attempt is.
func (c *Coordinator) Ask(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
	if addr == c.Addr {
		return c.Status(a), nil
	}
	return c.Config.Ask(ctx, addr, a)
}

// Forgo tells the leader that an attempt will have no decision, so that [Order] stops holding back those that have read its
// versions. If the leader does not hear it, they give up after the tuning OrderTime. It implements host.Coordinator.
func (c *Coordinator) Forgo(a commit.Attempt) {
	if !c.Forgoes() {
		return
	}

	go func() { // ends after the tuning OrderTime
		ctx, cancel := context.WithTimeout(c.life, tuning.Get().OrderTime)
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

// Outcome asks what became of a block, logging its abort first where nothing is known.
func (c *Coordinator) Outcome(ctx context.Context, id wire.BlockID) (wire.Outcome, error) {
	return c.outcome(ctx, id, true)
}

// outcome is Outcome. own says that the id belongs to the asker. A question about another's id could abort a block that
// still runs, so it must pass MayInquire first.
func (c *Coordinator) outcome(ctx context.Context, id wire.BlockID, own bool) (wire.Outcome, error) {
	if id.IsZero() {
		return 0, errors.New("txn: the zero ID names no atomic block")
	}
	if c.faults.guessOutcome.On() {
		return wire.Aborted, nil
	}

	if !own {
		if err := c.MayInquire(ctx, commit.ID(id)); err != nil {
			return 0, err
		}
	}

	r, err := c.inquireAs(ctx, commit.Inquire{ID: commit.ID(id)}, own)
	if err != nil {
		return 0, fmt.Errorf("asking for the outcome of atomic block %v: %w", id, err)
	}

	switch r.Code {
	case commit.Committed:
		return wire.Committed, nil
	case commit.Aborted:
		return wire.Aborted, nil
	case commit.Forgotten:
		return wire.Forgotten, nil
	}

	return 0, fmt.Errorf("asking for the outcome of atomic block %v: %s", id, r.Reason)
}

// inquire asks the ledger. A question may be repeated: it never changes an outcome.
func (c *Coordinator) inquire(ctx context.Context, q commit.Inquire) (commit.Result, error) {
	return c.inquireAs(ctx, q, true)
}

// inquireAs is inquire. The ledger refuses an id that is too far ahead of those that it knows. If the id is the asker's own,
// inquireAs then has the ledger forget the ids far behind it, and asks again.
func (c *Coordinator) inquireAs(ctx context.Context, q commit.Inquire, own bool) (commit.Result, error) {
	// ahead says that the ledger was told to forget old ids. That is tried once.
	ahead := false
	for tries := 0; ; tries++ {
		pause(ctx, tries)
		r, err := c.propose(ctx, q)
		switch {
		case errors.Is(err, wire.ErrUnknown) && ctx.Err() == nil: // the answer was lost: ask again
		case err != nil:
			return r, err
		case r.Code == commit.Invalid && own && !ahead && q.ID.Seq > window:
			// Many calls that began no block lie between: what is that old is surely over.
			ahead = true
			if _, err := c.propose(ctx, commit.Confirm{Client: q.ID.Client, UpTo: q.ID.Seq - window}); err != nil && !errors.Is(err, wire.ErrUnknown) {
				return r, err
			}
		default:
			return r, nil
		}
	}
}

// window is how many ids back, from its newest, a client may ask for outcomes. It is half of what the ledger remembers.
const window = 1 << 15

// attemptsBetween is how many attempts one execution of a call may make before the attempts of a retry of
// the call would have the same names.
const attemptsBetween = 1 << 16

// Resume asks what became of a call that is retried under its id. If the call has committed, Resume returns the kept reply
// and done. Otherwise it has the ledger abort all earlier attempts, and returns the last aborted number as after. No other
// caller of Resume gets that number, so the attempts after it are this caller's. If parts of the call have committed, but no
// block under the call's own id, the call is resumed only if anew says that it may run again.
func (c *Coordinator) Resume(ctx context.Context, root wire.BlockID, anew bool) (reply []byte, after uint32, done bool, err error) {
	q := commit.Inquire{ID: commit.ID(root), Past: attemptsBetween}
	if anew {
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
		err = fmt.Errorf("its outcome was asked for, and it is aborted: call anew: %w", wire.ErrAborted)
	case r.Code == commit.Forgotten:
		err = fmt.Errorf("the ledger no longer knows the outcome of this call: %w", wire.ErrUnknown)
	case r.Code != commit.Aborted:
		err = fmt.Errorf("the ledger does not tell the outcome of this call: %s: %w", r.Reason, wire.ErrUnknown)
	}

	return nil, r.Attempt.N, false, err
}
