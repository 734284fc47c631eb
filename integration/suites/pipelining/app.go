// Package pipelining has grains with only transactional state, for the tests of methods that lend their turn.
package pipelining

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// ErrDeclined is the error of a transaction that was told to fail.
var ErrDeclined = errors.New("declined")

// Script has what a test adds to the methods of one Book. Each function may be nil.
type Script struct {
	// Attempt runs at the start of each attempt to append a number.
	Attempt func(n int64)
	// After runs in Edited, when its transaction has returned.
	After func(ctx context.Context, self Book)
	// Deactivated runs in OnDeactivate.
	Deactivated func()
}

// Scripts has a Script for some keys. As a field, it would keep a book from lending its turn.
var Scripts sync.Map

// Book is a list of numbers.
//
//grain:kind lending.Book
type Book interface {
	grains.Keyed[string]
	// Append is one transaction. The next five methods do the same.
	Append(ctx context.Context, n int64) error
	AppendPipelined(ctx context.Context, n int64) error
	//grain:oneway
	AppendOneWay(ctx context.Context, n int64) error
	//grain:ordered
	AppendOrdered(ctx context.Context, n int64) error
	//grain:durable
	AppendDurable(ctx context.Context, n int64) error
	// Edited also runs Script.After, so grainc gives it no hint.
	Edited(ctx context.Context, n int64) error
	// AppendLength reads the list, and then appends its length.
	AppendLength(ctx context.Context) error
	// AppendTo appends a number here, and then at other books. It fails at the end if the number is negative.
	AppendTo(ctx context.Context, n int64, others []string) error
	// Relay calls Append or AppendPipelined at another book, outside of any transaction.
	Relay(ctx context.Context, to string, n int64, pipelined bool) error
	// Sleep keeps the turn.
	Sleep(ctx context.Context, d time.Duration) error
	// Deactivate ends the activation.
	Deactivate(ctx context.Context) error
	//grain:readonly
	Read(ctx context.Context) ([]int64, error)
}

type book struct {
	grains.Implements[Book]
	numbers txn.State[[]int64]
}

func (b *book) script() Script {
	stored, _ := Scripts.Load(b.Key())
	script, _ := stored.(Script)

	return script
}

func (b *book) appending(n int64) func(context.Context) error {
	return func(ctx context.Context) error {
		if attempt := b.script().Attempt; attempt != nil {
			attempt(n)
		}

		return b.numbers.Update(ctx, func(numbers *[]int64) error {
			*numbers = append(*numbers, n)
			return nil
		})
	}
}

func (b *book) Append(ctx context.Context, n int64) error { return txn.Atomic(ctx, b, b.appending(n)) }

//grain:pipelined
func (b *book) AppendPipelined(ctx context.Context, n int64) error {
	return txn.Atomic(ctx, b, b.appending(n))
}

func (b *book) AppendOneWay(ctx context.Context, n int64) error {
	return txn.Atomic(ctx, b, b.appending(n))
}

func (b *book) AppendOrdered(ctx context.Context, n int64) error {
	return txn.Atomic(ctx, b, b.appending(n))
}

func (b *book) AppendDurable(ctx context.Context, n int64) error {
	return txn.Atomic(ctx, b, b.appending(n))
}

func (b *book) Edited(ctx context.Context, n int64) error {
	if after := b.script().After; after != nil {
		defer after(ctx, b)
	}

	return txn.Atomic(ctx, b, b.appending(n))
}

func (b *book) AppendLength(ctx context.Context) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		numbers, err := b.numbers.Read(ctx)
		if err != nil {
			return err
		}

		return b.Append(ctx, int64(len(numbers)))
	})
}

func (b *book) AppendTo(ctx context.Context, n int64, others []string) error {
	return txn.Atomic(ctx, b, func(ctx context.Context) error {
		if err := b.Append(ctx, n); err != nil {
			return err
		}

		for _, key := range others {
			if err := GetBook(b, key).Append(ctx, n); err != nil {
				return err
			}
		}

		if n < 0 {
			return ErrDeclined
		}

		return nil
	})
}

func (b *book) Relay(ctx context.Context, to string, n int64, pipelined bool) error {
	if pipelined {
		return GetBook(b, to).AppendPipelined(ctx, n)
	}

	return GetBook(b, to).Append(ctx, n)
}

func (b *book) Sleep(_ context.Context, d time.Duration) error {
	time.Sleep(d)
	return nil
}

func (b *book) Deactivate(context.Context) error {
	grains.Deactivate(b)
	return nil
}

func (b *book) Read(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, b, b.numbers.Read)
}

func (b *book) OnDeactivate(context.Context) error {
	if deactivated := b.script().Deactivated; deactivated != nil {
		deactivated()
	}

	return nil
}
