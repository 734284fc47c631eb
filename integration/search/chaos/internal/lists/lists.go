// Package lists is what transactions of the program chaos run on: lists that grains keep, and sets that transactions change along
// with them.
package lists

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Key names a list.
type Key string

// Step appends an element to a list, or reads one.
type Step struct {
	Key    Key     `json:"key"`
	Append int64   `json:"append,omitempty"` // the element; 0: it is a read
	Read   []int64 `json:"read,omitempty"`   // what a read has seen
	// Decline makes the transaction fail with ErrDeclined after this step.
	Decline bool `json:"decline,omitempty"`
}

// ErrDeclined is the error of a transaction that was told to fail. Nothing that it has appended takes effect.
var ErrDeclined = errors.New("the transaction declines")

// Marked is changed only by transactions. Each appends its change to the list with the same key, so that the list shows the order
// in which they have committed.
var Marked = variable.By[Key](variable.Set[int64]("chaos.marked"))

// List keeps numbers.
type List interface {
	grains.Keyed[Key]
	// Read returns the list, in a transaction.
	//grain:readonly
	Read(ctx context.Context) ([]int64, error)
	// Append adds an element, in a transaction.
	Append(ctx context.Context, element int64) error
	// Walk does steps, one after the other, in one transaction, and returns what they have seen. It passes the rest on to the
	// list of the next step where that is another one, which may pass it back.
	Walk(ctx context.Context, steps []Step) ([]Step, error)
	// WalkPlanned is Walk in a transaction with a plan. The plan is wrong where a step comes back to a list.
	WalkPlanned(ctx context.Context, steps []Step) ([]Step, error)
}

// list has only a state, and Walk is pipelined, so its turns end at submission. Another field would leave that unchecked.
type list struct {
	grains.Implements[List]
	elements txn.State[[]int64]
}

//grain:pipelined
func (l *list) Read(ctx context.Context) ([]int64, error) {
	return txn.AtomicValue(ctx, l, l.elements.Read)
}

//grain:pipelined
func (l *list) Append(ctx context.Context, element int64) error {
	return txn.Atomic(ctx, l, func(ctx context.Context) error { return l.add(ctx, element) })
}

func (l *list) add(ctx context.Context, element int64) error {
	return l.elements.Update(ctx, func(all *[]int64) error {
		*all = append(*all, element)
		return nil
	})
}

func (l *list) WalkPlanned(ctx context.Context, steps []Step) ([]Step, error) {
	var plan txn.Plan
	for i := 1; i < len(steps); i++ {
		if steps[i].Key != steps[i-1].Key {
			plan = append(plan, GetList(l, steps[i].Key))
		}
	}

	return txn.PlannedValue(ctx, l, plan, func(ctx context.Context) ([]Step, error) { return l.Walk(ctx, steps) })
}

//grain:pipelined
func (l *list) Walk(ctx context.Context, steps []Step) ([]Step, error) {
	return txn.AtomicValue(ctx, l, func(ctx context.Context) (done []Step, err error) {
		for i, s := range steps {
			switch {
			case s.Key != l.Key():
				rest, err := GetList(l, s.Key).Walk(ctx, steps[i:])
				return append(done, rest...), err
			case s.Append != 0:
				err = l.add(ctx, s.Append)
			default:
				s.Read, err = l.elements.Read(ctx)
			}

			if err == nil && s.Decline {
				err = ErrDeclined
			}

			if err != nil {
				return nil, err
			}

			done = append(done, s)
		}

		return done, nil
	})
}
