package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// service is the workflows.Service of one process. It records each attempt of a Call.
type service struct{ w *world }

// sagaCall is a Call of one run in one round, or its compensation.
type sagaCall struct {
	saga, run string
	round     int
	undoes    bool
}

// callAttempt is a request that a service has received.
type callAttempt struct {
	sagaCall
	key, limitKey string
	from          *service
	at            time.Time
	began         int64        // a tick
	ended         atomic.Int64 // a tick, or never
	succeeded     atomic.Bool
}

func (a *callAttempt) String() string {
	return fmt.Sprintf("#%d attempt of %+v with the key %s", a.began, a.sagaCall, a.key)
}

var errUnavailable = errors.New("the service is unavailable")

func (s *service) Request(ctx context.Context, limitKey string) error {
	at := time.Now()
	try := txn.TryOf(ctx)
	key := grains.CallKey(ctx)
	a := &callAttempt{sagaCall: sagaCall{try.Saga, try.Run, try.Round, key != try.Key}, key: key, limitKey: limitKey, from: s, at: at, began: s.w.tick()}
	a.ended.Store(never)
	s.w.attempts.add(a)
	s.w.note("%v begins", a)
	s.w.count("an attempt of the saga " + try.Saga)
	var err error
	if !backoff.Sleep(ctx, upTo(pick(10*time.Millisecond, 300*time.Millisecond, time.Second))) {
		err = ctx.Err()
	} else if oneIn(6) {
		err = errUnavailable
	}

	a.succeeded.Store(err == nil)
	a.ended.Store(s.w.tick())
	s.w.note("#%d..%d attempt has ended: %v", a.began, a.ended.Load(), err)

	return err
}

// callAttempts has the checks of what the services have seen.
type callAttempts []*callAttempt

func (all callAttempts) where(keep func(*callAttempt) bool) callAttempts {
	return slices.DeleteFunc(slices.Clone(all), func(a *callAttempt) bool { return !keep(a) })
}

func (all callAttempts) ofRun(id string) callAttempts {
	return all.where(func(a *callAttempt) bool { return a.run == id })
}

// ofLimit returns the attempts that share a limit. Each saga has one Call.
func (all callAttempts) ofLimit(saga, limitKey string) callAttempts {
	return all.where(func(a *callAttempt) bool { return a.saga == saga && a.limitKey == limitKey })
}

// checkKeys demands that each call has one idempotency key, and shares it with no other.
func (all callAttempts) checkKeys() error {
	byCall := map[sagaCall]*callAttempt{}
	byKey := map[string]*callAttempt{}
	for _, a := range all {
		if other := byCall[a.sagaCall]; other != nil && other.key != a.key {
			return fmt.Errorf("a call has two idempotency keys: %v, and %v", other, a)
		}
		if other := byKey[a.key]; other != nil && other.sagaCall != a.sagaCall {
			return fmt.Errorf("two calls have one idempotency key: %v, and %v", other, a)
		}

		byCall[a.sagaCall] = a
		byKey[a.key] = a
	}

	return nil
}

// checkRound checks the attempts of a finished run in one round. If the run has kept that round, the call has succeeded and was not
// compensated. Otherwise it was compensated if it had begun.
func (all callAttempts) checkRound(round int, kept bool) error {
	calls := all.where(func(a *callAttempt) bool { return a.round == round && !a.undoes })
	undos := all.where(func(a *callAttempt) bool { return a.round == round && a.undoes })
	succeeded := func(a *callAttempt) bool { return a.succeeded.Load() }
	switch {
	case kept && !slices.ContainsFunc(calls, succeeded):
		return fmt.Errorf("the call of round %d has never succeeded", round)
	case kept && len(undos) > 0:
		return fmt.Errorf("a call that should stay was compensated: %v", undos[0])
	case !kept && len(calls) > 0 && !slices.ContainsFunc(undos, succeeded):
		return fmt.Errorf("a call was not compensated: %v", calls[0])
	}

	return nil
}

// checkRate demands that the attempts could have had times at least spacing apart, if each has started up to late after its time.
// It also counts the attempts of silos that were lost.
func (all callAttempts) checkRate(spacing, late time.Duration) error {
	sorted := slices.SortedFunc(slices.Values(all), func(a, b *callAttempt) int { return a.at.Compare(b.at) })
	for i, first := range sorted {
		for gaps, last := range sorted[i:] {
			if took := last.at.Sub(first.at); took < time.Duration(gaps)*spacing-late {
				return fmt.Errorf("%d attempts have started within %v, from %v to %v", gaps+1, took, first, last)
			}
		}
	}

	return nil
}

// checkConcurrency demands that at most limit runs are inside an attempt at once.
//
// An attempt on a lost silo stops counting when its run asks for its next permit, and a service cannot see that moment. So the check leaves
// out the last attempt that a run has made in a process before it has made one in another.
func (all callAttempts) checkConcurrency(limit int) error {
	counted := all.where(func(a *callAttempt) bool {
		later := all.where(func(b *callAttempt) bool { return b.run == a.run && b.began > a.began })
		return len(later) == 0 || later[0].from == a.from
	})

	for _, a := range counted {
		open := counted.where(func(b *callAttempt) bool { return b.began <= a.began && a.began < b.ended.Load() })
		runs := map[string]bool{}
		for _, b := range open {
			runs[b.run] = true
		}

		if len(runs) > limit {
			return fmt.Errorf("%d runs are inside an attempt at once: %v", len(runs), open)
		}
	}

	return nil
}
