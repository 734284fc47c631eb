// Package theatre is a program that was written against release be7546f, with the code that its grainc generated.
// Later releases compile it unchanged, open what it stored, and run beside silos of it. Do not change it, nor
// generate its code anew: it stands for what users have.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

type (
	// Guest names somebody who has a purse.
	Guest string
	// Ticket is 16 random bytes.
	Ticket [16]byte
	// Place is a seat in a hall.
	Place struct {
		Hall string
		Seat int64
	}
)

// Payment is a line of a purse.
type Payment struct {
	With Guest
	// Coins are positive where they came in.
	Coins int64
	For   string
}

// Money is the state of a purse.
type Money struct {
	Coins int64
	// Paid counts payments to others.
	Paid   int64
	Recent []Payment
	Limits map[string]int64
}

// recent is how many payments a purse lists.
const recent = 8

func (m *Money) note(p Payment) {
	m.Coins += p.Coins
	m.Recent = append(m.Recent, p)
	m.Recent = slices.Clone(m.Recent[max(0, len(m.Recent)-recent):])
}

// ErrPoor says that a purse has too few coins.
var ErrPoor = errors.New("too few coins")

// Taken says who has a seat.
type Taken struct{ By Guest }

func (t *Taken) Error() string { return fmt.Sprintf("the seat is taken by %s", t.By) }

// Purse has a guest's coins.
type Purse interface {
	grains.Keyed[Guest]
	// Fill adds coins.
	Fill(ctx context.Context, p Payment) error
	// Pay gives coins to another purse, and writes shared state in the same block.
	Pay(ctx context.Context, to Guest, coins int64, id string) error
	//grain:idempotent
	Limit(ctx context.Context, what string, coins int64) error
	//grain:readonly
	Money(ctx context.Context) (Money, error)
	// Payments yields the newest.
	Payments(ctx context.Context) iter.Seq2[Payment, error]
}

type purse struct {
	grains.Implements[Purse]
	money txn.State[Money]
}

func (p *purse) Fill(ctx context.Context, pay Payment) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		return p.money.Update(ctx, func(m *Money) error { m.note(pay); return nil })
	})
}

func (p *purse) Pay(ctx context.Context, to Guest, coins int64, id string) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		had, err := p.money.Read(ctx)
		if err != nil {
			return err
		}
		if had.Coins < coins {
			return fmt.Errorf("%s has %d: %w", p.Key(), had.Coins, ErrPoor)
		}
		if err := p.money.Update(ctx, func(m *Money) error {
			m.note(Payment{With: to, Coins: -coins, For: id})
			m.Paid++
			return nil
		}); err != nil {
			return err
		}
		if err := errors.Join(Payments.On(p).Add(ctx, 1), Receipts.At(p, p.Key()).Add(ctx, id), Spent.At(p, p.Key()).Add(ctx, coins)); err != nil {
			return err
		}
		return GetPurse(p, to).Fill(ctx, Payment{With: p.Key(), Coins: coins, For: id})
	})
}

func (p *purse) Limit(ctx context.Context, what string, coins int64) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		return p.money.Update(ctx, func(m *Money) error {
			if m.Limits == nil {
				m.Limits = map[string]int64{}
			}
			m.Limits[what] = coins
			return nil
		})
	})
}

func (p *purse) Money(ctx context.Context) (Money, error) {
	return txn.AtomicValue(ctx, p, p.money.Read)
}

func (p *purse) Payments(ctx context.Context) iter.Seq2[Payment, error] {
	return func(yield func(Payment, error) bool) {
		m, err := txn.AtomicValue(ctx, p, p.money.Read)
		if err != nil {
			yield(Payment{}, err)
			return
		}
		for _, line := range m.Recent {
			if !yield(line, nil) {
				return
			}
		}
	}
}

// Seat is one seat, which one guest can have.
type Seat interface {
	grains.Keyed[Place]
	// Book gives the seat to a guest who pays for it, if it is free.
	Book(ctx context.Context, by Guest, t Ticket) error
	//grain:readonly
	By(ctx context.Context) (Guest, error)
}

type seat struct {
	grains.Implements[Seat]
	by     txn.State[Guest]
	ticket txn.State[Ticket]
}

func (s *seat) Book(ctx context.Context, by Guest, t Ticket) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		if err := s.by.Update(ctx, func(had *Guest) error {
			if *had != "" && *had != by {
				return &Taken{*had}
			}
			*had = by
			return nil
		}); err != nil {
			return err
		}
		return s.ticket.Update(ctx, func(had *Ticket) error { *had = t; return nil })
	})
}

func (s *seat) By(ctx context.Context) (Guest, error) { return txn.AtomicValue(ctx, s, s.by.Read) }

// Door has no state that is stored.
type Door interface {
	grains.Keyed[int64]
	// Greet passes a guest on to the next door, as often as it is told to.
	//grain:readonly
	Greet(ctx context.Context, g Guest, doors int64) (string, error)
	//grain:oneway
	Knock(ctx context.Context) error
}

//grain:idle 1m
type door struct{ grains.Implements[Door] }

func (d *door) Greet(ctx context.Context, g Guest, doors int64) (string, error) {
	if doors > 0 {
		return GetDoor(d, d.Key()+1).Greet(ctx, g, doors-1)
	}
	return fmt.Sprintf("welcome at door %d, %s", d.Key(), g), nil
}

func (d *door) Knock(context.Context) error { return nil }
