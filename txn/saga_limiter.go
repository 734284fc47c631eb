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

// This file implements the limiter of one step and LimitBy key, which grants the permits for the step's attempts. A limiter is a
// grain of the saga's own kind that has no run, and stores a limiter.State. That state holds both ends of the queue of waiting
// runs. The middle of the queue is stored in pages, each of which is such a grain too. Package limiter contains the admission
// rules, and saga_limits.go contains the code with which runs use a limiter.
//
// To admit a queued run is to reserve capacity for it, and to wake it so that it asks for a permit again. A lease counts a permit
// towards the concurrency limit. A permit is unconfirmed if its run could not be asked whether it still uses it.
//
// Requests that wait for the limiter's turn are committed together. Each transaction also admits the runs for which there is
// capacity. So the queue makes progress during a burst of starts, however long the limiter's reminder has to wait.

// limiterStateNumber is the number of the state that holds a limiter.State.
const limiterStateNumber = 2

const (
	// maxLimiterBatch bounds the requests of one transaction, and thereby limits the ids that it stores to 128 KiB.
	maxLimiterBatch = 512
	// unconfirmedWarningDelay is how long a queue waits for permits that their runs do not confirm, before a health warning is
	// raised.
	unconfirmedWarningDelay = 5 * time.Minute
)

// errUnknownHolder means that a lease lacks the id of its run.
const errUnknownHolder = sagaError("release 0.5 has stored the permit without the id of its run")

// limiterMemory is the in-memory state of a limiter's activation, which is not stored.
type limiterMemory struct {
	// reminder is the time for which this activation has set the reminder. It is zero if that is unknown.
	reminder time.Time
	// These times delimit the period during which checks have kept finding unconfirmed permits, without a long gap.
	firstUnconfirmed, lastUnconfirmed time.Time
}

// limits returns the limits that this build declares for the limiter's step. A step that was removed has none.
func (g *sagaGrain) limits() limiter.Limits {
	name, _, _ := strings.Cut(strings.TrimPrefix(g.GrainID().Key(), limiterPrefix), "/")
	definitions := []*sagaDefinition{g.program.current}
	for _, version := range slices.Backward(slices.Sorted(maps.Keys(g.program.earlier))) {
		definitions = append(definitions, g.program.earlier[version])
	}

	for _, def := range definitions {
		if s := def.stepByName(name); s != nil && s.hasLimit {
			return s.limits()
		}
	}

	return limiter.Limits{}
}

// commitRequests serves calls of Acquire and Release in one transaction. A Release from wakeRuns names runs that no longer wait.
// The start time of the permit in that request is the time at which they were admitted.
func (g *sagaGrain) commitRequests(ctx context.Context, calls []*batchedCall) ([]sagaReply, error) {
	replies := make([]sagaReply, len(calls))

	err := g.changeLimiter(ctx, func(s *limiter.State, limits limiter.Limits, now time.Time) {
		for i, call := range calls {
			request := call.request
			switch {
			case call.answered: // Its run may be using the permit already, which a second Acquire would replace.
				replies[i] = call.reply
			case call.op == opAcquire:
				replies[i].Permit = s.Acquire(limits, request.Name, request.Limit, now)
			default:
				s.Release(request.Name, request.Permit)
				for _, run := range request.Runs {
					s.Decline(run, request.Permit.Start) // withdraws the run's reservation
				}
			}
		}
	})

	return replies, err
}

// changeLimiter runs a transaction that changes the state of a limiter and admits runs. It then wakes the admitted runs.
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

		// If the head of the queue needs more runs, load the next stored page into it.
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
		g.limiterMemory.reminder = time.Time{}
		return err
	}

	g.limiterMemory.reminder = reminder
	if len(admitted) > 0 {
		go g.wakeRuns(admitted, admittedAt)
	}

	return nil
}

// spill moves the full pages at the end of the queue from s to the grains of those pages, concurrently.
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
	reminder = g.limiterMemory.reminder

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
	return g.limiter.Update(ctx, func(stored *limiter.State) error {
		*stored = s
		return nil
	})
}

// swapPage stores a page of the queue, or deletes it if runs is empty. It returns the page's previous contents.
func (g *sagaGrain) swapPage(ctx context.Context, page uint64, runs []string) ([]string, error) {
	pageRef := runRef{g, g.program.name, fmt.Sprintf("%s/%d", g.GrainID().Key(), page)}
	reply, err := pageRef.call(ctx, opSwapPage, sagaRequest{Runs: runs})
	return reply.Runs, err
}

