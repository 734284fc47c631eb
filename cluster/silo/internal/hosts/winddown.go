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

// This file waits for the background work in slots that are to move, before they are sealed. Their grains serve calls meanwhile.
// It cuts nothing off: the grace period begins here, and Seal ends the work that outlasts it.

// WindDown checks again after firstCheck, and then with exponential backoff up to lastCheck.
const (
	firstCheck = time.Millisecond
	lastCheck  = 100 * time.Millisecond
)

// WindDown calls done for the rows in which no background work is left, or in which its grace period is over. The first call
// comes without waiting for any work, and may have no rows. The membership's Driver calls it.
func (s *Hosts) WindDown(rows []view.Row, done func([]view.Row)) {
	s.Life.Go(func() {
		end := time.Now().Add(s.Grains.FinishWithin)
		waiting, cancel := context.WithDeadline(s.windingDown, end)
		defer cancel()

		busyGrains := s.Grains.WindDown(rows)
		pinned := s.pins.byPlace(s.Membership.Standing().Table())
		for _, row := range rows {
			leavePins(pinned[row.Place])
		}

		var closing []*closingRows
		left := rows
		for pause := firstCheck; len(left)+len(closing) > 0 && s.Life.Err() == nil; pause = backoff.Next(pause, lastCheck) {
			working := busyGrains()
			acting := s.Flows.Acting()

			var ready, busy []view.Row
			for _, row := range left {
				hasWork := working[row.Place] || acting[row.Place] || slices.ContainsFunc(pinned[row.Place], (*pin).isHeld)
				if hasWork && waiting.Err() == nil {
					busy = append(busy, row)
					continue
				}

				ready = append(ready, row)
				if hasWork {
					s.graces.set(row, end)
				}
			}

			if len(ready) > 0 {
				end := time.Now().Add(s.Grains.FinishWithin / transactionsShare)
				closing = append(closing, &closingRows{rows: ready, busy: s.Grains.FinishTransactions(ready), end: end})
			}

			var finished []view.Row
			closing = slices.DeleteFunc(closing, func(c *closingRows) bool {
				finished = append(finished, c.takeFinished(waiting.Err() != nil)...)
				return len(c.rows) == 0
			})
			if len(finished) > 0 || pause == firstCheck {
				done(finished)
			}

			left = busy
			if len(left)+len(closing) > 0 {
				backoff.Sleep(waiting, pause)
			}
		}
	})
}

// transactionsShare divides the grace period, for the time that a slot waits for the transactions of its grains before the seal.
const transactionsShare = 10

// closingRows have no background work left, and wait for the transactions that their grains have begun.
type closingRows struct {
	rows []view.Row
	busy func() map[view.Place]bool
	end  time.Time
}

// takeFinished removes and returns the rows that can be sealed. With force, that is all of them.
func (c *closingRows) takeFinished(force bool) (finished []view.Row) {
	var busy map[view.Place]bool
	if !force && time.Now().Before(c.end) {
		busy = c.busy()
	}

	var left []view.Row
	for _, row := range c.rows {
		if busy[row.Place] {
			left = append(left, row)
		} else {
			finished = append(finished, row)
		}
	}

	c.rows = left

	return finished
}

// graces has the ends of the grace periods in slots that still had work when WindDown reported them. The zero value has none.
type graces struct {
	mu   sync.Mutex
	ends map[view.Place]grace
}

// grace is the end of a slot's grace period under one fencing token.
type grace struct {
	token uint64
	end   time.Time
}

func (g *graces) set(row view.Row, end time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.ends == nil {
		g.ends = map[view.Place]grace{}
	}
	g.ends[row.Place] = grace{row.Token, end}
}

// take groups rows by the ends of their grace periods, and forgets these. Rows without one end at otherwise.
func (g *graces) take(rows []view.Row, otherwise time.Time) map[time.Time][]view.Row {
	g.mu.Lock()
	defer g.mu.Unlock()

	groups := map[time.Time][]view.Row{}
	for _, row := range rows {
		end := otherwise
		if known, ok := g.ends[row.Place]; ok && known.token == row.Token {
			end = known.end
		}

		delete(g.ends, row.Place)
		groups[end] = append(groups[end], row)
	}

	return groups
}

// isMoving reports whether the slot of a grain winds down or is sealed here.
func (s *Hosts) isMoving(id wire.ID) bool {
	return s.Membership.Standing().BeginBackground(view.Grant{Kind: id.Kind(), Slot: s.Grains.Slot(id)}) != nil
}

// sealDelay bounds how long awaitSeals waits.
const sealDelay = 250 * time.Millisecond

// awaitSeals waits briefly while one of the slots winds down.
func (s *Hosts) awaitSeals(places []view.Place) {
	ctx, cancel := context.WithTimeout(s.Life.Context(), sealDelay)
	defer cancel()

	for slices.ContainsFunc(places, s.Membership.Standing().WindsDown) && backoff.Sleep(ctx, firstCheck) {
	}
}
