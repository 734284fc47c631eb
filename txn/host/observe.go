package host

import (
	"errors"

	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Placement lets the placement of grains follow their transactions. Safety does not depend on it.
type Placement interface {
	// Observe is called after each attempt. It must return immediately, and must not retain the records.
	Observe(Attempt)
	// Advice explains why the transactions of a kind still abort each other, and what the application can do about it.
	Advice(kind string) string
}

// Attempt describes an attempt that has ended.
type Attempt struct {
	// InGrain reports whether the transaction was begun in a turn of Grain.
	InGrain bool
	Grain   wire.ID
	Records []commit.Record

	Retry   bool // it was not the transaction's first attempt
	Wounded bool // it was aborted in favor of an older transaction
	Queued  bool // it has waited for serial execution
}

// observe reports the attempt that has just ended to Config.Placement. Its ticket for serial execution may
// be nil.
func observe(x *execution, ticket *serialTicket) {
	if x.Placement == nil {
		return
	}

	a := Attempt{Retry: x.retries > 0, Queued: ticket != nil && ticket.ready != nil}
	a.Grain, a.InGrain = grainhost.GrainOf(x.initiator)

	x.txnMu.Lock()
	defer x.txnMu.Unlock()

	a.Records = x.txn.Records()
	a.Wounded = errors.Is(x.txn.Err(), commit.ErrWounded)
	x.Placement.Observe(a)
}
