package references

import (
	"context"
	"errors"
	"iter"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrNegative is the error of a payment of less than nothing.
var ErrNegative = errors.New("the amount is negative")

// Payment has other field numbers in the lock file of package shops.
type Payment struct {
	Cents int64
	Fee   int64
}

// Party is embedded by several kinds, and nothing implements it alone.
type Party interface {
	grains.Keyed[int64]
	// Name returns the grain's own ID.
	Name(ctx context.Context) (string, error)
}

// Account has a balance. It is a kind of its own, and other kinds embed it.
type Account interface {
	Party
	// Deposit adds the payment, less its fee, a number of times. It returns the new balance.
	Deposit(ctx context.Context, p Payment, times int64) (int64, error)
	// DepositLater is Deposit as a durable call.
	//
	//grain:durable
	DepositLater(ctx context.Context, p Payment, times int64) error
	// Tip adds one cent.
	//
	//grain:oneway
	Tip(ctx context.Context) error
	// PayInterest adds ten cents.
	//
	//grain:reminder
	PayInterest(ctx context.Context, t grains.Tick) error
	// Echo yields the accounts.
	Echo(ctx context.Context, accounts []Account) iter.Seq2[Account, error]
}

// Business is an Account whose methods have other numbers.
type Business interface {
	Account
	// Introduce passes the grain itself to a bank, and returns the name that the bank has learned.
	Introduce(ctx context.Context, to Bank) (string, error)
}

// Portfolio has references in each place that can hold one.
type Portfolio struct {
	Main    Account
	Backup  *Account
	All     []Account
	ByLabel map[string]Party
}

// Bank is given references.
type Bank interface {
	grains.Keyed[string]
	// Pay deposits an amount in a transaction.
	Pay(ctx context.Context, to Account, cents int64) error
	// PayLater is Pay as a durable call.
	//
	//grain:durable
	PayLater(ctx context.Context, to Account, cents int64) error
	// Ask returns the name that a party tells.
	Ask(ctx context.Context, who Party) (string, error)
	// Return returns its argument.
	Return(ctx context.Context, p Portfolio) (Portfolio, error)
	// Owner returns a Business.
	Owner(ctx context.Context) (Account, error)
}

// Deposit is Account.Deposit for any implementation.
func Deposit(ctx context.Context, c grains.Caller, balance *txn.State[int64], p Payment, times int64) (int64, error) {
	if p.Cents < 0 {
		return 0, ErrNegative
	}

	return txn.AtomicValue(ctx, c, func(ctx context.Context) (int64, error) {
		err := balance.Update(ctx, func(cents *int64) error {
			*cents += (p.Cents - p.Fee) * times
			return nil
		})
		if err != nil {
			return 0, err
		}

		return balance.Read(ctx)
	})
}

// Methods implements Account for the grains that embed it.
type Methods struct {
	id      grains.ID
	deposit func(ctx context.Context, p Payment, times int64) (int64, error)
}

// Open connects the methods with their grain and its state.
func (m *Methods) Open(c grains.Caller, id grains.ID, balance *txn.State[int64]) error {
	m.id = id
	m.deposit = func(ctx context.Context, p Payment, times int64) (int64, error) {
		return Deposit(ctx, c, balance, p, times)
	}

	return nil
}

// Name implements Party.
func (m *Methods) Name(context.Context) (string, error) { return m.id.String(), nil }

// Deposit implements Account.
func (m *Methods) Deposit(ctx context.Context, p Payment, times int64) (int64, error) {
	return m.deposit(ctx, p, times)
}

// DepositLater implements Account.
func (m *Methods) DepositLater(ctx context.Context, p Payment, times int64) error {
	_, err := m.deposit(ctx, p, times)
	return err
}

// Tip implements Account.
func (m *Methods) Tip(ctx context.Context) error { return m.DepositLater(ctx, Payment{Cents: 1}, 1) }

// PayInterest implements Account.
func (m *Methods) PayInterest(ctx context.Context, _ grains.Tick) error {
	return m.DepositLater(ctx, Payment{Cents: 10}, 1)
}

// Echo implements Account.
func (m *Methods) Echo(_ context.Context, accounts []Account) iter.Seq2[Account, error] {
	return func(yield func(Account, error) bool) {
		for _, one := range accounts {
			if !yield(one, nil) {
				return
			}
		}
	}
}

type account struct {
	grains.Implements[Account]
	Methods
	balance txn.State[int64]
}

func (a *account) OnActivate(context.Context) error { return a.Open(a, a.GrainID(), &a.balance) }

type business struct {
	grains.Implements[Business]
	Methods
	balance txn.State[int64]
}

func (b *business) OnActivate(context.Context) error { return b.Open(b, b.GrainID(), &b.balance) }

func (b *business) Introduce(ctx context.Context, to Bank) (string, error) {
	back, err := to.Return(ctx, Portfolio{Main: b})
	if err != nil {
		return "", err
	}

	return back.Main.GrainID().String(), nil
}

type bank struct{ grains.Implements[Bank] }

func (b *bank) Pay(ctx context.Context, to Account, cents int64) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		_, err := to.Deposit(ctx, Payment{Cents: cents}, 1)
		return err
	})
}

func (b *bank) PayLater(ctx context.Context, to Account, cents int64) error {
	return b.Pay(ctx, to, cents)
}

func (b *bank) Ask(ctx context.Context, who Party) (string, error) { return who.Name(ctx) }

func (b *bank) Return(_ context.Context, p Portfolio) (Portfolio, error) { return p, nil }

func (b *bank) Owner(context.Context) (Account, error) { return GetBusiness(b, 1), nil }
