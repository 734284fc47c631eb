package operations

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes the dashboard's edits of single records, by the same steps as the puts of siloctl.

// Put stores a record if its tag names the stored value. It passes a grains.State on to the silo that has the grain.
func (s *Admin) Put(ctx context.Context, from actor.Peer, r records.Record) records.Done {
	order := records.Put{Rule: records.Rule{Strict: true}, Records: []records.Record{r}}
	all, err := putting{Admin: s, Rule: order.Rule, from: from}.putAll(ctx, order.Records)
	if err != nil {
		return failure(err)
	}

	holder, isElsewhere := s.Self.Views.Current().At(all[0].Elsewhere)
	if all[0].Elsewhere == "" || !isElsewhere {
		return all[0]
	}

	reply, err := s.AskSilo(ctx, holder.ID, records.Request{Put: &order})
	switch {
	case err != nil:
		return records.Done{Detail: err.Error(), Unknown: !errors.Is(err, actor.ErrNotExecuted)}
	case reply.Status != link.AdminOK || len(reply.Puts) != 1:
		return records.Done{Detail: reply.Detail, Refusal: reply.Refusal}
	}

	return reply.Puts[0]
}

// RemoveEntry removes an entry of a map or a set if its tag names the stored value.
func (s *Admin) RemoveEntry(ctx context.Context, r records.Record) records.Done {
	h := records.HostedAt(&s.Hosts.Engine, r.Kind)
	if h == nil || h.Schema.Is != wire.IsVariable {
		return records.Done{Refusal: "this silo has no such variable"}
	}
	if err := h.CheckKey(r.Key); err != nil {
		return records.Done{Refusal: err.Error()}
	}

	before, err := s.stateOf(ctx, wire.NewID(r.Kind, r.Key))
	if err != nil {
		return failure(err)
	}

	c, err := h.JudgeRemoval(r, before)
	if err != nil {
		return records.Done{Refusal: err.Error()}
	}
	if _, _, err := h.Correct(atMajority(ctx), r.Key, c); err != nil {
		return failedPut(refusalIfFinal(err), true)
	}

	return records.Done{Outcome: c.Outcome}
}
