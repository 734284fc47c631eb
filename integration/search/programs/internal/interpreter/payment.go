package interpreter

import (
	"context"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the grains of Pay steps. The Index of their keys is the step.

// Account counts deposits.
type Account interface {
	grains.Keyed[Key]
	Deposit(ctx context.Context) error
	Deposits(ctx context.Context) (int, error)
}

// Business is another kind of grain, which Go accepts wherever it expects an Account.
type Business interface {
	Account
	TaxNumber(ctx context.Context) (string, error)
}

// Teller uses references that it receives.
type Teller interface {
	grains.Keyed[Key]
	// Pay makes a deposit, and returns the reference.
	Pay(ctx context.Context, to Account) (Account, error)
	// Transfer makes a deposit in a transaction, after working for a while.
	Transfer(ctx context.Context, to Account, work time.Duration) error
}

//grain:group Home
type account struct {
	grains.Implements[Account]
	deposits txn.State[int]
}

func (a *account) Deposit(ctx context.Context) error {
	return txn.Atomic(ctx, a, func(ctx context.Context) error { return a.deposits.Update(ctx, increment) })
}

func (a *account) Deposits(ctx context.Context) (int, error) {
	return txn.AtomicValue(ctx, a, a.deposits.Read)
}

//grain:group Home
type business struct {
	grains.Implements[Business]
	deposits txn.State[int]
}

func (b *business) Deposit(ctx context.Context) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error { return b.deposits.Update(ctx, increment) })
}

func (b *business) Deposits(ctx context.Context) (int, error) {
	return txn.AtomicValue(ctx, b, b.deposits.Read)
}

func (*business) TaxNumber(context.Context) (string, error) { return "", nil }

func increment(n *int) error {
	*n++
	return nil
}

//grain:group Home
type teller struct{ grains.Implements[Teller] }

func (*teller) Pay(ctx context.Context, to Account) (Account, error) { return to, to.Deposit(ctx) }

func (t *teller) Transfer(ctx context.Context, to Account, work time.Duration) error {
	time.Sleep(work)

	return txn.Atomic(ctx, t, to.Deposit)
}

func (r *run) payee(c grains.Caller, step int, form program.Form) Account {
	if form == program.Business {
		return GetBusiness(c, r.key(step))
	}

	return GetAccount(c, r.key(step))
}

// pay returns the name of the kind of the reference that has come back.
func (f *frame) pay(ctx context.Context, step *program.Step) (string, error) {
	payee, err := GetTeller(f.caller, f.run.key(step.ID+1)).Pay(ctx, f.run.payee(f.caller, step.ID, step.Form))
	if err != nil {
		return "", err
	}

	_, name, _ := strings.Cut(payee.GrainID().Kind(), ".")

	return name, nil
}
