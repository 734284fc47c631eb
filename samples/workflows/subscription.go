package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Subscription charges a customer every month, until the run is cancelled. A declined card is retried after three days, and the
// third decline ends the subscription. The id of a run is the customer.
var Subscription = txn.Saga("subscription",
	txn.Call(begin, goodbye), // Cancel runs the compensation
	txn.Call(charge, nil).At(nextCharge).
		Else(func(p *Plan, _ error) { p.Declined++ }).
		BackTo("charge", func(p *Plan) bool { return p.Declined < 3 }),
	txn.Call(goodbye, nil).Pivot()) // a Cancel is now too late, so nobody gets two goodbyes

// Plan counts the months that are paid, and the declined charges since the last payment.
type Plan struct {
	Since          time.Time
	Paid, Declined int
}

func begin(_ context.Context, _ grains.Caller, p *Plan) error {
	p.Since = time.Now()
	return nil
}

// nextCharge returns the day of the month on which the subscription began, or the last day of a shorter month.
func nextCharge(p *Plan) time.Time {
	due := p.Since.AddDate(0, p.Paid, 0)
	if due.Day() != p.Since.Day() { // The month is too short, so AddDate has run into the next one.
		due = due.AddDate(0, 0, -due.Day())
	}

	return due.AddDate(0, 0, 3*p.Declined)
}

func charge(ctx context.Context, _ grains.Caller, p *Plan) error {
	p.Paid, p.Declined = p.Paid+1, 0 // kept only if the step succeeds
	return servicesOf(ctx).Charge(ctx, grains.CallKey(ctx), txn.TryOf(ctx).Run)
}

func goodbye(ctx context.Context, _ grains.Caller, _ *Plan) error {
	return mail(ctx, "goodbye")
}
