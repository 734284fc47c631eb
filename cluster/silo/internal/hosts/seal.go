package hosts

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Seal stops the grains, the dataflow and the deliveries in rows that go to another silo. It calls drained for the rows in
// which all three have ended, once their reminders are settled. The membership's Driver calls it.
func (s *Hosts) Seal(rows []view.Row, drained func([]view.Row)) {
	all := drainedBy(3, func(rows []view.Row) {
		s.settler.settle(s.Self.Views.Current(), rows)
		drained(rows)
	})

	for end, rows := range s.graces.take(rows, time.Now().Add(s.Grains.FinishWithin)) {
		grace, cancel := context.WithDeadline(s.finishing, end)
		context.AfterFunc(grace, cancel)

		s.sealPins(grace, rows, all) // first, so that the Driver's goroutine is never the last to report, which would have it settle
		s.Grains.SealWithin(rows, grace.Done(), all)
		s.Flows.SealWithin(rows, grace.Done(), all)
	}
}

// drainedBy passes on the rows that have been reported as drained n times.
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

// restLooks is how often Rest looks for a moment without actions and pinned calls, and restPause the time in between.
const restLooks, restPause = 20, 5 * time.Millisecond

// Rest is that of the host of grains. A slot is also busy if actions or pinned calls are under way in it all the time.
func (s *Hosts) Rest(ctx context.Context, places []view.Place) (busy []view.Place, end func()) {
	working := slices.Clone(places)
	for range restLooks {
		acting := s.Flows.Acting()
		pinned := s.pins.byPlace(s.Membership.Standing().Table())
		working = slices.DeleteFunc(working, func(at view.Place) bool {
			return !acting[at] && !slices.ContainsFunc(pinned[at], func(p *pin) bool { return p.busy == nil || p.busy() })
		})
		if len(working) == 0 || !backoff.Sleep(ctx, restPause) {
			break
		}
	}
	busy, resume := s.Grains.Rest(ctx, slices.DeleteFunc(slices.Clone(places), func(at view.Place) bool { return slices.Contains(working, at) }))

	return append(busy, working...), func() {
		s.awaitSeals(places) // a call that began before the seal might be slow, and hold up its slot
		resume()
	}
}

// leaveTime is what a silo needs of its stop to leave the cluster, after its slots are drained.
const leaveTime = 3 * time.Second

// sealLead is how long before the end of the grace period a silo with a deadline seals all its slots. The calls that they have
// served until then need time to end too.
const sealLead = 2 * time.Second

// FinishBy has seals cut off the background work that would keep the silo from leaving the cluster by a deadline.
func (s *Hosts) FinishBy(deadline time.Time) {
	left := time.Until(deadline)
	grace := left - min(leaveTime, left/2)

	sealing := time.AfterFunc(grace-sealLead, s.sealAll)
	cutting := time.AfterFunc(grace, s.cutOff)
	context.AfterFunc(s.finishing, func() {
		sealing.Stop()
		cutting.Stop()
	})
}

// Finish is for a silo that stops although no other takes its slots. It begins no more background work, and gives what is
// under way half of the time that ctx has left. It must come before Life ends, because the lease is not renewed afterwards.
func (s *Hosts) Finish(ctx context.Context) {
	within := s.Grains.FinishWithin
	if end, ok := ctx.Deadline(); ok {
		within = min(within, time.Until(end)/2)
	}

	patient, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	var finishing sync.WaitGroup
	defer finishing.Wait()

	finishing.Go(func() { s.Flows.FinishActions(patient) })
	for _, pinned := range s.pins.byPlace(s.Membership.Standing().Table()) {
		finishing.Go(func() { awaitPins(patient, pinned) })
	}

	_ = s.stopReminders(ctx) // it only logs what it cuts off
}
