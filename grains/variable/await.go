package variable

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Threshold is an amount that a [Growing] variable may reach.
type Threshold uint64

// AtLeast returns the threshold that n and all greater amounts reach.
func AtLeast(n uint64) Threshold { return Threshold(n) }

// Growing is a handle on a variable with an amount that never decreases: the value of a [GCounter], the number of elements of a
// [GSet], or the sum that was taken from a [BoundedCounter]. Other types have no thresholds, because a write could undo them.
type Growing interface {
	// Amount returns the amount at the nearest replica.
	Amount(ctx context.Context) (uint64, error)
	// Reaches returns the condition that the amount has reached a threshold.
	Reaches(Threshold) Condition
	// Await is short for Reaches and [Condition.Await].
	Await(context.Context, Threshold) error
}

// Condition is a property of a variable that stays true once it is true. Conditions are created by methods of handles.
type Condition struct{ await func(context.Context) error }

// Await returns when the condition is true at the nearest replica. Its errors are those of a Watch: see [Cursor]. In an ordinary
// method of a grain it does not give up the turn, so other calls of the grain wait.
func (c Condition) Await(ctx context.Context) error {
	if c.await == nil {
		return errNoCondition
	}
	return c.await(ctx)
}

var errNoCondition = errors.New("variable: there is no condition to wait for; make one with Reaches, Holds or Covers")

// AwaitAny waits for several conditions, and returns the index of one that is true, or of the first that has failed.
func AwaitAny(ctx context.Context, conditions ...Condition) (index int, err error) {
	if len(conditions) == 0 {
		return 0, errNoCondition
	}

	err = withoutTurn(ctx, func(ctx context.Context) (result error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		var wg sync.WaitGroup
		var first sync.Once
		for i, c := range conditions {
			wg.Go(func() {
				err := c.Await(ctx)
				first.Do(func() {
					index = i
					result = err
				})

				cancel()
			})
		}

		wg.Wait()
		return result
	})

	return index, err
}

// conditionOf returns the condition that predicate is true of the state. predicate must be monotone: once true, it stays true.
// The condition watches the variable. With a Session (WithSession) it then also reads the variable, because the session does not
// record the changes that a watch receives.
func conditionOf[L crdt.Lattice[L]](h base, predicate func(L) bool) Condition {
	return Condition{func(ctx context.Context) error {
		for met, err := range watch(ctx, h, nil, valueStep(predicate)) {
			if err != nil {
				return err
			}
			if met {
				break
			}
		}

		if wire.ConsistencyOf(ctx).Session == nil {
			return nil
		}

		// The session has to record a state in which the predicate is true.
		met := false
		if err := read(ctx, h, func(state L) { met = predicate(state) }); err != nil || met {
			return err
		}

		return conditionOf(h, predicate).Await(ctx)
	}}
}

// Covers returns the condition that the state has grown to least or beyond, in the order of its lattice. For versioned state,
// such as a crdt.MaxRegister or a crdt.LexPair, that means the version of least or a later one.
func (h *Handle[L]) Covers(least L) Condition {
	return coversCondition(h.base, reflect.TypeOf((*L)(nil)).Elem(), least)
}

// Holds returns the condition that the set has all of these elements.
func (h *GSetHandle[E]) Holds(e ...E) Condition {
	e = slices.Clone(e)
	return conditionOf(h.base, func(s *crdt.GSet[E]) bool {
		return !slices.ContainsFunc(e, func(e E) bool { return !s.Contains(e) })
	})
}

// Amount returns the number of elements.
func (h *GSetHandle[E]) Amount(ctx context.Context) (uint64, error) {
	n, err := askFor(ctx, h.base, askLen, intCodec, (*crdt.GSet[E]).Len)
	return uint64(n), err
}

// Reaches returns the condition that the number of elements has reached t.
func (h *GSetHandle[E]) Reaches(t Threshold) Condition {
	return conditionOf(h.base, func(s *crdt.GSet[E]) bool { return Threshold(s.Len()) >= t })
}

// Await returns when the number of elements has reached t; see [Condition.Await].
func (h *GSetHandle[E]) Await(ctx context.Context, t Threshold) error { return h.Reaches(t).Await(ctx) }

// Amount is the same as Value.
func (h *GCounterHandle) Amount(ctx context.Context) (uint64, error) { return h.Value(ctx) }

// Reaches returns the condition that the value has reached t.
func (h *GCounterHandle) Reaches(t Threshold) Condition {
	return conditionOf(h.base, func(c *crdt.GCounter) bool { return Threshold(c.Value()) >= t })
}

// Await returns when the value has reached t; see [Condition.Await].
func (h *GCounterHandle) Await(ctx context.Context, t Threshold) error {
	return h.Reaches(t).Await(ctx)
}

// Amount returns the total that has been taken from the counter.
func (h *BoundedCounterHandle) Amount(ctx context.Context) (n uint64, err error) {
	err = h.Read(ctx, func(c *crdt.BoundedCounter) { n = c.Spent() })
	return n, err
}

// Reaches returns the condition that the total taken has reached t.
func (h *BoundedCounterHandle) Reaches(t Threshold) Condition {
	return conditionOf(h.base, func(c *crdt.BoundedCounter) bool { return Threshold(c.Spent()) >= t })
}

// Await returns when the total taken has reached t; see [Condition.Await].
func (h *BoundedCounterHandle) Await(ctx context.Context, t Threshold) error {
	return h.Reaches(t).Await(ctx)
}
