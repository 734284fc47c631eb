package txn

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/internal/limiter"
)

// This file is the limiter of one step and key: a grain of the saga's own kind that has no run, and keeps a limiter.State. Each
// page of its queue is such a grain too. Package limiter has the rules, and saga_limits.go the side of the runs.
//
// Requests that wait for the limiter's turn are committed together. Each transaction also admits the runs for which there is room.
// So a queue moves during a burst of starts, however long the limiter's reminder has to wait.

// limiterState is the number of the state that holds a limiter.State.
const limiterState = 2

const (
	// maxLimiterBatch bounds the requests of one transaction, and so the ids that it stores to 128 KiB.
	maxLimiterBatch = 512
	// unconfirmedWarning is how long a queue waits for permits that their runs do not confirm, before that is a health warning.
	unconfirmedWarning = 5 * time.Minute
)

// errUnknownHolder says that a lease lacks the id of its run.
const errUnknownHolder = sagaError("release 0.5 has stored the permit without the id of its run")

// limiterMemory is what the activation of a limiter knows beside its state.
type limiterMemory struct {
	// reminder is the time for which this activation has set the reminder. It is zero if that is unknown.
	reminder time.Time
	// Checks have found unconfirmed permits from the first of these times to the last, without a long gap.
	firstUnconfirmed, lastUnconfirmed time.Time
}

// limits returns those of a limiter's step in this build. A step that is gone has none.
func (g *sagaGrain) limits() limiter.Limits {
	name, _, _ := strings.Cut(strings.TrimPrefix(g.GrainID().Key(), limiterPrefix), "/")
	plans := []*sagaPlan{g.program.present}
	for _, version := range slices.Backward(slices.Sorted(maps.Keys(g.program.earlier))) {
		plans = append(plans, g.program.earlier[version])
	}

	for _, plan := range plans {
		if s := plan.named(name); s != nil && s.limited {
			return s.limits()
		}
	}

	return limiter.Limits{}
}

// commitRequests serves calls of Acquire and Release in one transaction. A Release from wakeRuns names runs that no longer wait. The
// start time of its permit is when they were admitted.
func (g *sagaGrain) commitRequests(ctx context.Context, calls []*batchedCall) ([]sagaReply, error) {
	replies := make([]sagaReply, len(calls))

	err := g.changeLimiter(ctx, func(s *limiter.State, limits limiter.Limits, now time.Time) {
		for i, call := range calls {
			q := call.request
			switch {
			case call.answered: // Its run may be using the permit already, which a second Acquire would replace.
				replies[i] = call.reply
			case call.op == opAcquire:
				replies[i].Permit = s.Acquire(limits, q.Name, q.Limit, now)
			default:
				s.Release(q.Name, q.Permit)
				for _, run := range q.Runs {
					s.Decline(run, q.Permit.Start)
				}
			}
		}
	})

	return replies, err
}

// changeLimiter runs a transaction that changes the state of a limiter and admits runs. It then has those woken.
func (g *sagaGrain) changeLimiter(ctx context.Context, change func(*limiter.State, limiter.Limits, time.Time)) error {
	limits := g.limits()
	var admitted []string
	var admittedAt, reminder time.Time

	err := Atomic(ctx, g, func(ctx context.Context) error {
		s, err := g.limiter.Read(ctx)
		if err != nil {
			return err
		}

		change(&s, limits, time.Now())

		if page, ok := s.Refill(); ok {
			s.Head, err = g.swapPage(ctx, page, nil)
			if err != nil {
				return err
			}
		}
		admittedAt = time.Now()
		admitted = s.Admit(limits, admittedAt)

		if err := g.spill(ctx, &s); err != nil {
			return err
		}
		reminder, err = g.storeAndSchedule(ctx, s, limits)

		return err
	})
	if err != nil {
		g.limiting.reminder = time.Time{}
		return err
	}

	g.limiting.reminder = reminder
	if len(admitted) > 0 {
		go g.wakeRuns(admitted, admittedAt)
	}

	return nil
}

// spill stores the full pages at the end of the queue, all at once.
func (g *sagaGrain) spill(ctx context.Context, s *limiter.State) error {
	errs := make([]error, len(s.Tail)/limiter.PageSize)

	var calls sync.WaitGroup
	for i := range errs {
		page, runs := s.Spill()
		calls.Go(func() { _, errs[i] = g.swapPage(ctx, page, runs) })
	}
	calls.Wait()

	return cmp.Or(errs...)
}

// storeAndSchedule stores or deletes the state, and returns the time of the reminder. A reminder that comes too early does no
// harm, and is cheaper than a new one for each transaction.
func (g *sagaGrain) storeAndSchedule(ctx context.Context, s limiter.State, limits limiter.Limits) (reminder time.Time, _ error) {
	now := time.Now()
	reminder = g.limiting.reminder

	due, isNeeded := s.Due(limits, now)
	if !isNeeded {
		return reminder, g.limiter.Delete(ctx)
	}

	if err := g.storeLimiter(ctx, s); err != nil {
		return reminder, err
	}
	if reminder.After(now) && !reminder.After(due) {
		return reminder, nil
	}

	return due, setReminder(ctx, g, opAdmit, due)
}

