package hosts

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file waits for the background work in slots that are about to move, before they are sealed, that is, closed to new work.
// Their grains keep serving calls in the meantime. Nothing is cancelled here: the grace period begins here, and Seal ends the
// work that outlasts it. A view.Place identifies a slot, and a view.Row is its entry in the membership table.

// WindDown checks again after minCheckDelay, and then with exponential backoff up to maxCheckDelay.
const (
	minCheckDelay = time.Millisecond
	maxCheckDelay = 100 * time.Millisecond
)

// WindDown stops new background work in some slots. It calls done for the slots in which no background work is left, or whose
// grace period is over. The first call of done does not wait for any work, and may have no slots. The membership's Driver calls
// WindDown.
func (s *Hosts) WindDown(rows []view.Row, done func([]view.Row)) {
	s.Life.Go(func() {
		deadline := time.Now().Add(s.Grains.FinishWithin)
		waitCtx, cancel := context.WithDeadline(s.windDownCtx, deadline)
		defer cancel()

		busyGrains := s.Grains.WindDown(rows)
		pinned := s.pins.bySlot(s.Membership.Standing().Table())
		for _, row := range rows {
			stopPins(pinned[row.Place])
		}

		var closing []*closingSlots
		remaining := rows
		for delay := minCheckDelay; len(remaining)+len(closing) > 0 && s.Life.Err() == nil; delay = backoff.Next(delay, maxCheckDelay) {
			working := busyGrains()
			runsActions := s.Flows.Acting() // the slots in which a trigger or an invariant is running

			var ready, busy []view.Row
			for _, row := range remaining {
				hasWork := working[row.Place] || runsActions[row.Place] || slices.ContainsFunc(pinned[row.Place], (*pin).isHeld)
				if hasWork && waitCtx.Err() == nil {
					busy = append(busy, row)
					continue
				}

				ready = append(ready, row)
				if hasWork {
					s.gracePeriods.set(row, deadline)
				}
			}

			if len(ready) > 0 {
				deadline := time.Now().Add(s.Grains.FinishWithin / transactionGraceDivisor)
				closing = append(closing, &closingSlots{rows: ready, busy: s.Grains.FinishTransactions(ready), deadline: deadline})
			}

			var finished []view.Row
			closing = slices.DeleteFunc(closing, func(c *closingSlots) bool {
				finished = append(finished, c.takeFinished(waitCtx.Err() != nil)...)
				return len(c.rows) == 0
			})
			if len(finished) > 0 || delay == minCheckDelay {
				done(finished)
			}

			remaining = busy
			if len(remaining)+len(closing) > 0 {
				backoff.Sleep(waitCtx, delay)
			}
		}
	})
}

// transactionGraceDivisor divides the grace period. The result is how long a slot waits for the transactions of its grains before
// it is sealed.
const transactionGraceDivisor = 10

// closingSlots have no background work left, and wait for the transactions that their grains have begun.
type closingSlots struct {
	rows     []view.Row
	busy     func() map[view.Place]bool
	deadline time.Time
}

// takeFinished removes and returns the slots that can be sealed. With force, that is all of them.
func (c *closingSlots) takeFinished(force bool) (finished []view.Row) {
	var busy map[view.Place]bool
	if !force && time.Now().Before(c.deadline) {
		busy = c.busy()
	}

	var remaining []view.Row
	for _, row := range c.rows {
		if busy[row.Place] {
			remaining = append(remaining, row)
		} else {
			finished = append(finished, row)
		}
	}

	c.rows = remaining

	return finished
}

// gracePeriods records when the grace period ends for each slot that still had work when WindDown reported it. The zero value is
// empty.
type gracePeriods struct {
	mu   sync.Mutex
	ends map[view.Place]gracePeriod
}

// gracePeriod is the end of a slot's grace period under one fencing token.
type gracePeriod struct {
	token uint64
	end   time.Time
}

func (g *gracePeriods) set(row view.Row, end time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.ends == nil {
		g.ends = map[view.Place]gracePeriod{}
	}
	g.ends[row.Place] = gracePeriod{row.Token, end}
}

// take groups slots by the ends of their grace periods, and removes their entries. Slots without a grace period end at defaultEnd.
func (g *gracePeriods) take(rows []view.Row, defaultEnd time.Time) map[time.Time][]view.Row {
	g.mu.Lock()
	defer g.mu.Unlock()

	groups := map[time.Time][]view.Row{}
	for _, row := range rows {
		end := defaultEnd
		if known, ok := g.ends[row.Place]; ok && known.token == row.Token {
			end = known.end
		}

		delete(g.ends, row.Place)
		groups[end] = append(groups[end], row)
	}

	return groups
}

// isMoving reports whether the slot of a grain is winding down or is sealed on this silo. BeginBackground only checks that, and
// begins nothing.
func (s *Hosts) isMoving(id wire.ID) bool {
	return s.Membership.Standing().BeginBackground(view.Grant{Kind: id.Kind(), Slot: s.Grains.Slot(id)}) != nil
}

// maxSealWait bounds how long awaitSeals waits.
const maxSealWait = 250 * time.Millisecond

// awaitSeals waits briefly while one of the slots is winding down.
func (s *Hosts) awaitSeals(slots []view.Place) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), maxSealWait)
	defer cancel()

	for slices.ContainsFunc(slots, s.Membership.Standing().WindsDown) && backoff.Sleep(ctx, minCheckDelay) {
	}
}
