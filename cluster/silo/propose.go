package silo

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// decisionOrder is what the entries of a ledger pass on their way into its log.
type decisionOrder = blocks.Order[*consensus.Pending]

// notAdmitted says why a client may not have an entry appended.
type notAdmitted struct{ error }

// proposeAll appends entries, and answers with the outcome of each. Admit is admitEntry for a client's, and nil for a silo's.
func (s *run) proposeAll(ctx context.Context, group *consensus.Group, ledger *commit.Ledger, order *decisionOrder, all []link.Proposed, admit func([]byte) ([]byte, error)) *link.LeaderReply {
	if len(all) == 0 {
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: "the request has no entry"}
	}
	bundle, leads := group.Bundle(len(all)), group.IsLeader()
	taken, entries := make([]link.Proposed, 0, len(all)), make([]*consensus.Pending, 0, len(all))
	for i, p := range all {
		var err error
		if admit != nil {
			if p.Entry, err = admit(p.Entry); err != nil {
				err = notAdmitted{err}
			}
		}
		if err == nil {
			err = commit.Known(p.Entry)
		}
		if err == nil && ctx.Err() != nil {
			err = &consensus.NotSubmitted{Cause: ctx.Err()}
		}
		if err != nil {
			bundle.Refuse(i, err)
			continue
		}
		taken, entries = append(taken, p), append(entries, bundle.Add(i, p.Entry))
	}
	if leads {
		order.Submit(group, ledger, taken, entries)
	} else {
		group.Queue(entries)
	}
	bundle.Wait(ctx)
	reply := &link.LeaderReply{Status: link.LeaderOK, Outcomes: make([]link.Outcome, len(all)), Applied: ledger.Pos(), Now: time.Now().UnixNano()}
	for i := range all {
		reply.Outcomes[i] = outcomeOf(bundle.Outcome(i))
	}
	fit(reply.Outcomes, s.config.MaxMessage+overhead*3/4)
	return reply
}

// outcomeOf is what the proposer of an entry is told.
func outcomeOf(result []byte, err error) link.Outcome {
	if err == nil {
		return link.Outcome{Status: link.LeaderOK, Result: result}
	}
	o := link.Outcome{Status: link.LeaderRefused, Detail: err.Error()}
	switch denied := (notAdmitted{}); {
	case errors.As(err, &denied):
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
