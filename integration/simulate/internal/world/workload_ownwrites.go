package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// clerks is enough for most silos to have one.
const clerks = 8

// largeBallast is more than a transaction sends along with its calls.
const largeBallast = 70 << 10

// startOwnWrites runs transactions that increment a counter of their own in grains on several silos. Each increment must see
// those before it.
func startOwnWrites(w *world) workload {
	w.repeat(2, 500*time.Millisecond, func() {
		s := drawSeries(fmt.Sprint("series-", w.tick()))
		o := w.begin("issue-serials %+v", s)

		var wrong error // of the last attempt; one that is retried may see anything
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			err := txn.Atomic(ctx, c, func(ctx context.Context) error {
				seen, err := s.issue(ctx, c)
				if err != nil {
					return err
				}

				wrong = s.compare(seen)
				if s.Decline {
					return app.ErrDeclined
				}
				return nil
			})
			if wrong != nil && (err == nil || errors.Is(err, app.ErrDeclined)) {
				w.fail("own-writes", "%v: %v", o, wrong)
			}
			return err
		})
	})

	return workload{check: func() {}}
}

// series is the program of one transaction.
type series struct {
	Name       string
	Sequential []app.Errand
	Parallel   []int64 // the clerks that are then called at once
	ListKeys   bool
	Decline    bool
}

// seenSerials is what an attempt of a series has read.
type seenSerials struct {
	sequential []int64
	parallel   map[int64][]int64 // by clerk
	total      int64
	listed     bool
}

func drawSeries(name string) series {
	s := series{Name: name, ListKeys: oneIn(4), Decline: oneIn(2)}

	for range 2 + rand.IntN(3) {
		// Each clerk comes once, because a call that returns to one would wait for itself.
		e := app.Errand{Series: name}
		for _, clerk := range rand.Perm(clerks)[:rand.IntN(4)] {
			e.Via = append(e.Via, int64(clerk))
		}
		s.Sequential = append(s.Sequential, e)
	}
	s.Sequential[rand.IntN(len(s.Sequential))].Ballast = pick[int64](0, largeBallast)

	for range pick(0, 3) {
		s.Parallel = append(s.Parallel, rand.Int64N(4))
	}

	return s
}

// issue runs the series in the transaction of ctx.
func (s series) issue(ctx context.Context, c grains.Caller) (seen seenSerials, err error) {
	for i, e := range s.Sequential {
		var number int64
		if i%2 == 1 && len(e.Via) > 0 { // The first clerk writes the ballast.
			number, err = app.GetClerk(c, e.Via[0]).Issue(ctx, app.Errand{Series: e.Series, Ballast: e.Ballast, Via: e.Via[1:]})
		} else {
			number, err = e.Perform(ctx, c)
		}
		if err != nil {
			return seen, err
		}
		seen.sequential = append(seen.sequential, number)
	}

	seen.parallel, err = s.issueInParallel(ctx, c)
	if err != nil {
		return seen, err
	}

	if s.ListKeys {
		seen.listed, err = app.GetClerk(c, rand.Int64N(clerks)).Lists(ctx, s.Name)
		if err != nil {
			return seen, err
		}
	}

	seen.total, err = app.Serials.At(c, s.Name).Value(ctx)
	return seen, err
}

func (s series) issueInParallel(ctx context.Context, c grains.Caller) (map[int64][]int64, error) {
	numbers := make([]int64, len(s.Parallel))
	errs := make([]error, len(s.Parallel))
	var calls sync.WaitGroup
	for i, clerk := range s.Parallel {
		calls.Go(func() { numbers[i], errs[i] = app.GetClerk(c, clerk).Issue(ctx, app.Errand{Series: s.Name}) })
	}
	calls.Wait()

	byClerk := map[int64][]int64{}
	for i, clerk := range s.Parallel {
		byClerk[clerk] = append(byClerk[clerk], numbers[i])
	}

	return byClerk, errors.Join(errs...)
}

// compare returns an error if a read has missed a write that came before it.
func (s series) compare(seen seenSerials) error {
	for i, number := range seen.sequential {
		if number != int64(i+1) {
			return fmt.Errorf("sequential increments have read %v", seen.sequential)
		}
	}

	// Parallel calls of different clerks need not see each other. Those of one clerk run one after the other.
	for _, clerk := range s.Parallel {
		numbers := slices.Sorted(slices.Values(seen.parallel[clerk]))
		if numbers[0] <= int64(len(s.Sequential)) || len(slices.Compact(numbers)) < len(numbers) {
			return fmt.Errorf("after %d increments, clerk %d has read %v", len(s.Sequential), clerk, seen.parallel[clerk])
		}
	}

	if want := int64(len(s.Sequential) + len(s.Parallel)); seen.total != want {
		return fmt.Errorf("the transaction reads %d after %d increments", seen.total, want)
	}
	if s.ListKeys && !seen.listed {
		return errors.New("the keys of the family lack the counter")
	}

	return nil
}
