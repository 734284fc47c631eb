package app

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Post has a durable call and two reminders.
type Post interface {
	grains.Keyed[int64]
	// Send fails at the first attempt for a quarter of the ids.
	//grain:durable
	Send(ctx context.Context, id int64) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
	//grain:reminder
	Chime(ctx context.Context, t grains.Tick) error
}

type post struct{ grains.Implements[Post] }

func (p *post) Send(ctx context.Context, id int64) error {
	return perform(ctx, id, grains.CallKey(ctx), &MailTried, &MailSent)
}

func (p *post) Ring(ctx context.Context, t grains.Tick) error {
	if err := Rings.deliver(ctx, p.Key(), t); err != nil {
		return err
	}
	Rang.record(p.Key(), "")

	return nil
}

func (p *post) Chime(ctx context.Context, t grains.Tick) error {
	return Chimes.deliver(ctx, p.Key(), t)
}

// Order is the data of a run of Buy.
type Order struct {
	ID      int64
	Decline bool // the last step fails
}

// The accounts to which the steps of Buy append.
const Reserved, Released, Delivered = "reserved", "released", "delivered"

// Buy is a saga with both kinds of step, and both kinds of compensation.
var Buy = txn.Saga("buy", txn.Step(reserve, release), txn.Call(pay, refund), txn.Step(deliver, nil))

func reserve(ctx context.Context, c grains.Caller, o *Order) error {
	_, err := GetAccount(c, Reserved).Append(ctx, o.ID, 0)
	return err
}

func release(ctx context.Context, c grains.Caller, o *Order) error {
	_, err := GetAccount(c, Released).Append(ctx, o.ID, 0)
	return err
}

// pay sometimes fails after it has had its effect, as if the answer were lost.
func pay(ctx context.Context, _ grains.Caller, o *Order) error {
	if Paid.record(o.ID, grains.CallKey(ctx)) == 1 && o.ID%4 == 0 {
		return ErrDeclined
	}
	return nil
}

func refund(ctx context.Context, _ grains.Caller, o *Order) error {
	if RefundTried.record(o.ID, grains.CallKey(ctx)) == 1 && o.ID%3 == 0 {
		return ErrDeclined
	}
	Refunded.record(o.ID, grains.CallKey(ctx))
	return nil
}

func deliver(ctx context.Context, c grains.Caller, o *Order) error {
	_, err := GetAccount(c, Delivered).Append(ctx, o.ID, 0)
	if err == nil && o.Decline {
		return ErrDeclined
	}
	return err
}
