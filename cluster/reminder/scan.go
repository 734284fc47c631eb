package reminder

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file loads recurring reminders shortly before their ticks, and drops them from memory afterwards. It runs on the service's
// loop. Only the first tick of such a reminder writes its record, so its index cannot be ordered by due time. A cursor scans the
// index periodically instead. Each scan fetches the ticks of a span of time, and skips the crontabs and phases that have none. A
// phase is the second within its period at which a reminder ticks (see orderOf). The first scan after a membership change cannot
// skip: it compares each row with the progress of its slot.
//
// A row of the index has a sort key (Order) and a summary (Brief). The progress of a slot records which ticks were delivered
// (progress.go). An entry is a reminder in memory. It is unconfirmed from its commit until its record is rewritten after its first
// tick (confirm.go). A slot is partial while its reminders are still being loaded.

// maxPagesPerPass is how many pages a cursor reads before the service turns to other work.
const maxPagesPerPass = 128

// scan is the state of the cursor of an index of recurring reminders. Its times are Unix seconds.
type scan struct {
	method uint32
	done   int64 // all ticks before it were fetched; 0 in the first scan
	until  int64 // the end of this scan's span: ticks before it were fetched for the rows that the cursor has passed; 0 between scans
	first  int64 // between scans, no unloaded tick is due before this
	failed bool  // the last read of a page failed

	// A scan reads its index twice. First it counts the ticks, and shortens its span if they do not fit into memory. Otherwise
	// late ticks could fill the memory before early ones are fetched.
	counts  map[int64]int // ticks per second; nil once the scan fetches
	counted int

	crontab      string // the crontab that was parsed last, from which tickSchedule was built
	tickSchedule tickSchedule
}

// untilScan returns for how long advanceScan has nothing to do for any cursor.
func (s *Service) untilScan() time.Duration {
	now := time.Now()
	next := now.Unix() + 3600
	for _, c := range s.horizon.cursors {
		switch r := c.scan; {
		case r == nil || c.paused && !s.mayResume(c):
		case r.failed:
			next = min(next, now.Unix()+1)
		case r.until != 0:
			return 0
		default:
			next = min(next, max(r.done, r.first)-lookahead/2)
		}
	}

	return time.Unix(next, 0).Sub(now)
}

// advanceScan continues the scans of a cursor, for up to maxPagesPerPass pages. A scan begins when r.done is at most
// lookahead/2 from now. Its span goes from r.done to r.until. It reads the index once to count, and once to fetch, and then
// r.until becomes r.done. The first scan, which rewind sets up, only fetches.
func (s *Service) advanceScan(c *cursor) {
	r := c.scan
	for pages := 0; pages < maxPagesPerPass && (!c.paused || s.mayResume(c)); pages++ {
		now := time.Now().Unix()
		if r.until == 0 && r.done > now+lookahead/2 {
			return
		}

		s.horizon.advanced = true
		if r.until == 0 {
			// No unloaded tick is due before r.first, so that time needs no scan.
			r.done = max(r.done, min(r.first, now+lookahead))
			if r.done > now+lookahead/2 {
				return
			}

			r.until = now + lookahead
			r.counts = map[int64]int{}
			r.counted = 0
		}

		page, err := s.source.list(c.ListQuery)
		r.failed = err != nil
		if r.failed {
			return
		}

		s.scanPage(c, page.States, now)
		if c.paused || page.More {
			continue
		}

		c.Order, c.Key = math.MinInt64, ""
		if r.counts != nil {
			r.counts = nil
			r.first = math.MaxInt64
		} else {
			r.done = r.until
			r.until = 0
		}
	}
}

// scanPage moves a cursor through a page, or jumps beyond it. It counts or fetches the reminders that tick within the scan's
// span.
func (s *Service) scanPage(c *cursor, page []commit.Listed, now int64) {
	r := c.scan
	c.paused = false
	for _, listed := range page {
		if listed.Order < c.Order {
			continue
		}

		due, jump := r.earliestTick(listed)
		if due >= r.until {
			r.first = min(r.first, due)
			if jump > listed.Order {
				c.Order, c.Key = jump, ""
			} else {
				c.After(listed)
			}

			continue
		}

		r.first = min(r.first, r.until) // the reminder's following tick is not known
		switch id := wire.NewID(c.Kind, listed.Key); {
		case !s.needsFetch(c, id, listed): // another silo has it, it is in memory, or its progress shows no tick in the span
		case r.counts == nil: // the pass that fetches
			c.paused = s.loadOf(c) >= maxFetched
			if c.paused {
				return
			}
			s.refresh(id, c)
		case !r.count(due, now): // the span cannot get shorter, so skip the rest of the count
			c.Order = math.MaxInt64
			return
		}

		c.After(listed)
	}
}

// earliestTick returns a second, at or after r.done, before which the row has no tick. If jump is greater than the row's order,
// the same holds for all following rows whose order is less than jump.
func (r *scan) earliestTick(listed commit.Listed) (due, jump int64) {
	if r.done == 0 {
		return 0, listed.Order
	}

	// The rows of one period are in the order of their phases, and start is the phase that ticks at r.done. So ticks get later
	// from the period's first row up to start, and again from start to the period's end.
	if period := listed.Order >> phaseBits; period > 0 {
		start := period<<phaseBits | modulo(r.done, period)
		due = r.done + modulo(listed.Order-start, period)
		if listed.Order < start {
			return due, start
		}

		return due, (period + 1) << phaseBits
	}

	p, _ := r.tickScheduleOf(listed)

	// All rows with this order have the same crontab.
	if _, shared := p.(crontabSchedule); shared {
		listed.Order++
	}

	return secondAfter(p, justBefore(r.done)), listed.Order
}

