package wire

import (
	"context"
	"sync/atomic"
)

// Cause represents the transaction that has caused some background work. It is sent in the Values of each call that the work
// makes, and replicas of variables serve those calls only once they have applied that transaction.
//
// A Cause is a position in the log of ledger 0, the ledger that orders all transactions that write variables. Any position after
// the commit will do, so each attempt takes a new one, and none is ever stored. If the silo that starts the attempt knows no such
// position, the Cause is unknown at first. The first use of a variable then asks the ledger's leader, so work that uses no
// variables pays nothing.
type Cause struct{ position atomic.Uint64 }

// Position returns the position, or 0 while it is unknown.
func (c *Cause) Position() uint64 { return c.position.Load() }

// Resolve sets the position to one that the leader has reported since the work began.
func (c *Cause) Resolve(position uint64) { c.position.Store(position) }

// CauseOf returns the cause of the background work that ctx serves, or nil.
func CauseOf(ctx context.Context) *Cause { return ValuesOf(ctx).Cause() }

// WithCause returns the context for one attempt of background work. The transaction that has caused the work must have committed.
// position is at or after that commit, or 0 if it is unknown.
func WithCause(ctx context.Context, position uint64) context.Context {
	return context.WithValue(ctx, ValuesKey{}, ValuesOf(ctx).WithCause(position))
}

// Cause returns the cause that the values carry, or nil. v may be nil.
func (v *Values) Cause() *Cause {
	if v == nil {
		return nil
	}

	return v.cause
}

// WithCause returns the values with a new Cause, which the values for nested calls (Onward) share. v may be nil.
func (v *Values) WithCause(position uint64) *Values {
	next := new(struct { // a single allocation for all three
		values, outgoing Values
		cause            Cause
	})
	next.cause.Resolve(position)

	if v != nil {
		next.values = *v
	}
	next.values.cause = &next.cause

	if next.values.outgoing != nil {
		next.outgoing = *v.outgoing
		next.outgoing.cause = &next.cause
		next.values.outgoing = &next.outgoing
	}

	return &next.values
}
