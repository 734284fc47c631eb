package bank

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrDeclined is the error of a transaction that was told to fail.
var ErrDeclined = errors.New("declined on purpose")

// The variables that a sale changes, under the key of its first account.
var (
	Sales = variable.By[string](variable.Set[int64]("sales"))
	// LastSale shows the order of commits: each sale removes the position before its own, and adds its own.
	LastSale = variable.By[string](variable.Set[int64]("last-sale"))
)

// Step reads the book of an account, or appends the transaction's id to it.
type Step struct {
	Key    string
	Append bool
}

// Transaction says what one transaction does.
type Transaction struct {
	ID      int64
	Steps   []Step
	Padding int64
	Pause   time.Duration // after each step

	// These take effect with the append to the first account.
	Sale    bool // change the variables
	Durable bool // store a durable call of the clerk whose key is ID

	Count   string // read the Sales of this key under txn.Validate, unless it is empty
	Decline bool   // fail at the end
}

// Receipt is what a transaction has seen.
type Receipt struct {
	Reads    []Book  // one for each step that reads
	Position int64   // at which it has appended to the book of its first account
	Sales    []int64 // the result of Transaction.Count
}

// bookKeeper is an account, or a reference to one.
type bookKeeper interface {
	Append(ctx context.Context, id, padding int64) (int64, error)
	Read(ctx context.Context) (Book, error)
}

func keeperOf(c grains.Caller, key string) bookKeeper {
	if own, ok := c.(*account); ok && own.Key() == key {
		return own
	}

	return GetAccount(c, key)
}

// Perform does the work of a transaction. Call it in an atomic block. With ErrDeclined it returns the receipt too.
func (t Transaction) Perform(ctx context.Context, c grains.Caller) (r Receipt, err error) {
	if t.Count != "" {
		sales, err := Sales.At(c, t.Count).All(txn.Validate(ctx))
		if err != nil {
			return r, err
		}
		for id := range sales {
			r.Sales = append(r.Sales, id)
		}
	}

	for _, s := range t.Steps {
		if err := t.step(ctx, c, s, &r); err != nil {
			return r, err
		}
		time.Sleep(t.Pause)
	}

	if t.Decline {
		return r, ErrDeclined
	}

	return r, nil
}

func (t Transaction) step(ctx context.Context, c grains.Caller, s Step, r *Receipt) error {
	if !s.Append {
		book, err := keeperOf(c, s.Key).Read(ctx)
		r.Reads = append(r.Reads, book)
		return err
	}

	position, err := keeperOf(c, s.Key).Append(ctx, t.ID, t.Padding)
	if err != nil || s.Key != t.Steps[0].Key {
		return err
	}
	r.Position = position

	if t.Sale {
		if err := t.sell(ctx, c, s.Key, position); err != nil {
			return err
		}
	}
	if t.Durable {
		return GetClerk(c, t.ID).Send(ctx, t.ID)
	}

	return nil
}

func (t Transaction) sell(ctx context.Context, c grains.Caller, key string, position int64) error {
	if err := Sales.At(c, key).Add(ctx, t.ID); err != nil {
		return err
	}
	if err := LastSale.At(c, key).Remove(ctx, position-1); err != nil {
		return err
	}

	return LastSale.At(c, key).Add(ctx, position)
}
