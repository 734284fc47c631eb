// Package bank has accounts that pay each other, and standing orders that pay on a schedule.
//
// Money is transactional state: a transfer changes both accounts, or neither. The owner of an account is durable state, which the
// grain saves whenever it changes. Standing orders are reminders.
package bank

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Errors of the bank.
var (
	ErrAmount  = errors.New("an amount must be more than 0 and at most a billion")
	ErrBalance = errors.New("there is not enough money in the account")
	ErrSelf    = errors.New("an account cannot pay itself")
	ErrName    = errors.New("a name has 1 to 100 characters on one line")
	ErrNoPayer = errors.New("only an account that pays calls Receive: call Pay")
)

// Cents is an amount of money.
type Cents int64

// maxAmount keeps sums from overflowing: 92,000 amounts of that size fit into Cents.
const maxAmount = 1_000_000_000_00

// check rejects amounts that are not positive, which would take money from the recipient, and amounts so large that a sum could
// overflow.
func (c Cents) check() error {
	if c <= 0 || c > maxAmount {
		return ErrAmount
	}
	return nil
}

// checkNames rejects names of accounts, owners and orders that a statement could not show. Grain keys need this check too,
// because callers choose them.
func checkNames(names ...string) error {
	for _, name := range names {
		if n := utf8.RuneCountInString(name); n == 0 || n > 100 || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
			return ErrName
		}
	}

	return nil
}

// Entry is a line of a statement.
type Entry struct {
	At     time.Time
	With   string // the other account; "" for a deposit
	Amount Cents  // negative for an outgoing payment
}

// Statement is what the owner of an account sees.
type Statement struct {
	Owner   string
	Balance Cents
	Last    []Entry // the most recent entries, newest first
}

// Account is an account. Its key is its number.
type Account interface {
	grains.Keyed[string]
	// Rename sets the owner of the account.
	Rename(ctx context.Context, owner string) error
	Deposit(ctx context.Context, amount Cents) error
	// Pay moves money to another account.
	Pay(ctx context.Context, to string, amount Cents) error
	// Receive is the other half of Pay. It is called in a transaction, and refuses calls from clients.
	Receive(ctx context.Context, from string, amount Cents) error
	Statement(ctx context.Context) (Statement, error)
}

// StandingOrder pays on a schedule. Its key is its name.
type StandingOrder interface {
	grains.Keyed[string]
	// Set sets the order that is paid at each tick from now on.
	Set(ctx context.Context, o Order) error
	//grain:reminder
	Pay(ctx context.Context, t grains.Tick) error
}

// Order is what a standing order pays.
type Order struct {
	grains.Unknown
	From, To string
	Amount   Cents
}

// statementEntries is the maximum number of entries in a statement.
const statementEntries = 10

// book is the transactional state of an account.
type book struct {
	grains.Unknown
	Balance Cents
	Entries []Entry
}

func (b *book) add(with string, amount Cents) error {
	b.Balance += amount
	if b.Balance < 0 {
		return ErrBalance
	}

	b.Entries = append([]Entry{{time.Now(), with, amount}}, b.Entries[:min(len(b.Entries), statementEntries-1)]...)
	return nil
}

// A transfer does little computation, so the accounts are placed on the silo that commits it.
//
//grain:place ledger
type account struct {
	grains.Implements[Account]
	owner grains.State[string]
	book  txn.State[book]
}

func (a *account) Rename(ctx context.Context, owner string) error {
	if err := checkNames(a.Key(), owner); err != nil {
		return err
	}
	a.owner.Value = owner
	return a.owner.Save(ctx)
}

func (a *account) change(ctx context.Context, with string, amount Cents) error {
	return a.book.Update(ctx, func(b *book) error { return b.add(with, amount) })
}

func (a *account) Deposit(ctx context.Context, amount Cents) error {
	if err := cmp.Or(amount.check(), checkNames(a.Key())); err != nil {
		return err
	}
	return txn.Atomic(ctx, a, func(ctx context.Context) error { return a.change(ctx, "", amount) })
}

func (a *account) Pay(ctx context.Context, to string, amount Cents) error {
	if err := cmp.Or(amount.check(), checkNames(a.Key(), to)); err != nil {
		return err
	}
	if to == a.Key() {
		return ErrSelf
	}

	return txn.Atomic(ctx, a, func(ctx context.Context) error {
		if err := a.change(ctx, to, -amount); err != nil {
			return err
		}
		return GetAccount(a, to).Receive(ctx, a.Key(), amount)
	})
}

func (a *account) Receive(ctx context.Context, from string, amount Cents) error {
	if grains.OriginOf(ctx).Direct { // a direct call would create money, so it is refused even if rules allow the client everything
		return ErrNoPayer
	}
	if err := amount.check(); err != nil {
		return err
	}

	return a.change(ctx, from, amount)
}

func (a *account) Statement(ctx context.Context) (Statement, error) {
	b, err := txn.AtomicValue(ctx, a, a.book.Read)
	return Statement{a.owner.Value, b.Balance, b.Entries}, err
}

type standingOrder struct {
	grains.Implements[StandingOrder]
	order txn.State[Order]
	paid  txn.State[time.Time] // the due time of the last tick that was paid
}

func (s *standingOrder) Set(ctx context.Context, o Order) error {
	if err := cmp.Or(o.Amount.check(), checkNames(s.Key(), o.From, o.To)); err != nil {
		return err
	}
	if o.From == o.To {
		return ErrSelf
	}

	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		return s.order.Update(ctx, func(stored *Order) error {
			*stored = o
			return nil
		})
	})
}

// Pay may be called twice for one tick. It records the tick in the same transaction as the payment, so it pays only once.
func (s *standingOrder) Pay(ctx context.Context, t grains.Tick) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		paid, err := s.paid.Read(ctx)
		if err != nil || !t.Due.After(paid) {
			return err
		}

		if err := s.paid.Update(ctx, func(p *time.Time) error {
			*p = t.Due
			return nil
		}); err != nil {
			return err
		}

		o, err := s.order.Read(ctx)
		if err != nil {
			return err
		}

		return GetAccount(s, o.From).Pay(ctx, o.To, o.Amount)
	})
}
