package equipment

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/rental/org"
	"github.com/martinelli-go/martinelli/txn"
)

// Payments is the payment provider. Both methods may be called again with the same key.
type Payments interface {
	// Charge asks for a payment. The provider reports the result by a webhook, which names the reference.
	Charge(ctx context.Context, key, reference string, cents int32) error
	// Refund returns the payment for a reference. If there is none yet, it succeeds, and prevents a later one.
	Refund(ctx context.Context, key, reference string) error
}

// Order is the data of a run of Deposit. It has no user name or e-mail address, because the run may outlast the account.
type Order struct {
	Org, Item, ID string
	By            string // a principal
	Cents         int32
	To            time.Time
}

// Paid is the result of a payment. The webhook sends it.
var Paid = txn.Signal[bool]("paid")

// Deposit takes the deposit of a booking, reminds its user a day before the end, and then returns the money. If the provider
// keeps failing, the run pauses for a repair, and the item stays held. The id of a run is "ORG/ITEM/BOOKING".
var Deposit = txn.Saga("deposit",
	txn.Call(charge, giveUp).Retry(3, time.Second).PauseOnFailure(),
	txn.Await(Paid, confirm, nil).Timeout(30*time.Minute),
	txn.Call(remind, nil).At(lastDay).Retry(5, time.Minute).Else(func(*Order, error) {}), // A lost mail cancels no booking.
	txn.Call(refund, nil).At(end).Pivot(),
)

// ErrDeclined is the failure of a run whose payment was declined.
var ErrDeclined = errors.New("the payment was declined")

func (o *Order) run() string { return o.Org + "/" + o.Item + "/" + o.ID }

func (o *Order) bookings(c grains.Caller) *variable.MapHandle[string, Booking] {
	return Bookings.At(c, o.Org+"/"+o.Item)
}

func (o *Order) setStatus(ctx context.Context, c grains.Caller, status Status) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		booking, exists, err := o.bookings(c).Get(txn.Validate(ctx), o.ID)
		if err != nil || !exists {
			return err
		}

		booking.Status = status
		return o.bookings(c).Set(ctx, o.ID, booking)
	})
}

func lastDay(o *Order) time.Time { return o.To.Add(-24 * time.Hour) }

func end(o *Order) time.Time { return o.To }

func charge(ctx context.Context, _ grains.Caller, o *Order) error {
	return txn.Dependency[Payments](ctx).Charge(ctx, grains.CallKey(ctx), o.run(), o.Cents)
}

// giveUp is the compensation of charge. It frees the item first, because the refund waits for as long as the provider is down.
func giveUp(ctx context.Context, c grains.Caller, o *Order) error {
	if err := o.setStatus(ctx, c, Cancelled); err != nil {
		return err
	}
	return refund(ctx, c, o)
}

func confirm(ctx context.Context, c grains.Caller, o *Order, paid bool) error {
	if !paid {
		return ErrDeclined
	}
	return o.setStatus(ctx, c, Confirmed)
}

// remind sends the reminder mail. It looks up the e-mail address only now, because the run does not store it.
func remind(ctx context.Context, c grains.Caller, o *Order) error {
	if _, isMember, err := org.Members.At(c, o.Org).Get(ctx, o.By); err != nil || !isMember {
		return err
	}

	profile, _, errProfile := org.Profiles.At(c, o.By).Value(ctx)
	item, _, errItem := Items.At(c, o.Org).Get(ctx, o.Item)
	if err := errors.Join(errProfile, errItem); err != nil || profile.Email == "" {
		return err
	}

	return txn.Dependency[org.Mail](ctx)(ctx, profile.Email, item.Name+" is due back soon", "/")
}

func refund(ctx context.Context, _ grains.Caller, o *Order) error {
	return txn.Dependency[Payments](ctx).Refund(ctx, grains.CallKey(ctx), o.run())
}
