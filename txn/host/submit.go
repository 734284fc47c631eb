package host

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file takes an attempt whose function has succeeded to its outcome. submit makes the decision, lets the participants
// release their locks, and sends the decision to the leader. If that first try commits, all stays on the caller's goroutine.
// Otherwise pursue starts a goroutine that outlives the caller's context. It runs decide, which asks the ledger until the
// outcome is known or Config.Settle is over. finish tells the participants.

// encode is the block's value as its reply keeps it. A value that cannot be encoded leaves nothing behind.
func (x *execution) encode(branch *link.Branch) (reply []byte, has bool, err error) {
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

	reply, has = x.cl.Encode(x.opener.Result())
	return reply, has, nil
}

// submit has the attempt decided. It returns when that is known, or when ctx ends: then the block is in
// doubt for the caller, and goes on being looked after.
func (x *execution) submit(ctx context.Context, branch *link.Branch, unused *link.Proposal) commit.Verdict {
	var reply []byte
	var has bool
	var err error
	if x.keepsReply {
		reply, has, err = x.encode(branch)
		if err != nil {
			x.failed = err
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
	branch.With(func(b *commit.Block) { d, err = b.Submit(reply, has) })
	if err != nil {
		return x.abandon(branch, nil)
	}
	if x.opener != nil {
		x.opener.Close(branch)
	}

	d.Checks = branch.Checks()
	changes := len(d.Writes)+len(d.Ops) > 0
	x.submitted = host.Ending{Committed: changes, Reply: reply, HasReply: has && changes}
	if !changes && x.mayOnlyValidate(d) {
		x.leaveSerializer(false)
		return x.validateOnly(ctx, branch, d)
	}

	decision := x.completed(d)
	if !changes && x.hasCallID {
		decision, err = withOwnID(ctx, x.Coordinator, decision)
		if err != nil {
			return x.abandon(branch, err)
		}
	}

	x.missed, x.cut = false, nil
	s := submission{execution: x, branch: branch, release: x.release(branch, d), decision: decision}
	// A guest's decision must pass Guest.Check first, and several ledgers need the router. decide does both.
	if x.guest == nil && !x.routes() {
		s.send(unused)
	}
	// While it waits for the commit, a planned block gives its turn up. Another block tells its opener whether the next turn
	// may begin already: only if the locks are released, and no later turn can tell the decision from a committed one.
	if x.planned {
		x.planner.Away()
	} else if x.opener != nil && x.planner == nil {
		x.opener.Submitted(s.release == nil && changesOnlyStates(d))
	}
	x.leaveSerializer(false)
	if s.proposal != nil {
		select {
		case <-s.proposal.Done():
			if r, applied, err := s.first(); err == nil && r.Code == commit.Committed {
				var v commit.Verdict
				branch.With(func(b *commit.Block) { v = b.Resolved(resultForAttempt(&s, r)) })
				return s.finish(v, applied)
			}
		case <-ctx.Done():
		}
	}
	return s.pursue(ctx)
}

// changesOnlyStates says that a decision writes nothing but fields of grains, whose numbers are below wire.ReminderState.
// Only blocks read those, and see them from the submission on. Variables, reminders, events and durable calls are seen from
// the commit on.
func changesOnlyStates(d commit.Decision) bool {
	return len(d.Ops) == 0 && !slices.ContainsFunc(d.Writes, func(w commit.Write) bool { return w.Key.State >= wire.ReminderState })
}

// completed adds what only newer formats have, if all silos know it. With Late, the operations observe the blocks that
// commit before this one. With Call, the ledger refuses the block if the call that it is a part of was reported as aborted,
// or was retried.
func (x *execution) completed(d commit.Decision) commit.Decision {
	d.Late = len(d.Ops)+len(d.Checks) > 0 && x.Late()
	if !x.call.IsZero() && x.callSilo == nil && len(d.Ops)+len(d.Writes) > 0 && x.hasOwners() {
		d.Call = x.call
	}
	return d
}

// submission is a decision on its way.
type submission struct {
	*execution
	branch   *link.Branch
	decision commit.Decision
	release  func() // releases the locks of a block that spans ledgers; nil if they are released already

	// The first try costs no goroutine. Proposal is nil if it was not made.
	proposal *link.Proposal
	sent     time.Time
	commands int
}

// send makes the first try, and does not wait. If Config.Check refuses the decision, it sends nothing, and decide reports
// why.
func (s *submission) send(unused *link.Proposal) {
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

	s.proposal = s.Leader.SubmitIn(unused, &link.LeaderRequest{
		Op: link.OpPropose, Entry: entry, Locked: readsOthers(s.decision), Slack: s.slack(s.sent),
	})
}

// first waits for the result of the first try.
func (s *submission) first() (commit.Result, uint64, error) {
	reply, err := s.proposal.Result()
	if err != nil {
		return commit.Result{}, 0, err
	}
	return s.result(s.sent, reply, s.commands)
}

// pursue runs decide on a goroutine of its own, and waits for it. If ctx ends first, the verdict is InDoubt, and decide goes
// on.
func (s submission) pursue(ctx context.Context) commit.Verdict {
	verdict := make(chan commit.Verdict, 1) // one: the only send never waits
	s.settle.Go(func() {
		actor.DeepStack()
		deadline, cancel := context.WithTimeout(s.life, s.Settle)
		defer cancel()
		verdict <- s.decide(deadline)
	})

	select {
	case v := <-verdict:
		return v
	case <-ctx.Done():
		select {
		case v := <-verdict:
			return v
		default:
			return commit.Verdict{Action: commit.InDoubt}
		}
	}
}

// decide finds the outcome of the decision, and tells the participants. It takes the result of the first try, or sends the
// decision if there was none or no log has taken it. If an answer is lost, the decision may have committed. So from then on
// decide sends a commit.Inquire instead, until that is answered or ctx ends.
func (s *submission) decide(ctx context.Context) (v commit.Verdict) {
	d := s.decision
	var cmd commit.Command = d
	client := d.Attempt.ID.Client // of the id that cmd is about
	var applied uint64
	var wrong error // why the decision must not be submitted
	if s.proposal == nil {
		wrong = s.check(ctx, d)
	}

	for tries := 0; ; tries++ {
		pause(ctx, tries)
		var r commit.Result
		err := wrong
		tried := wrong != nil
		if tries == 0 && s.proposal != nil {
			r, applied, err = s.first()
			tried = !errors.Is(err, wire.ErrNotExecuted)
		}

		if !tried {
			r, applied, err = s.append(ctx, cmd, s.confirm(client)...)
		}

		s.branch.With(func(b *commit.Block) {
			switch {
			case err == nil && b.Phase() == commit.Submitted:
				v = b.Resolved(resultForAttempt(s, r))
			case err == nil:
				v = b.Resolved(r)
			case b.Phase() == commit.Submitted && (wrong != nil || errors.Is(err, wire.ErrTooLarge) || errors.Is(err, wire.ErrDenied)):
				// The log never takes it. That is final for the block, and not lost. A question that is refused says nothing.
				v = b.Resolved(commit.Result{Code: commit.Invalid, Attempt: b.Attempt()})
				v.Err = err
			case errors.Is(err, wire.ErrNotExecuted) && b.Phase() == commit.Submitted && !s.faults.doubtAll.On():
				// No log has taken it, at no time: that is an abort, and no doubt.
				b.NotSubmitted()
				v = b.Abandon(err)
			case ctx.Err() != nil:
				v = b.GiveUp(err)
			case s.faults.loseIsAborted.On():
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

// finish tells the participants a verdict, and returns it.
func (s *submission) finish(v commit.Verdict, applied uint64) commit.Verdict {
	if s.release != nil {
		s.release()
	}

	n := link.Notice{Attempt: s.branch.Holder.Attempt}
	if s.decision.Attempt != n.Attempt { // see withOwnID
		s.Answer(wire.BlockID(s.decision.Attempt.ID))
	}

	switch {
	case v.Action == commit.InDoubt:
		mutations.Probe("commit/outcome-given-up")
		n.Kind = link.NoticeLost
	case v.Action == commit.Answer && v.Committed:
		n.Kind = link.NoticeCommitted
		s.changes(s.decision, applied)
	default:
		n.Kind = link.NoticeAborted
		n.Stale = v.Stale
	}
	s.end(s.branch, n)
	return v
}

// changes notes at which position a decision has changed variables.
func (x *execution) changes(d commit.Decision, pos uint64) {
	if len(d.Ops) == 0 || pos == 0 {
		return
	}

	raise(&x.changed, pos)
	for _, o := range d.Ops {
		x.Committed(o.Variable, pos)
		if x.guest != nil {
			x.guest.Committed(o.Variable, pos)
		}
	}
}