func (g *sagaGrain) storeLimiter(ctx context.Context, s limiter.State) error {
	return g.limiter.Update(ctx, func(kept *limiter.State) error {
		*kept = s
		return nil
	})
}

// swapPage stores a page of the queue, or deletes it if runs is empty. It returns what the page had.
func (g *sagaGrain) swapPage(ctx context.Context, page uint64, runs []string) ([]string, error) {
	at := runRef{g, g.program.name, fmt.Sprintf("%s/%d", g.GrainID().Key(), page)}
	reply, err := at.call(ctx, opSwapPage, sagaRequest{Runs: runs})
	return reply.Runs, err
}

func (g *sagaGrain) serveSwapPage(ctx context.Context, q sagaRequest) (sagaReply, error) {
	grains.Deactivate(g)
	page, err := g.limiter.Read(ctx)
	switch {
	case err != nil:
		return sagaReply{}, err
	case len(q.Runs) == 0:
		return sagaReply{Runs: page.Head}, g.limiter.Delete(ctx)
	}

	return sagaReply{Runs: page.Head}, g.storeLimiter(ctx, limiter.State{Head: q.Runs})
}

// wakeRuns wakes the runs that have got a reservation, and withdraws that of each run that no longer waits. It runs outside of
// any turn, because a run may be waiting for the reply to its own request. It ends within twice peerTimeout.
//
// It ignores errors: the reservation then expires, and the run joins the queue again.
func (g *sagaGrain) wakeRuns(ids []string, admittedAt time.Time) {
	self := runRef{g, g.program.name, g.GrainID().Key()}
	isGone := make([]bool, len(ids))

	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			reply, err := runRef{g, self.saga, id}.callPatiently(context.Background(), opWake, sagaRequest{Name: self.id})
			isGone[i] = err == nil && !reply.Waits
		})
	}
	calls.Wait()

	var gone []string
	for i, id := range ids {
		if isGone[i] {
			gone = append(gone, id)
		}
	}
	if len(gone) > 0 {
		_, _ = self.callPatiently(context.Background(), opRelease, sagaRequest{Runs: gone, Permit: limiter.Permit{Start: admittedAt}})
	}
}

// admit is the method of a limiter's reminder. It admits the runs for which time has made room, and checks old leases.
func (g *sagaGrain) admit(ctx context.Context) error {
	g.limiting.reminder = time.Time{} // The silo clears the one that has fired.

	var leases []limiter.Lease
	err := g.changeLimiter(ctx, func(s *limiter.State, limits limiter.Limits, now time.Time) {
		leases = s.Check(limits, now)
	})
	if err != nil || len(leases) == 0 || faults.Is(faults.Permits) {
		return err
	}

	return g.checkLeases(ctx, leases)
}

// checkLeases asks the runs of some leases, and revokes those whose attempts have ended. A run that does not answer keeps its
// lease. So does one on a silo of release 0.5, which lacks the method.
func (g *sagaGrain) checkLeases(ctx context.Context, leases []limiter.Lease) error {
	var asked []limiter.Lease
	var runs []runRef
	for _, lease := range leases {
		if lease.ID == "" {
			g.noteUnconfirmed(lease, errUnknownHolder)
			continue
		}
		asked = append(asked, lease)
		runs = append(runs, runRef{g, g.program.name, lease.ID})
	}

	replies, errs, ok := callOutsideTurn(ctx, runs, opUsesPermit, sagaRequest{Name: g.GrainID().Key()})
	if !ok {
		return errLeaving
	}

	var ended []limiter.Lease
	for i, lease := range asked {
		switch {
		case errs[i] != nil:
			g.noteUnconfirmed(lease, errs[i])
		case !replies[i].Waits:
			ended = append(ended, lease)
		}
	}
	if len(ended) == 0 {
		return nil
	}

	// If the run's last activation was cut off, the context of its attempt may only just have ended.
	return g.changeLimiter(ctx, func(s *limiter.State, _ limiter.Limits, now time.Time) {
		for _, lease := range ended {
			s.Revoke(lease, now.Add(callGrace))
		}
	})
}

// noteUnconfirmed notes that the run of a lease could not be asked. If that goes on, ExamineLimits reports it.
func (g *sagaGrain) noteUnconfirmed(lease limiter.Lease, cause error) {
	const longestGap = 3 * limiter.CheckInterval
	m := &g.limiting

	now := time.Now()
	if now.Sub(m.lastUnconfirmed) > longestGap {
		m.firstUnconfirmed = now
	}
	m.lastUnconfirmed = now

	if now.Sub(m.firstUnconfirmed) >= unconfirmedWarning {
		expiry := lease.Expires.UTC().Format(time.RFC3339)
		g.program.unconfirmed.NoteLasting(fmt.Errorf("%s has a permit that expires at %s: %w", g.GrainID().Key(), expiry, cause), longestGap)
	}
}

func limiterCodec() wire.Codec[limiter.State] {
	return wire.Codec[limiter.State]{
		Append: func(b []byte, s limiter.State) []byte { return s.Append(b) }, Decode: limiter.Decode, Clone: limiter.State.Clone,
	}
}
