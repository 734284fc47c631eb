package app

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrDeclined is the error of code that was told to fail.
var ErrDeclined = errors.New("declined on purpose")

// The variables that a sale changes, under the key of its first account.
var (
	Sold       = variable.By[string](variable.Counter("sold"))
	Sales      = variable.By[string](variable.Set[int64]("sales"))
	SalesOnOne = variable.By[string](variable.Set[int64]("sales-on-one", variable.Replicas(1)))
	// Marks shows the order of commits: the sale at position 2n of a book adds n, and the one at 2n+1 removes it.
	Marks = variable.By[string](variable.Set[int64]("marks"))
)

// Book is the state of an account: the transactions that have appended to it, in order.
type Book struct {
	Size    int64 //grain:indexed
	IDs     []int64
	Padding []byte
}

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

	// These take effect with the append to the first account.
	Sale     bool // change the variables
	OnOne    bool // include SalesOnOne
	Validate bool // read Sold under txn.Validate first
	Deferred bool // make a durable call, and set a reminder

	Decline bool // fail at the end
}

// Receipt is what a transaction has seen.
type Receipt struct {
	Reads    []Book // one for each step that reads
	Position int64  // at which it has appended to the book of its first account
	Sold     int64  // the result of Transaction.Validate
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
	Deactivate(ctx context.Context) error
	RunEdited(ctx context.Context, t Transaction) (Receipt, error)
}

//grain:place ledger
type account struct {
	grains.Implements[Account]
	book txn.State[Book]
}

//grain:pipelined
func (a *account) Run(ctx context.Context, t Transaction) (Receipt, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Receipt, error) { return t.Perform(ctx, a) })
}

//grain:pipelined
func (a *account) RunIdempotent(ctx context.Context, t Transaction) (Receipt, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Receipt, error) { return t.Perform(ctx, a) })
}

// RunEdited has no directive, and goes on after its transaction. See [WithStaleHint].
func (a *account) RunEdited(ctx context.Context, t Transaction) (Receipt, error) {
	noteTurn(a)
	defer checkTurn(a, t.ID)

	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Receipt, error) {
		noteTurn(a)
		return t.Perform(ctx, a)
	})
}

func (a *account) RunPlanned(ctx context.Context, t Transaction) (Receipt, error) {
	noteTurn(a)

	var plan txn.Plan
	for _, s := range t.Steps {
		if s.Key != a.Key() {
			plan = append(plan, GetAccount(a, s.Key))
		}
	}
	return txn.PlannedValue(ctx, a, plan, func(ctx context.Context) (Receipt, error) { return t.Perform(ctx, a) })
}

//grain:pipelined
func (a *account) Append(ctx context.Context, id, padding int64) (int64, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (position int64, err error) {
		err = a.book.Update(ctx, func(b *Book) error {
			position = b.Size
			*b = Book{Size: b.Size + 1, IDs: append(b.IDs, id), Padding: bytes.Repeat([]byte{byte(id)}, int(padding))}
			return nil
		})

		return position, err
	})
}

func (a *account) Read(ctx context.Context) (Book, error) {
	return txn.AtomicValue(ctx, a, func(ctx context.Context) (Book, error) {
		b, err := a.book.Read(ctx)
		return Book{Size: b.Size, IDs: b.IDs}, err
	})
}

func (a *account) Deactivate(context.Context) error {
	grains.Deactivate(a)
	return nil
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

// Perform does the work of a transaction. Call it in an atomic block.
func (t Transaction) Perform(ctx context.Context, c grains.Caller) (r Receipt, err error) {
	for _, s := range t.Steps {
		if err := t.step(ctx, c, s, &r); err != nil {
			return r, err
		}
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
	if t.Validate {
		r.Sold, err = Sold.At(c, s.Key).Value(txn.Validate(ctx))
		if err != nil {
			return err
		}
	}

	if t.Sale {
		if err := t.sell(ctx, c, s.Key, position); err != nil {
			return err
		}
	}

	if !t.Deferred {
		return nil
	}
	if err := GetPost(c, t.ID%3).Send(ctx, t.ID); err != nil {
		return err
	}

	return SetPostRing(ctx, GetPost(c, t.ID), grains.In(2*time.Second))
}

func (t Transaction) sell(ctx context.Context, c grains.Caller, key string, position int64) error {
	if err := Sold.At(c, key).Add(ctx, 1); err != nil {
		return err
	}
	if err := Sales.At(c, key).Add(ctx, t.ID); err != nil {
		return err
	}

	if t.OnOne {
		if err := SalesOnOne.At(c, key).Add(ctx, t.ID); err != nil {
			return err
		}
	}

	if position%2 == 0 {
		return Marks.At(c, key).Add(ctx, position/2)
	}

	return Marks.At(c, key).Remove(ctx, position/2)
}
