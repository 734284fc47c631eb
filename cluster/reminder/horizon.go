package reminder

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A single tick sleeps in the ledger until it is nearly due. A cursor follows each list up to the horizon. What is written behind
// a cursor is within the horizon, and comes as news. The progress of a slot says nothing about a single tick, so none counts as
// delivered while it sleeps.
const (
	// ahead is how many seconds the horizon is from now. A tick is fetched at least half of that before it is due.
	ahead = 60
	// mostFetched is about how many ticks of a list wait in memory for their first call. So a million may be due at once.
	mostFetched = 2 * atOnce
	pageSize    = 256
)

// horizon is used by the service's loop alone. Its times are seconds of Unix.
type horizon struct {
	at      int64 // never goes back, even if the clock does
	first   int64 // no tick sleeps that is due sooner, except behind a cursor that has paused
	cursors map[[2]string]*cursor
}

// cursor is how far a list was read since the membership has changed.
type cursor struct {
	commit.ListQuery
	paused  bool
	waiting int // entries that it has fetched, and that have had no call. Service.mu guards it
}

// sleeps says whether a reminder is left in the ledger, and sees to it that it is fetched in time.
func (s *Service) sleeps(grain wire.ID, r wire.Reminder) bool {
	m := markOf(r)
	if m.Order <= s.horizon.at || !s.maySleep(grain.Kind(), m.List) {
		return false
	}
	s.horizon.first = min(s.horizon.first, m.Order)
	return true
}

// count takes room for a new entry, if that is of the cursor's list. c may be nil. s.mu is held.
func (c *cursor) count(e *entry) {
	if c != nil && e.place >= 0 && markOf(e.Reminder).List == c.Lists[0] {
		e.fetched = c
		c.waiting++
	}
}

// unfetch gives back the room of an entry. s.mu is held.
func (e *entry) unfetch() {
	if e.fetched != nil {
		e.fetched.waiting--
		e.fetched = nil
	}
}

func (s *Service) waitingAt(c *cursor) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.waiting
}

// untilFetch returns for how long fetch has nothing to do, unless there is news.
func (s *Service) untilFetch() time.Duration {
	for _, c := range s.horizon.cursors {
		if c.paused && s.waitingAt(c) <= mostFetched/2 {
			return 0
		}
	}
	now := time.Now()
	return time.Unix(min(s.horizon.first-ahead/2, now.Unix()+3600), 0).Sub(now)
}

// rewind has all lists read again, because this silo may serve other grains now. Their ticks may be overdue, and must not wait
// for room behind those that are not due yet. So these stop counting.
func (s *Service) rewind() {
	for _, c := range s.horizon.cursors {
		c.Order, c.Key = math.MinInt64, ""
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		for _, e := range q.entries {
			if e.next.After(now) {
				e.unfetch()
			}
		}
	}
}

// fetch reads the lists that may sleep, or the others.
func (s *Service) fetch(sleeping bool) {
	for kind := range s.Kinds {
		for _, l := range s.listsOf(kind) {
			if s.maySleep(kind, l.List) != sleeping {
				continue
			}
			name := [2]string{kind, l.List}
			c := s.horizon.cursors[name]
			if c == nil {
				c = &cursor{ListQuery: commit.ListQuery{Kind: kind, State: wire.ReminderState, Lists: []string{l.List}, Order: math.MinInt64, Size: pageSize}}
				s.horizon.cursors[name] = c
			}
			s.advance(c, sleeping)
		}
	}
}

// wakeUp fetches the ticks that the horizon has reached.
func (s *Service) wakeUp() {
	s.horizon.first = math.MaxInt64
	for _, c := range s.horizon.cursors {
		c.paused = false // its list may be gone
	}
	s.fetch(true)
}

// advance reads a list on: to the horizon if it may sleep, and else to its end.
func (s *Service) advance(c *cursor, sleeping bool) {
	for more := true; more; {
		if c.paused = sleeping && s.waitingAt(c) >= mostFetched; c.paused {
			return
		}
		page, _ := s.Ledger.List(c.ListQuery) // see learn
		for _, listed := range page.States {
			if sleeping && listed.Order > s.horizon.at {
				s.horizon.first, page.More = min(s.horizon.first, listed.Order), false
				break
			}
			c.After(listed)
			id := wire.NewID(c.Kind, listed.Key)
			if _, here := s.Holds(id); here && !s.hasEntry(id, commit.Mark{List: c.Lists[0], Order: listed.Order}) {
				s.refresh(id, c)
			}
		}
		more = page.More
	}
	c.Order, c.Key = s.horizon.at+1, "" // or the next read would pass all deleted rows again
}

// hasEntry says whether what a list has of a grain is in memory. News keeps it current then.
func (s *Service) hasEntry(grain wire.ID, m commit.Mark) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.held[grain], func(e *entry) bool { return markOf(e.Reminder) == m })
}
