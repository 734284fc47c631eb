package operations

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file applies the dashboard's edits of single records, with the same steps as the puts of siloctl.

// Put stores a record if its tag, a hash of the value that the user has read, matches the stored value. It forwards a
// grains.State to the silo that hosts the grain.
func (s *Admin) Put(ctx context.Context, from actor.Peer, r records.Record) records.Done {
	request := records.Put{Rule: records.Rule{Strict: true}, Records: []records.Record{r}}
	results, err := putRequest{Admin: s, Rule: request.Rule, from: from}.putAll(ctx, request.Records)
	if err != nil {
		return failure(err)
	}

	holder, isElsewhere := s.Self.Views.Current().At(results[0].Elsewhere)
	if results[0].Elsewhere == "" || !isElsewhere {
		return results[0]
	}

	reply, err := s.AskSilo(ctx, holder.ID, records.Request{Put: &request})
	switch {
	case err != nil:
		return records.Done{Detail: err.Error(), Unknown: !errors.Is(err, actor.ErrNotExecuted)}
	case reply.Status != link.AdminOK || len(reply.Puts) != 1:
		return records.Done{Detail: reply.Detail, Refusal: reply.Refusal}
	}

	return reply.Puts[0]
}

// RemoveEntry removes an entry of a map or a set if its tag matches the stored value.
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

	// JudgeRemoval compares the tags, and returns the change that removes the entry. Correct applies it.
	c, err := h.JudgeRemoval(r, before)
	if err != nil {
		return records.Done{Refusal: err.Error()}
	}
	if _, _, err := h.Correct(atMajority(ctx), r.Key, c); err != nil {
		return failedPut(markIfPermanent(err), true)
	}

	return records.Done{Outcome: c.Outcome}
}