// tickScheduleOf returns the tickSchedule of a row, and the fields of the reminder that the row's summary holds.
func (r *scan) tickScheduleOf(listed commit.Listed) (tickSchedule, wire.Reminder) {
	all, _ := wire.ReminderCodec.Decode([]byte(listed.Brief)) // rowOf has encoded it
	schedule := all[0].Schedule
	setAt := all[0].Set
	if _, shared := r.tickSchedule.(crontabSchedule); !shared || schedule.Cron != r.crontab {
		r.crontab = schedule.Cron
		r.tickSchedule, _ = tickScheduleOf(schedule, setAt)
		if r.tickSchedule == nil {
			r.tickSchedule = unreadableSchedule{}
		}
	}

	return r.tickSchedule, all[0]
}

// needsFetch reports whether this silo has to fetch a reminder that may tick in the scan.
func (s *Service) needsFetch(c *cursor, id wire.ID, listed commit.Listed) bool {
	r := c.scan
	grant, isLocal := s.Holds(id)
	if !isLocal || s.hasEntry(id, c.Lists[0], listed.Order) {
		return false
	}
	if r.done != 0 {
		return true
	}

	// In the first scan, the slot's progress determines up to when the ticks were delivered. e has only the fields needed for
	// that.
	s.awaitProgress(grant)
	p, summary := r.tickScheduleOf(listed)
	s.mu.Lock()
	defer s.mu.Unlock()

	e := entry{Reminder: wire.Reminder{Method: r.method, Set: summary.Set}, grain: id, row: commit.Mark{Order: listed.Order}}
	e.unconfirmed = isUnconfirmed(summary)
	deliveredUpTo := e.Set
	if sl := s.slotOf(id, grant); !sl.recentReminders.isNew(&e) {
		deliveredUpTo = sl.covered(&e)
	}

	return secondAfter(p, deliveredUpTo) < r.until
}

// count counts a tick, and shortens the span while the span has too many ticks. It returns false if the span is too full, and
// cannot get shorter.
func (r *scan) count(due, now int64) bool {
	r.counts[due]++
	for r.counted++; r.counted > maxFetched && r.until > max(r.done, now)+1; {
		r.until--
		r.counted -= r.counts[r.until]
	}

	return r.counted <= maxFetched
}

// scanWatermarks returns the times up to which the cursor has fetched ticks: one for the whole index, and during a scan one
// for the rows that the cursor has passed.
func (c *cursor) scanWatermarks() []watermark {
	r := c.scan
	all := []watermark{{method: r.method, order: wholeIndex}}
	if r.done != 0 {
		all[0].upTo = justBefore(r.done)
	}
	if r.until != 0 && r.counts == nil {
		all = append(all, watermark{method: r.method, order: c.Order, key: c.Key, upTo: justBefore(r.until)})
	}

	return all
}

func justBefore(second int64) time.Time { return time.Unix(second, -1) }

// secondAfter returns the second of the first tick after t, or math.MaxInt64.
func secondAfter(p tickSchedule, t time.Time) int64 {
	if next := p.next(t); !next.IsZero() {
		return next.Unix()
	}
	return math.MaxInt64
}

// trackAwaitingTick is called when a recurring reminder begins to wait for its next tick. It registers the reminder
// with startCatchUp, confirm and evict, where they apply. s.mu is held.
func (s *Service) trackAwaitingTick(e *entry) {
	if e.deliveredUpTo.After(e.Set) && !isKnownAt(e.slot.knownUpTo, e) {
		s.newestUncoveredSet = later(s.newestUncoveredSet, e.Set)
	}
	if e.deliveredUpTo.After(e.Set) && e.unconfirmed {
		s.toConfirm[e] = struct{}{}
	}
	if e.cursor != nil && time.Until(e.due) > lookahead*time.Second {
		s.awaitingTick[e] = struct{}{}
	}
}

// evict drops from memory the entries that wait for their next tick, if a later scan can reload them from the progress of their
// slots without losing information.
func (s *Service) evict() {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	for e := range s.awaitingTick {
		r := e.cursor.scan // the scan extends beyond the horizon if syncEntries was slow
		// The entry stays if its tick is near, or in a span that no later scan reads. It also stays if it is not queued, or
		// has counts of failures that the progress would lose.
		if e.due.Unix() < max(s.horizon.at+2, r.done, r.until) || e.heapIndex < 0 || e.failedAttempts > 0 || e.missed > 0 || e.uncountedFailures > 0 {
			delete(s.awaitingTick, e)
			continue
		}

		if p := e.slot.baseProgress(now); e.slot.partial || !p.implies(e, e.deliveredUpTo, e.due) {
			continue
		}

		r.first = min(r.first, e.due.Unix())
		s.drop(e)
		s.setEntries(e.grain, slices.DeleteFunc(s.byOwner[e.grain], func(other *entry) bool { return other == e }))
	}
}
