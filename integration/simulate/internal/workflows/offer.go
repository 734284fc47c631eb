package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Offer is the data of a run of AcceptOffer. Its check ends only when the run's time is over.
type Offer struct {
	// Passes says that the check then returns nil, and not the error of its context.
	Passes bool

	FellBack, Paid bool
}

// AcceptOffer must always time out.
var AcceptOffer = txn.Saga("accept-offer",
	txn.Call(checkOffer, nil).Timeout(time.Hour).Retry(1, time.Second).Else(func(o *Offer, _ error) { o.FellBack = true }),
	txn.Call(payOffer, nil).Pivot(),
).Timeout(time.Second)

func checkOffer(ctx context.Context, _ grains.Caller, o *Offer) error {
	deadline, _ := ctx.Deadline()
	time.Sleep(time.Until(deadline))

	if o.Passes {
		return nil
	}
	return context.DeadlineExceeded
}

func payOffer(_ context.Context, _ grains.Caller, o *Offer) error {
	o.Paid = true
	return nil
}
