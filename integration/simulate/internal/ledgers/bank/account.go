package bank

import (
	"bytes"
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Book is the state of an account: the transactions that have appended to it, in order.
type Book struct {
	IDs     []int64
	Padding []byte // makes the state large enough to travel as a patch
}

// Account has a book. The Run methods differ only in how the silos execute them.
type Account interface {
	grains.Keyed[string]
	Run(ctx context.Context, t Transaction) (Receipt, error)
	//grain:idempotent
	RunIdempotent(ctx context.Context, t Transaction) (Receipt, error)
	RunPlanned(ctx context.Context, t Transaction) (Receipt, error)
	Append(ctx context.Context, id, padding int64) (position int64, err error)
	//grain:readonly
	Read(ctx context.Context) (Book, error)
}

type account struct {
	grains.Implements[Account]
	book txn.State[Book]
}

//grain:pipelined
func (a *account) Run(ctx context.Context, t Transaction) (Receipt, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Receipt, error) { return t.Perform(ctx, a) })
}

func (a *account) RunIdempotent(ctx context.Context, t Transaction) (Receipt, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Receipt, error) { return t.Perform(ctx, a) })
}

func (a *account) RunPlanned(ctx context.Context, t Transaction) (Receipt, error) {
	var plan txn.Plan
	for _, s := range t.Steps {
		if s.Key != a.Key() {
			plan = append(plan, GetAccount(a, s.Key))
		}
	}

	return txn.PlannedValue(ctx, a, plan, func(ctx context.Context) (Receipt, error) { return t.Perform(ctx, a) })
}

func (a *account) Append(ctx context.Context, id, padding int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (position int64, err error) {
		err = a.book.Update(ctx, func(b *Book) error {
			position = int64(len(b.IDs))
			b.IDs = append(b.IDs, id)
			b.Padding = bytes.Repeat([]byte{'.'}, int(padding))
			return nil
		})

		return position, err
	})
}

func (a *account) Read(ctx context.Context) (Book, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Book, error) {
		book, err := a.book.Read(ctx)
		return Book{IDs: book.IDs}, err
	})
}

// Clerk has an account run a transaction, which is then a part of the call of the clerk.
type Clerk interface {
	grains.Keyed[int64]
	Forward(ctx context.Context, t Transaction) (Receipt, error)
	// Send is stored by transactions. The simulator never calls it.
	//grain:durable
	Send(ctx context.Context, id int64) error
}

// ErrNotForwarded says that the account has not run the transaction.
var ErrNotForwarded = errors.New("not forwarded")

type clerk struct{ grains.Implements[Clerk] }

func (c *clerk) Forward(ctx context.Context, t Transaction) (Receipt, error) {
	receipt, err := GetAccount(c, t.Steps[0].Key).Run(ctx, t)
	if errors.Is(err, grains.ErrNotExecuted) { // For the caller it would not match, because this method has run.
		return receipt, ErrNotForwarded
	}

	return receipt, err
}

func (*clerk) Send(context.Context, int64) error { return nil }
