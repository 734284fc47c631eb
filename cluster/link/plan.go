package link

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// PlanRequest asks a silo for places in the lines of its grains, through ServicePlans. See commit.Lines.
type PlanRequest struct {
	By    commit.Holder
	Steps []commit.Step
}

// Append appends the request's encoding to b.
func (r PlanRequest) Append(b []byte) []byte {
	b = appendAttempt(b, 1, r.By.Attempt)
	b = appendUint(b, 2, uint64(r.By.Timestamp.Time))
	b = appendUint(b, 3, r.By.Timestamp.Client)
	b = appendUint(b, 4, r.By.Timestamp.Seq)
	for _, s := range r.Steps {
		var room [64]byte
		b = appendBytes(b, 5, appendUint(appendID(room[:0], 1, s.Grain), 2, uint64(s.Calls)))
	}
	return b
}

// DecodePlanRequest decodes a request.
func DecodePlanRequest(b []byte) (r PlanRequest, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			r.By.Attempt, err = decodeAttempt(f)
		case 2:
			n, err = f.Uint()
			r.By.Timestamp.Time = int64(n)
		case 3:
			r.By.Timestamp.Client, err = f.Uint()
		case 4:
			r.By.Timestamp.Seq, err = f.Uint()
		case 5:
			var s commit.Step
			if s, err = decodeStep(f); err != nil {
				return err
			}
			if len(r.Steps) > wire.MaxPlan { // one more is the grain that begins the block
				return f.Errorf("a plan has more than %d grains", wire.MaxPlan)
			}
			for _, had := range r.Steps {
				if had.Grain == s.Grain {
					return f.Errorf("a plan has %v twice", s.Grain)
				}
			}
			r.Steps = append(r.Steps, s)
		}
		return err
	})
	return r, err
}

func decodeStep(f wire.Field) (s commit.Step, err error) {
	err = eachFieldOf(f, func(f wire.Field) (err error) {
		switch f.Number {
		case 1:
			s.Grain, err = decodeID(f)
		case 2:
			s.Calls, err = countOf(f)
		}
		return err
	})
	return s, err
}

// PlanReply answers a PlanRequest.
type PlanReply struct {
	// Late says that the attempt has no places. It may ask again with a time after After.
	Late  bool
	After int64
}

// Append appends the reply's encoding to b.
func (r PlanReply) Append(b []byte) []byte {
	return appendUint(appendUint(b, 1, protowire.EncodeBool(r.Late)), 2, uint64(r.After))
}

// DecodePlanReply decodes a reply.
func DecodePlanReply(b []byte) (r PlanReply, err error) {
	err = wire.EachField(b, func(f wire.Field) (err error) {
		var n uint64
		switch f.Number {
		case 1:
			r.Late, err = f.Bool()
		case 2:
			n, err = f.Uint()
			r.After = int64(n)
		}
		return err
	})
	return r, err
}
