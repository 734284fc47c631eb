package hosts

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Seal stops the grains, the dataflow and the deliveries in slots that are moving to another silo. The parameter rows lists
// those slots. Seal calls drained for the slots in which all three have ended, once their reminders have been checkpointed.
// The membership's Driver calls it.
func (s *Hosts) Seal(rows []view.Row, drained func([]view.Row)) {
	reportDrained := drainedBy(3, func(rows []view.Row) {
		s.checkpointer.checkpoint(s.Self.Views.Current(), rows)
		drained(rows)
	})

	for deadline, rows := range s.gracePeriods.take(rows, time.Now().Add(s.Grains.FinishWithin)) {
		grace, cancel := context.WithDeadline(s.graceCtx, deadline)
		context.AfterFunc(grace, cancel)

		s.sealPins(grace, rows, reportDrained) // first, so that the Driver's goroutine never reports last, which would make it wait for the checkpoint
		s.Grains.SealWithin(rows, grace.Done(), reportDrained)
		s.Flows.SealWithin(rows, grace.Done(), reportDrained)
	}
}

// drainedBy returns a callback that passes a slot on to drained once the slot has been reported n times.
func drainedBy(n int, drained func([]view.Row)) func([]view.Row) {
	var mu sync.Mutex
	reports := map[view.Place]int{}
	return func(rows []view.Row) {
		mu.Lock()
		var done []view.Row
		for _, r := range rows {
			reports[r.Place]++
			if reports[r.Place] == n {
				done = append(done, r)
			}
		}
		mu.Unlock()

		if len(done) > 0 {
			drained(done)
		}
	}
}

// busyChecks is how many times Rest looks for a moment without actions (running triggers or invariants) and pinned calls
// (background calls that are stored in the slot, but may run elsewhere). busyCheckInterval is the delay between two checks.
const busyChecks, busyCheckInterval = 20, 5 * time.Millisecond

// Rest pauses the given slots until end is called, and returns the slots that stay busy. It extends the grain host's Rest: a slot
// also counts as busy if actions or pinned calls are in progress in it at every check.
func (s *Hosts) Rest(ctx context.Context, slots []view.Place) (busy []view.Place, end func()) {
	working := slices.Clone(slots)
	for range busyChecks {
		runsActions := s.Flows.Acting()
		pinned := s.pins.bySlot(s.Membership.Standing().Table())
		working = slices.DeleteFunc(working, func(slot view.Place) bool {
			return !runsActions[slot] && !slices.ContainsFunc(pinned[slot], func(p *pin) bool { return p.busy == nil || p.busy() })
		})
		if len(working) == 0 || !backoff.Sleep(ctx, busyCheckInterval) {
			break
		}
	}
	busy, resume := s.Grains.Rest(ctx, slices.DeleteFunc(slices.Clone(slots), func(slot view.Place) bool { return slices.Contains(working, slot) }))

	return append(busy, working...), func() {
		s.awaitSeals(slots) // a call that began before the seal might be slow, and delay its slot
		resume()
	}
}

// leaveReserve is the part of its shutdown time that a silo needs to leave the cluster, after its slots are drained.
const leaveReserve = 3 * time.Second

// sealLeadTime is how long before the end of the grace period (the time that background work gets to finish) a silo with a
// deadline seals all its slots. The calls that the slots have accepted until then also need time to finish.
const sealLeadTime = 2 * time.Second

// FinishBy arranges for sealing to cancel any background work that would keep the silo from leaving the cluster by the deadline.
func (s *Hosts) FinishBy(deadline time.Time) {
	remaining := time.Until(deadline)
	grace := remaining - min(leaveReserve, remaining/2)

	sealTimer := time.AfterFunc(grace-sealLeadTime, s.sealAll)
	cancelTimer := time.AfterFunc(grace, s.cancelBackground)
	context.AfterFunc(s.graceCtx, func() {
		sealTimer.Stop()
		cancelTimer.Stop()
	})
}

// Finish is for a silo that stops although no other silo takes over its slots. It starts no more background work, and gives the
// work in progress half of the time that ctx has left. Call it before Life ends, because the lease is not renewed afterwards.
func (s *Hosts) Finish(ctx context.Context) {
	timeout := s.Grains.FinishWithin
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}

	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var wg sync.WaitGroup
	defer wg.Wait()

	wg.Go(func() { s.Flows.FinishActions(waitCtx) })
	for _, pinned := range s.pins.bySlot(s.Membership.Standing().Table()) {
		wg.Go(func() { awaitPins(waitCtx, pinned) })
	}

	_ = s.stopReminders(ctx) // work that is cut off is only logged
}
