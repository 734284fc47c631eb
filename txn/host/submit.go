package host

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file takes an attempt whose function has succeeded to its outcome. submit builds the decision (the commit record), lets the
// participants release their locks, and sends the decision to the leader. If that first proposal commits, everything stays on the
// caller's goroutine. Otherwise decideInBackground starts a goroutine that outlives the caller's context. It runs decide, which
// asks the ledger until the outcome is known or Config.Settle has passed. finish notifies the participants.

// encodeReply encodes the transaction's value as the reply that the ledger keeps. If encoding panics for an unexpected reason, it
// abandons the attempt, so that nothing is left behind.
func (x *execution) encodeReply(branch *link.Branch) (reply []byte, hasReply bool, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *wire.NestedTooDeep:
			err = p
		case *wire.MarshalFailure:
			err = p
		default:
			x.abandon(branch, errPanicked)
			panic(p)
		}
	}()

	reply, hasReply = x.closure.Encode(x.initiator.Result())
	return reply, hasReply, nil
}

// submit submits the attempt to the ledger. It returns when the outcome is known, or when ctx ends. In the latter case the
// transaction is in doubt for the caller, and its outcome is still determined in the background.
func (x *execution) submit(ctx context.Context, branch *link.Branch, proposalBuf *link.Proposal) commit.Verdict {
	var reply []byte
	var hasReply bool
	var err error
	if x.keepsReply {
		reply, hasReply, err = x.encodeReply(branch)
		if err != nil {
			x.funcErr = err
			return x.abandon(branch, err)
		}
	}
	if x.callSilo != nil {
		if err := announceChanges(ctx, x, branch); err != nil && errors.Is(context.Cause(ctx), commit.ErrWounded) {
			return x.abandon(branch, nil)
		} else if err != nil {
			return x.abandon(branch, err)
		}
	}

	var d commit.Decision
	branch.With(func(b *commit.Block) { d, err = b.Submit(reply, hasReply) })
	if err != nil {
		return x.abandon(branch, nil)
	}
	if x.initiator != nil {
		x.initiator.Close(branch) // the transaction no longer holds the turn in which it was begun
	}

	d.Checks = branch.Checks()
	hasChanges := len(d.Writes)+len(d.Ops) > 0
	x.resultIfCommitted = grainhost.Ending{Committed: hasChanges, Reply: reply, HasReply: hasReply && hasChanges}
	if !hasChanges && x.mayOnlyValidate(d) {
		x.leaveSerializer(false)
		return x.commitByValidation(ctx, branch, d)
	}

	decision := x.withFormatFields(d)
	if !hasChanges && x.hasCallID {
		decision, err = withOwnID(ctx, x.Coordinator, decision)
		if err != nil {
			return x.abandon(branch, err)
		}
	}

	x.checksInconclusive, x.cut = false, nil
	s := submission{execution: x, branch: branch, releaseHeldLocks: x.releaseLocks(branch, d), decision: decision}
	// The decision of a client's transaction must pass Guest.Check first, and several ledgers need the router. decide does both.
	if x.clientTxn == nil && !x.usesRouter() {
		s.send(proposalBuf)
	}
	// While it waits for the commit, a transaction with a plan (plan.go) releases its turn (Away). Any other transaction tells its
	// initiator, the turn in which it was begun, whether the next turn may already begin. That is allowed only if the locks are
	// released, and no later turn can distinguish the decision from a committed one.
	if x.planned {
		x.planner.Away()
	} else if x.initiator != nil && x.planner == nil {
		x.initiator.Submitted(s.releaseHeldLocks == nil && changesOnlyStates(d))
	}
	x.leaveSerializer(false)
	if s.proposal != nil {
		select {
		case <-s.proposal.Done():
			if r, applied, err := s.firstResult(); err == nil && r.Code == commit.Committed {
				var v commit.Verdict
				branch.With(func(b *commit.Block) { v = b.Resolved(resultForAttempt(&s, r)) })
				return s.finish(v, applied)
			}
		case <-ctx.Done():
		}
	}
	return s.decideInBackground(ctx)
}

// changesOnlyStates reports whether a decision writes nothing but fields of grains, whose numbers are below wire.ReminderState.
// Only transactions read those fields, and see them from the submission on. Variables, reminders, events and durable calls are
// visible from the commit on.
func changesOnlyStates(d commit.Decision) bool {
	return len(d.Ops) == 0 && !slices.ContainsFunc(d.Writes, func(w commit.Write) bool { return w.Key.State >= wire.ReminderState })
}

// withFormatFields sets the fields that only newer formats have, if all silos support them. With Late, the operations observe the
// transactions that commit before this one. With Call, the ledger refuses the transaction if the call that it is part of was
// reported as aborted, or was retried.
func (x *execution) withFormatFields(d commit.Decision) commit.Decision {
	d.Late = len(d.Ops)+len(d.Checks) > 0 && x.Late()
	if !x.call.IsZero() && x.callSilo == nil && len(d.Ops)+len(d.Writes) > 0 && x.hasOwners() {
		d.Call = x.call
	}
	return d
}

// submission is a decision in flight.
type submission struct {
	*execution
	branch           *link.Branch
	decision         commit.Decision
	releaseHeldLocks func() // releases the locks of a transaction that spans ledgers; nil if they are released already

	// The first proposal needs no goroutine. proposal is nil if it was not sent.
	proposal *link.Proposal
	sent     time.Time
	commands int
}

