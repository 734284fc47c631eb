package wire

import "context"

// Work describes the attempt of background work that a call is a part of. It is sent in the call's Values beside the Origin, so
// every grain that the work calls finds it, on any silo. It does not count towards any limit.
//
// Only silos set it: Values.From drops it, and a silo calls From for all values that a client has sent. It is never stored, so
// the durable calls, events and sagas that the work starts are separate pieces of work. Silos of release 0.5 drop it.
//
// A Work is never changed.
type Work struct {
	// Crossing is set for the action of an invariant. It describes the occasion on which the variable reached its threshold.
	Crossing Crossing `pb:"1,omitzero"`
	// Step and Rounds are set for the step of a saga, or its compensation. Rounds lists the steps to which the run has looped
	// back, each with the number of its current iteration.
	Step   StepAttempt `pb:"2,omitzero"`
	Rounds []StepRound `pb:"3,limit=4096"`
	// Retried is set for the delivery of an event that was a dead letter, and is now retried.
	Retried bool `pb:"4"`
}

// Crossing is one occasion on which a variable has reached the threshold of an invariant. dataflow.Crossing documents the fields.
type Crossing struct {
	ID        string `pb:"1"`
	Number    uint64 `pb:"2"`
	Amount    uint64 `pb:"3"`
	Threshold uint64 `pb:"4"`
}

// StepAttempt describes one attempt of a saga's step. txn.Try documents the fields.
type StepAttempt struct {
	Saga   string `pb:"1"`
	Run    string `pb:"2"`
	Step   string `pb:"3"`
	Key    string `pb:"4"`
	Failed int    `pb:"5,zigzag"`
	Round  int    `pb:"6,zigzag"`
}

// StepRound is the iteration that a step inside a saga's loop has reached.
type StepRound struct {
	Step   string `pb:"1"`
	Number uint64 `pb:"2"`
}

// WorkOf returns the background work that ctx serves. It is zero if there is none.
func WorkOf(ctx context.Context) Work {
	work := ValuesOf(ctx).workOrNil()
	if work == nil {
		return Work{}
	}

	return *work
}

// WithWork returns the context for one attempt of background work. Call it after WithOrigin, which drops the work.
func WithWork(ctx context.Context, work Work) context.Context {
	return context.WithValue(ctx, ValuesKey{}, ValuesOf(ctx).withWork(&work))
}

// workOrNil returns the work that the values carry. v may be nil.
func (v *Values) workOrNil() *Work {
	if v == nil {
		return nil
	}

	return v.work
}

// withWork returns the values with their work replaced by work, which may be nil. The values for nested calls (Onward) get the
// same work. v may be nil.
func (v *Values) withWork(work *Work) *Values {
	if v.workOrNil() == work {
		return v
	}

	return v.withChange(func(next *Values) { next.work = work })
}