func (g *sagaGrain) serveSwapPage(ctx context.Context, request sagaRequest) (sagaReply, error) {
	grains.Deactivate(g)
	page, err := g.limiter.Read(ctx)
	switch {
	case err != nil:
		return sagaReply{}, err
	case len(request.Runs) == 0:
		return sagaReply{Runs: page.Head}, g.limiter.Delete(ctx)
	}

	return sagaReply{Runs: page.Head}, g.storeLimiter(ctx, limiter.State{Head: request.Runs})
}

// wakeRuns wakes the runs that have received a reservation, and withdraws the reservation of each run that no longer waits. It
// runs outside of any turn, because a run may be waiting for the reply to its own request. It ends within twice internalCallTimeout.
//
// It ignores errors: the reservation then expires, and the run joins the queue again.
func (g *sagaGrain) wakeRuns(ids []string, admittedAt time.Time) {
	self := runRef{g, g.program.name, g.GrainID().Key()}
	isNotWaiting := make([]bool, len(ids))

	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			reply, err := runRef{g, self.saga, id}.callWithRetry(context.Background(), opWake, sagaRequest{Name: self.id})
			isNotWaiting[i] = err == nil && !reply.Waits
		})
	}
	calls.Wait()

	var notWaiting []string
	for i, id := range ids {
		if isNotWaiting[i] {
			notWaiting = append(notWaiting, id)
		}
	}
	if len(notWaiting) > 0 {
		_, _ = self.callWithRetry(context.Background(), opRelease, sagaRequest{Runs: notWaiting, Permit: limiter.Permit{Start: admittedAt}})
	}
}

// admit is the method of a limiter's reminder. It admits the runs for which capacity has become available over time, and checks
// old leases.
func (g *sagaGrain) admit(ctx context.Context) error {
	g.limiterMemory.reminder = time.Time{} // The silo clears the reminder that has fired.

	var leases []limiter.Lease
	err := g.changeLimiter(ctx, func(s *limiter.State, limits limiter.Limits, now time.Time) {
		leases = s.Check(limits, now) // the leases whose runs must be queried now
	})
	if err != nil || len(leases) == 0 || faults.Is(faults.Permits) { // tests inject that fault to skip the check
		return err
	}

	return g.checkLeases(ctx, leases)
}

// checkLeases asks the runs that hold the given leases whether they still use them, and revokes the leases whose attempts have
// ended. A run that does not answer keeps its lease. So does a run on a silo of release 0.5, which lacks the method.
func (g *sagaGrain) checkLeases(ctx context.Context, leases []limiter.Lease) error {
	var queried []limiter.Lease
	var runs []runRef
	for _, lease := range leases {
		if lease.ID == "" {
			g.recordUnconfirmed(lease, errUnknownHolder)
			continue
		}
		queried = append(queried, lease)
		runs = append(runs, runRef{g, g.program.name, lease.ID})
	}

	replies, errs, ok := callOutsideTurn(ctx, runs, opUsesPermit, sagaRequest{Name: g.GrainID().Key()})
	if !ok {
		return errLeaving
	}

	var ended []limiter.Lease
	for i, lease := range queried {
		switch {
		case errs[i] != nil:
			g.recordUnconfirmed(lease, errs[i])
		case !replies[i].Waits: // the run no longer uses its permit
			ended = append(ended, lease)
		}
	}
	if len(ended) == 0 {
		return nil
	}

	// If the run's last activation was interrupted, the context of its attempt may only just have ended.
	return g.changeLimiter(ctx, func(s *limiter.State, _ limiter.Limits, now time.Time) {
		for _, lease := range ended {
			s.Revoke(lease, now.Add(callGrace))
		}
	})
}

// recordUnconfirmed records that the run holding a lease could not be queried. If that persists, ExamineLimits reports it.
func (g *sagaGrain) recordUnconfirmed(lease limiter.Lease, cause error) {
	const maxGap = 3 * limiter.CheckInterval
	memory := &g.limiterMemory

	now := time.Now()
	if now.Sub(memory.lastUnconfirmed) > maxGap {
		memory.firstUnconfirmed = now
	}
	memory.lastUnconfirmed = now

	if now.Sub(memory.firstUnconfirmed) >= unconfirmedWarningDelay {
		expiry := lease.Expires.UTC().Format(time.RFC3339)
		// The health warning ends after maxGap, unless it is recorded again.
		g.program.unconfirmed.NoteLasting(fmt.Errorf("%s has a permit that expires at %s: %w", g.GrainID().Key(), expiry, cause), maxGap)
	}
}

func limiterCodec() wire.Codec[limiter.State] {
	return wire.Codec[limiter.State]{
		Append: func(b []byte, s limiter.State) []byte { return s.Append(b) }, Decode: limiter.Decode, Clone: limiter.State.Clone,
	}
}
