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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// Here the leader of a ledger appends the entries of a request, and answers with the outcome of each.
//
// A block releases its locks before its decision has reached the leader. So the decision of the next block, which builds on
// it, may arrive first, and the ledger would refuse that one. The entries therefore pass a decisionOrder, which holds such
// an entry back until the other is queued. Safety does not depend on that order. The reply does not wait for entries that
// are held back. It has a ticket, with which the proposer asks for their outcomes later.
//
// A consensus.Bundle collects the outcomes of one request. Each entry is either refused there, or added and later queued for
// the log. Bundle.Wait returns true when all outcomes are known, and false when the others are all held back.

// decisionOrder is what the entries of a ledger pass on their way into its log.
type decisionOrder = blocks.Order[*consensus.Pending]

// notAdmitted says why a client may not have an entry appended.
type notAdmitted struct{ error }

// NotAdmitted is the reply to a client whose request is not admitted.
func NotAdmitted(why error) *link.LeaderReply {
	o := outcomeOf(nil, notAdmitted{why})
	return &link.LeaderReply{Status: o.Status, Detail: o.Detail}
}

// ProposeForClient appends to ledger 0 what admit returns for each entry of a client.
func (s *Leaders) ProposeForClient(ctx context.Context, all []link.Proposed, admit func([]byte) ([]byte, error)) *link.LeaderReply {
	return s.proposeAll(ctx, s.Ledgers.LedgerLog, s.Ledgers.Ledger, &s.decisions, all, admit)
}

// proposeAll appends entries, and answers with the outcome of each. admit checks a client's entries, and is nil for a
// silo's.
func (s *Leaders) proposeAll(ctx context.Context, group *consensus.Group, ledger *commit.Ledger,
	order *decisionOrder, all []link.Proposed, admit func([]byte) ([]byte, error)) *link.LeaderReply {
	if len(all) == 0 {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "the request has no entry"}
	}

	// This incarnation must begin its era before it appends to ledger 0. If that fails, all entries are refused.
	var notNow error
	if group == s.Ledgers.LedgerLog {
		notNow = s.Ledgers.Eras.Begin(ctx, s.Ledgers.LedgerLog)
	}

	// In an exact entry, an amount for a counter counts in full or is refused. Only ledger 0 changes variables.
	exact := group == s.Ledgers.LedgerLog && s.Format() >= commit.ExactFormat
	bundle := group.Bundle(len(all))
	leads := group.IsLeader()
	taken := make([]link.Proposed, 0, len(all))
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
			err = cmp.Or(commit.Known(p.Entry), notNow)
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

		taken = append(taken, p)
		entries = append(entries, bundle.Add(i, p.Entry))
	}

	if leads {
		order.Submit(group, ledger, taken, entries)
	} else {
		group.Queue(entries) // a follower has nothing to order: the group answers that it does not lead
	}

	owed := &proposals{bundle: bundle, ledger: ledger, left: make([]int, len(all))}
	for i := range owed.left {
		owed.left[i] = i
	}

	return s.answerProposals(ctx, owed)
}

// proposals are the entries of a request.
type proposals struct {
	bundle *consensus.Bundle
	ledger *commit.Ledger
	left   []int // those whose outcomes the proposer has not been told
	expiry *time.Timer
}

// answerProposals waits for outcomes. Once only entries that are held back are left, it answers with a ticket for them.
// Waiting could deadlock: what they wait for may need the proposers of the other entries to go on. If too many tickets are
// out, it does wait.
func (s *Leaders) answerProposals(ctx context.Context, p *proposals) *link.LeaderReply {
	over := p.bundle.Wait(ctx)
	for !over && s.tickets.full() {
		over = p.bundle.Wait(ctx)
	}

	reply := &link.LeaderReply{Status: link.LeaderOK, Outcomes: make([]link.Outcome, len(p.left))}
	held := p.left[:0]
	for at, i := range p.left {
		if over || p.bundle.Known(i) {
			reply.Outcomes[at] = outcomeOf(p.bundle.Outcome(i))
		} else {
			reply.Outcomes[at].Status, held = link.LeaderHeld, append(held, i)
		}
	}

	reply.Applied, reply.Now = p.ledger.Pos(), time.Now().UnixNano() // after the outcomes, so that it covers them
	p.left = held
	if len(held) > 0 {
		reply.Ticket = s.tickets.give(p)
	}

	fit(reply.Outcomes, s.MaxMessage+link.Overhead*3/4)
	return reply
}

// answerHeld answers for the entries that an earlier reply has called held.
func (s *Leaders) answerHeld(ctx context.Context, ticket uint64) *link.LeaderReply {
	p := s.tickets.take(ticket)
	if p == nil {
		return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: "the ticket is unknown or has expired"}
	}
	return s.answerProposals(ctx, p)
}

// tickets has the requests that were answered in part. The zero value is ready.
type tickets struct {
	mu  sync.Mutex
	out map[uint64]*proposals
}

func (t *tickets) full() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.out) >= tuning.Get().MostTickets
}

// give returns a ticket that others cannot guess.
func (t *tickets) give(p *proposals) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.out == nil {
		t.out = map[uint64]*proposals{}
	}

	ticket := rand.Uint64() | 1
	t.out[ticket], p.expiry = p, time.AfterFunc(tuning.Get().TicketTime, func() { t.take(ticket) })
	return ticket
}

// take returns nil for a ticket that is not out.
func (t *tickets) take(ticket uint64) *proposals {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := t.out[ticket]
	if p != nil {
		delete(t.out, ticket)
		p.expiry.Stop()
	}

	return p
}

// outcomeOf is what the proposer of an entry is told.
func outcomeOf(result []byte, err error) link.Outcome {
	if err == nil {
		return link.Outcome{Status: link.LeaderOK, Result: result}
	}

	o := link.Outcome{Status: link.LeaderRefused, Detail: err.Error()}
	switch denied := (notAdmitted{}); {
	case errors.As(err, &denied):
		// With ErrNotExecuted the entry is only refused, and not denied.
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

// fit shortens several outcomes to room bytes, and a status for each. An entry whose result has no room is in doubt for its
// proposer, who asks again.
func fit(outcomes []link.Outcome, room int) {
	if len(outcomes) == 1 {
		return
	}

	for i, o := range outcomes {
		switch {
		case o.Size() <= room:
			room -= o.Size()
		case o.Status == link.LeaderOK:
			outcomes[i] = link.Outcome{Status: link.LeaderInDoubt}
		default:
			outcomes[i] = link.Outcome{Status: o.Status}
		}
	}
}
