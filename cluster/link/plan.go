package link

import (
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A block with a plan names in advance the grains that it will call, one step for each. Before an attempt runs, it takes a
// place in the line of each such grain: a queue in the order of the blocks' timestamps. So planned blocks pass all grains in
// one order, and do not abort each other. These are the messages for that.

// PlanRequest asks a silo for places in the lines of its grains, through ServicePlans. See commit.Lines.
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
	case len(steps) > wire.MaxPlan: // one more is the grain that begins the block
		return nil, f.Errorf("a plan has more than %d grains", wire.MaxPlan)
	case slices.ContainsFunc(steps, func(had commit.Step) bool { return had.Grain == s.Grain }):
		return nil, f.Errorf("a plan has %v twice", s.Grain)
	}

	return append(steps, s), nil
}

// PlanReply answers a PlanRequest.
//
//pb:options append=Append decode=DecodePlanReply
type PlanReply struct {
	// Late says that the attempt has no places. It may ask again with a time after After.
	Late  bool  `pb:"1"`
	After int64 `pb:"2"`
}
