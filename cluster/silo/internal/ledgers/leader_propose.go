package ledgers

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// In this file, the leader of a ledger appends the entries of a request, and answers with the outcome of each.
//
// A transaction releases its locks before its decision (its commit record) has reached the leader. So the decision of the next
// transaction, which builds on it, may arrive first, and the ledger would reject that decision. The entries therefore pass
// through a decisionOrder, which holds such an entry back until its predecessor is queued. Safety does not depend on that order.
// The reply does not wait for entries that are held back. Instead it carries a ticket, with which the proposer asks for their
// outcomes later.
//
// A consensus.Bundle collects the outcomes of one request. Each entry is either refused there, or added and later queued for the
// log. Bundle.Wait returns true when all outcomes are known, and false when all remaining entries are held back.

// decisionOrder orders the entries of a ledger on their way into its log.
type decisionOrder = txnhost.Order[*consensus.Pending]

// notAdmitted wraps the reason why a client may not append an entry.
type notAdmitted struct{ error }

// NotAdmitted is the reply to a client whose request is not admitted.
func NotAdmitted(reason error) *link.LeaderReply {
	o := outcomeOf(nil, notAdmitted{reason})
	return &link.LeaderReply{Status: o.Status, Detail: o.Detail}
}

// ProposeForClient appends to ledger 0 the entry that admit returns for each entry of a client.
func (s *Leaders) ProposeForClient(ctx context.Context, all []link.Proposed, admit func([]byte) ([]byte, error)) *link.LeaderReply {
	return s.proposeAll(ctx, s.Ledgers.LedgerLog, s.Ledgers.Ledger, &s.decisions, all, admit)
}

// proposeAll appends entries, and answers with the outcome of each. admit checks a client's entries, and is nil for a silo's
// entries.
func (s *Leaders) proposeAll(ctx context.Context, group *consensus.Group, ledger *commit.Ledger,
	order *decisionOrder, all []link.Proposed, admit func([]byte) ([]byte, error)) *link.LeaderReply {
	if len(all) == 0 {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "the request has no entry"}
	}

	// This incarnation must begin its epoch, a new period in the ledger's history (see package epochs), before it appends to
	// ledger 0. If that fails, all entries are refused.
	var epochErr error
	if group == s.Ledgers.LedgerLog {
		epochErr = s.Ledgers.Eras.Begin(ctx, s.Ledgers.LedgerLog)
	}

	// In an entry that commit.Exactly has marked, an amount that is added to a counter either applies in full or is refused. Only
	// ledger 0 changes variables.
	exact := group == s.Ledgers.LedgerLog && s.Format() >= commit.ExactFormat
	bundle := group.Bundle(len(all))
	isLeader := group.IsLeader()
	accepted := make([]link.Proposed, 0, len(all))
	entries := make([]*consensus.Pending, 0, len(all))
	for i, p := range all {
		var err error
		if admit != nil {
			p.Entry, err = admit(p.Entry)
			if err != nil {
				err = notAdmitted{err}
			}
		}

		if err == nil {
			err = cmp.Or(commit.Known(p.Entry), epochErr) // Known fails for a format that this build does not support
		}
		if err == nil && ctx.Err() != nil {
			err = &consensus.NotSubmitted{Cause: ctx.Err()}
		}

		if err != nil {
			bundle.Refuse(i, err)
			continue
		}

		if exact {
			p.Entry = commit.Exactly(p.Entry)
		}

		accepted = append(accepted, p)
		entries = append(entries, bundle.Add(i, p.Entry))
	}

	if isLeader {
		order.Submit(group, ledger, accepted, entries)
	} else {
		group.Queue(entries) // a follower has nothing to order: the group answers that it does not lead
	}

	pending := &proposals{bundle: bundle, ledger: ledger, unanswered: make([]int, len(all))}
	for i := range pending.unanswered {
		pending.unanswered[i] = i
	}

	return s.answerProposals(ctx, pending)
}

// proposals holds the entries of one request.
type proposals struct {
	bundle     *consensus.Bundle
	ledger     *commit.Ledger
	unanswered []int // the indexes of the entries whose outcomes the proposer has not received
	expiry     *time.Timer
}

