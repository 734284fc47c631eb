// Package equipment has what an organisation rents out: items, their bookings and deposits, and inspections with photos.
//
// Each key is the id of an organisation, or begins with that id and a slash. Items and bookings have invariants, so only
// transactions change them. Members write inspections and photos directly, also offline.
package equipment

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/rental/org"
	"github.com/martinelli-go/martinelli/txn"
)

// Item is a piece of equipment.
type Item struct {
	Name    string
	Deposit int32 // in cents
}

// Status is the state of a booking.
type Status string

// A booking is held until its deposit is paid. A cancelled one no longer occupies its item.
const (
	Held      Status = "held"
	Confirmed Status = "confirmed"
	Cancelled Status = "cancelled"
)

// Booking occupies an item from the time From (inclusive) until To (exclusive).
type Booking struct {
	By       string // a principal
	From, To time.Time
	Status   Status
}

// Items has the equipment of each organisation, by id.
var Items = variable.By[string](variable.Map[string, Item]("items"))

// Bookings has the bookings of each item, by id. Its keys are "ORG/ITEM".
var Bookings = variable.By[string](variable.Map[string, Booking]("bookings"))

// The page shows these errors.
var (
	ErrDuplicate = errors.New("another item has that name")
	ErrOverlap   = errors.New("the item is booked then: choose other days")
	ErrPeriod    = errors.New("a booking must end after it begins, and in the future")
)

// Desk is the rental desk of one organisation. Its key is the organisation's id.
type Desk interface {
	grains.Keyed[string]
	// Save adds or replaces an item. Names are unique within the organisation.
	Save(ctx context.Context, id string, item Item) error
	// Book holds an item, and asks for its deposit. Repeating it with the same id changes nothing.
	//
	//grain:idempotent
	Book(ctx context.Context, item, id string, from, to time.Time) error
	// Cancel frees the item, and returns the deposit.
	Cancel(ctx context.Context, item, id string) error
}

type desk struct{ grains.Implements[Desk] }

func (d *desk) Save(ctx context.Context, id string, item Item) (err error) {
	item.Name, err = org.CleanName(item.Name)
	if err != nil || !org.IsID(id) || item.Deposit < 0 {
		return org.ErrInvalid
	}

	items := Items.At(d, d.Key())
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		all, err := items.All(txn.Validate(ctx))
		if err != nil {
			return err
		}

		for otherID, other := range all {
			if otherID != id && strings.EqualFold(other.Name, item.Name) {
				return ErrDuplicate
			}
		}

		return items.Set(ctx, id, item)
	})
}

func (d *desk) Book(ctx context.Context, itemID, id string, from, to time.Time) error {
	if !from.Before(to) || to.Before(time.Now()) {
		return ErrPeriod
	}

	order := Order{Org: d.Key(), Item: itemID, ID: id, By: grains.OriginOf(ctx).Principal, To: to}
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		item, exists, err := Items.At(d, d.Key()).Get(txn.Validate(ctx), itemID)
		if err != nil || !exists || !org.IsID(id) {
			return cmp.Or(err, org.ErrInvalid)
		}

		bookings := order.bookings(d)
		if _, isRepeated, err := bookings.Get(txn.Validate(ctx), id); err != nil || isRepeated {
			return err
		}

		all, err := bookings.All(txn.Validate(ctx))
		if err != nil {
			return err
		}

		for _, other := range all {
			if other.Status != Cancelled && from.Before(other.To) && other.From.Before(to) {
				return ErrOverlap
			}
		}

		order.Cents = item.Deposit
		return errors.Join(
			bookings.Set(ctx, id, Booking{By: order.By, From: from, To: to, Status: Held}),
			Deposit.At(d, order.run()).Start(ctx, order),
		)
	})
}

func (d *desk) Cancel(ctx context.Context, item, id string) error {
	order := Order{Org: d.Key(), Item: item, ID: id}
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		if err := Deposit.At(d, order.run()).Cancel(ctx); err != nil {
			return err
		}
		return order.setStatus(ctx, d, Cancelled)
	})
}