// send sends the first proposal, and does not wait. If Config.Check refuses the decision, it sends nothing, and decide reports
// why.
func (s *submission) send(proposalBuf *link.Proposal) {
	if s.Check(s.decision) != nil {
		return
	}

	confirm := s.confirmation(s.decision.Attempt.ID.Client)
	s.sent = s.Now()
	s.commands = 1
	if confirm.UpTo > 0 {
		s.commands++
	}

	entry := commit.EncodeDecision(&s.decision, confirm)
	if s.Format() >= commit.ExactFormat { // the leader would copy the entry to raise its format: see commit.Exactly
		entry[0] = max(entry[0], commit.ExactFormat)
	}

	// Locked makes the leader order the entry after the decisions whose versions it has read: see Order.
	s.proposal = s.Leader.SubmitIn(proposalBuf, &link.LeaderRequest{
		Op: link.OpPropose, Entry: entry, Locked: mayReadUndecided(s.decision), Slack: s.slack(s.sent),
	})
}

// firstResult waits for the result of the first proposal.
func (s *submission) firstResult() (commit.Result, uint64, error) {
	reply, err := s.proposal.Result()
	if err != nil {
		return commit.Result{}, 0, err
	}
	return s.decodeResult(s.sent, reply, s.commands)
}

// decideInBackground runs decide on a goroutine of its own, and waits for it. If ctx ends first, the result is InDoubt, and
// decide continues.
func (s submission) decideInBackground(ctx context.Context) commit.Verdict {
	done := make(chan commit.Verdict, 1) // buffered, so that the only send never blocks
	s.outcomeTasks.Go(func() {
		actor.DeepStack() // grows the stack in advance, while that is cheap
		outcomeCtx, cancel := context.WithTimeout(s.lifetimeCtx, s.Settle)
		defer cancel()
		done <- s.decide(outcomeCtx)
	})

	select {
	case v := <-done:
		return v
	case <-ctx.Done():
		select {
		case v := <-done:
			return v
		default:
			return commit.Verdict{Action: commit.InDoubt}
		}
	}
}

// decide determines the outcome of the decision, and notifies the participants. It uses the result of the first proposal, or
// sends the decision if there was no such proposal or no log has accepted it. If an answer is lost, the decision may have
// committed. So from then on decide sends a commit.Inquire instead, until that is answered or ctx ends.
func (s *submission) decide(ctx context.Context) (v commit.Verdict) {
	d := s.decision
	var cmd commit.Command = d
	client := d.Attempt.ID.Client // the client number of the id that cmd refers to
	var applied uint64
	var checkErr error // why the decision must not be submitted
	if s.proposal == nil {
		checkErr = s.check(ctx, d)
	}

	for retry := 0; ; retry++ {
		sleepBeforeRetry(ctx, retry)
		var r commit.Result
		err := checkErr
		hasResult := checkErr != nil
		if retry == 0 && s.proposal != nil {
			r, applied, err = s.firstResult()
			hasResult = !errors.Is(err, wire.ErrNotExecuted)
		}

		if !hasResult {
			r, applied, err = s.proposeWith(ctx, cmd, confirmCommands(s.confirmation(client))...)
		}

		s.branch.With(func(b *commit.Block) {
			switch {
			case err == nil && b.Phase() == commit.Submitted:
				v = b.Resolved(resultForAttempt(s, r))
			case err == nil:
				v = b.Resolved(r)
			case b.Phase() == commit.Submitted && (checkErr != nil || errors.Is(err, wire.ErrTooLarge) || errors.Is(err, wire.ErrDenied)):
				// The log will never accept the decision. That is a final failure of the transaction, and not a lost answer. In
				// contrast, a refused inquiry says nothing about the outcome.
				v = b.Resolved(commit.Result{Code: commit.Invalid, Attempt: b.Attempt()})
				v.Err = err
			case errors.Is(err, wire.ErrNotExecuted) && b.Phase() == commit.Submitted && !s.faults.treatUnsubmittedAsInDoubt.On():
				// No log has ever accepted the decision, so the transaction is aborted, and not in doubt.
				b.NotSubmitted()
				v = b.Abandon(err)
			case ctx.Err() != nil:
				v = b.GiveUp(err)
			case s.faults.treatLostAsAborted.On():
				v = b.Resolved(commit.Result{Code: commit.Refused, Attempt: b.Attempt()})
			default:
				v = b.Lost()
			}
		})

		if v.Action != commit.Ask {
			break
		}

		cmd = v.Inquire
		client = v.Inquire.ID.Client
		mutations.Pause("commit/outcome-lost")
	}

	return s.finish(v, applied)
}

// finish notifies the participants of an attempt's result, and returns it.
func (s *submission) finish(v commit.Verdict, applied uint64) commit.Verdict {
	if s.releaseHeldLocks != nil {
		s.releaseHeldLocks()
	}

	n := link.Notice{Attempt: s.branch.Holder.Attempt}
	if s.decision.Attempt != n.Attempt { // see withOwnID
		s.Answer(wire.BlockID(s.decision.Attempt.ID)) // acknowledges the outcome, so that the ledger may forget it
	}

	switch {
	case v.Action == commit.InDoubt:
		mutations.Probe("commit/outcome-given-up")
		n.Kind = link.NoticeLost
	case v.Action == commit.Answer && v.Committed:
		n.Kind = link.NoticeCommitted
		s.recordVariableChanges(s.decision, applied)
	default:
		n.Kind = link.NoticeAborted
		n.Stale = v.Stale
	}
	s.endAttempt(s.branch, n)
	return v
}

// recordVariableChanges records the position at which a decision has changed variables.
func (x *execution) recordVariableChanges(d commit.Decision, pos uint64) {
	if len(d.Ops) == 0 || pos == 0 {
		return
	}

	storeMax(&x.variablesChangedPos, pos)
	for _, o := range d.Ops {
		x.Committed(o.Variable, pos)
		if x.clientTxn != nil {
			x.clientTxn.Committed(o.Variable, pos)
		}
	}
}
