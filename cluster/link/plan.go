package link

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A transaction with a plan declares in advance the grains that it will call, with one step for each. Before an attempt runs, it
// reserves a position in the queue of each such grain, which is ordered by the transactions' timestamps. So planned transactions
// visit all grains in the same order, and do not abort each other. This file has the messages for those reservations.

// PlanRequest asks a silo for positions in the queues of its grains, through ServicePlans. See commit.Lines.
//
//pb:options append=Append decode=DecodePlanRequest
type PlanRequest struct {
	By    commit.Holder `pb:"1=Attempt 2=Timestamp.Time 3=Timestamp.Client 4=Timestamp.Seq"`
	Steps []commit.Step `pb:"5,add=addStep"`
}

func addStep(steps []commit.Step, f wire.Field) ([]commit.Step, error) {
	s, err := wire.DecodeMessage(f, decodeStep)
	switch {
	case err != nil:
		return nil, err
	case len(steps) > wire.MaxPlan: // the one extra step is for the grain that begins the transaction
		return nil, f.Errorf("a plan has more than %d grains", wire.MaxPlan)
	case slices.ContainsFunc(steps, func(existing commit.Step) bool { return existing.Grain == s.Grain }):
		return nil, f.Errorf("a plan has %v twice", s.Grain)
	}

	return append(steps, s), nil
}

// PlanReply answers a PlanRequest.
//
//pb:options append=Append decode=DecodePlanReply
type PlanReply struct {
	// Late reports whether the attempt was refused its positions. It may ask again with a timestamp later than After.
	Late  bool  `pb:"1"`
	After int64 `pb:"2"`
}
