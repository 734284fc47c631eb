// Package saved has a grain with durable state beside transactional state.
package saved

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Address is where somebody lives.
type Address struct {
	grains.Unknown
	Street, City string
}

// Profile is what is known of a person.
type Profile interface {
	grains.Keyed[string]
	// Move returns the address before.
	Move(ctx context.Context, to Address) (Address, error)
	Pay(ctx context.Context, amount int64) error
}

type profile struct {
	grains.Implements[Profile]
	address grains.State[Address]
	visits  grains.State[map[string]int64]
	wallet  txn.State[int64]
}

func (p *profile) Move(ctx context.Context, to Address) (before Address, err error) {
	before, p.address.Value = p.address.Value, to
	return before, p.address.Save(ctx)
}

func (p *profile) Pay(ctx context.Context, amount int64) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		return p.wallet.Update(ctx, func(w *int64) error { *w -= amount; return nil })
	})
}

// Tenant pays rent.
type Tenant interface {
	grains.Keyed[int64]
	//grain:reminder
	PayRent(ctx context.Context, t grains.Tick) error
	//grain:readonly
	Paid(ctx context.Context) ([]grains.Tick, error)
}

type tenant struct {
	grains.Implements[Tenant]
	paid grains.State[[]grains.Tick]
}

// PayRent fails as often as a negative key says.
func (t *tenant) PayRent(ctx context.Context, tick grains.Tick) error {
	if tick.Try < -t.Key() {
		return errors.New("no money")
	}
	t.paid.Value = append(t.paid.Value, tick)
	return t.paid.Save(ctx)
}

func (t *tenant) Paid(context.Context) ([]grains.Tick, error) { return t.paid.Value, nil }

// Till is charged once for each order, however often the call is made.
type Till interface {
	grains.Keyed[string]
	//grain:durable
	Charge(ctx context.Context, order string, amount int64) error
	//grain:readonly
	Charged(ctx context.Context) (map[string]int64, error)
}

type till struct {
	grains.Implements[Till]
	charged grains.State[map[string]int64]
	failed  grains.State[int64]
}

// Charge fails at first, as often as the amount says. If that is negative, the shop of that name is told instead.
func (t *till) Charge(ctx context.Context, order string, amount int64) error {
	if amount < 0 {
		return GetShop(t, order).Paid(ctx)
	}
	if t.failed.Value++; t.failed.Value <= amount {
		return errors.Join(errors.New("busy"), t.failed.Save(ctx))
	}
	if t.charged.Value == nil {
		t.charged.Value = map[string]int64{}
	}
	t.charged.Value[order+" "+grains.CallKey(ctx)] += amount
	return t.charged.Save(ctx)
}

func (t *till) Charged(context.Context) (map[string]int64, error) { return t.charged.Value, nil }

// Entry is a line of an account.
type Entry struct {
	grains.Unknown
	Text  string
	Cents int64
}

// Balance is what entries come to.
type Balance struct{ Cents, Entries int64 }

// Fold returns the balance after an entry. It panics if the entry says so.
func (b Balance) Fold(e Entry) Balance {
	if e.Text == "panic" {
		panic("as the entry says")
	}
	return Balance{b.Cents + e.Cents, b.Entries + 1}
}

// Book keeps accounts.
type Book interface {
	grains.Keyed[string]
	Enter(ctx context.Context, entries []Entry) (Balance, error)
	//grain:readonly
	Since(ctx context.Context, from uint64) ([]Entry, error)
	//grain:readonly
	Balance(ctx context.Context) (Balance, error)
}

type book struct {
	grains.Implements[Book]
	entries grains.Journal[Balance, Entry]
}

func (b *book) Enter(ctx context.Context, entries []Entry) (Balance, error) {
	err := b.entries.Append(ctx, entries...)
	return b.entries.State(), err
}

func (b *book) Since(ctx context.Context, from uint64) (all []Entry, err error) {
	for e, err := range b.entries.Events(ctx, from) {
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	return all, nil
}

func (b *book) Balance(context.Context) (Balance, error) { return b.entries.State(), nil }

// Shop has orders charged by a till, which tells it.
type Shop interface {
	grains.Keyed[string]
	// Sell has two orders charged, with a pause between them.
	Sell(ctx context.Context, till string, pause time.Duration) error
	Paid(ctx context.Context) error
	//grain:readonly
	Sold(ctx context.Context) (int64, error)
}

type shop struct {
	grains.Implements[Shop]
	sold int64
}

func (s *shop) Sell(ctx context.Context, till string, pause time.Duration) error {
	if err := GetTill(s, till).Charge(ctx, s.Key(), -1); err != nil {
		return err
	}
	time.Sleep(pause)
	return GetTill(s, till).Charge(ctx, s.Key(), -1)
}

func (s *shop) Paid(context.Context) error { s.sold++; return nil }

func (s *shop) Sold(context.Context) (int64, error) { return s.sold, nil }