// answerProposals waits for outcomes. Once only held-back entries remain, it answers with a ticket for them. Waiting for them
// could deadlock, because their predecessors may depend on the proposers of the other entries making progress. If too many
// tickets are outstanding, it does wait.
func (s *Leaders) answerProposals(ctx context.Context, p *proposals) *link.LeaderReply {
	allKnown := p.bundle.Wait(ctx)
	for !allKnown && s.tickets.isFull() {
		allKnown = p.bundle.Wait(ctx)
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Outcomes: make([]link.Outcome, len(p.unanswered))}
	held := p.unanswered[:0]
	for outIndex, i := range p.unanswered {
		if allKnown || p.bundle.Known(i) {
			reply.Outcomes[outIndex] = outcomeOf(p.bundle.Outcome(i))
		} else {
			reply.Outcomes[outIndex].Status, held = link.LeaderHeld, append(held, i)
		}
	}

	reply.Applied, reply.Now = p.ledger.Pos(), time.Now().UnixNano() // after the outcomes, so that it covers them
	p.unanswered = held
	if len(held) > 0 {
		reply.Ticket = s.tickets.issue(p)
	}

	truncateOutcomes(reply.Outcomes, s.MaxMessage+link.Overhead*3/4)
	return reply
}

// answerHeld answers for the entries that an earlier reply reported as held.
func (s *Leaders) answerHeld(ctx context.Context, ticket uint64) *link.LeaderReply {
	p := s.tickets.take(ticket)
	if p == nil {
		return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: "the ticket is unknown or has expired"}
	}
	return s.answerProposals(ctx, p)
}

// tickets holds the requests that were only partly answered. The zero value is ready to use.
type tickets struct {
	mu          sync.Mutex
	outstanding map[uint64]*proposals
}

func (t *tickets) isFull() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.outstanding) >= tuning.Get().MostTickets
}

// issue returns a ticket for p that others cannot guess.
func (t *tickets) issue(p *proposals) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.outstanding == nil {
		t.outstanding = map[uint64]*proposals{}
	}

	ticket := rand.Uint64() | 1
	t.outstanding[ticket], p.expiry = p, time.AfterFunc(tuning.Get().TicketTime, func() { t.take(ticket) })
	return ticket
}

// take redeems a ticket. It returns nil if the ticket is not outstanding.
func (t *tickets) take(ticket uint64) *proposals {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := t.outstanding[ticket]
	if p != nil {
		delete(t.outstanding, ticket)
		p.expiry.Stop()
	}

	return p
}

// outcomeOf returns the outcome to report to the proposer of an entry.
func outcomeOf(result []byte, err error) link.Outcome {
	if err == nil {
		return link.Outcome{Status: link.LeaderOK, Result: result}
	}

	o := link.Outcome{Status: link.LeaderRefused, Detail: err.Error()}
	switch denied := (notAdmitted{}); {
	case errors.As(err, &denied):
		// With ErrNotExecuted the status stays LeaderRefused. Any other error means that the entry is not allowed (LeaderDenied).
		if !errors.Is(denied.error, wire.ErrNotExecuted) {
			o.Status = link.LeaderDenied
		}
	case errors.Is(err, consensus.ErrNotLeader):
		o.Status = link.LeaderElsewhere
	case errors.Is(err, consensus.ErrInDoubt):
		o.Status = link.LeaderInDoubt
	case errors.As(err, new(*consensus.TooLarge)):
		o.Status = link.LeaderTooLarge
	}

	return o
}

// truncateOutcomes shortens several outcomes to maxBytes, plus a status for each. An entry whose result does not fit is reported
// as in doubt, so its proposer asks again.
func truncateOutcomes(outcomes []link.Outcome, maxBytes int) {
	if len(outcomes) == 1 {
		return
	}

	for i, o := range outcomes {
		switch {
		case o.Size() <= maxBytes:
			maxBytes -= o.Size()
		case o.Status == link.LeaderOK:
			outcomes[i] = link.Outcome{Status: link.LeaderInDoubt}
		default:
			outcomes[i] = link.Outcome{Status: o.Status}
		}
	}
}
