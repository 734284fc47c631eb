package reminder

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file decides which single ticks and durable calls are in memory. It runs on the service's loop. A single tick stays in
// the ledger ("sleeps") until it is nearly due. A cursor reads each of the ledger's lists up to the horizon, a minute ahead. Work
// that is written behind a cursor is within the horizon, and is loaded as news. The progress of a slot says nothing about a single
// tick, so none counts as delivered while it sleeps. A durable call is treated like a tick that is due: it sleeps while its list
// has no room in memory. round.go reads the lists of reminders that recur.

const (
	// ahead is how many seconds the horizon is from now. A tick is fetched at least half of that before it is due.
	ahead    = 60
	pageSize = 256
)

// mostFetched is about how many ticks or calls of a list wait in memory for their first try. So a million may be due at once.
// Tests lower it.
var mostFetched = 2 * atOnce

// horizon is used by the service's loop alone. Its times are seconds of Unix.
type horizon struct {
	at       int64                 // never goes back, even if the clock does
	first    int64                 // no tick sleeps that is due sooner, except behind a cursor that has paused
	cursors  map[[2]string]*cursor // by kind and list
	heard    time.Time             // the loop has taken in the news of all commits before this time
	advanced bool                  // heard or a round has advanced, and completeSlots has not told the slots yet

	postponed bool // a postponed call was seen since the last count began: see count.go
}

// cursor is how far a list was read since the membership has changed.
type cursor struct {
	commit.ListQuery
	paused bool   // it waits for room in memory
	round  *round // of a list of reminders that recur, if they may sleep

	// Service.mu guards these. Loads are sums of weights.
	waiting   int // the load of the entries that it has fetched, and that have had no call
	stuck     map[*entry]struct{}
	stuckLoad int
}

// cursorOf returns the cursor of a list, and makes it if there is none. A list that did not exist at the last rewind has
// only reminders that come as news, so it needs no first round.
func (s *Service) cursorOf(kind, list string) *cursor {
	name := [2]string{kind, list}
	c := s.horizon.cursors[name]
	if c == nil {
		c = &cursor{stuck: map[*entry]struct{}{}}
		c.ListQuery = commit.ListQuery{Kind: kind, State: wire.ReminderState, Lists: []string{list}, Order: math.MinInt64, Size: pageSize}
		if strings.HasPrefix(list, roundList) && s.maySleep(kind, list) {
			c.round = &round{method: sampleOf(kind, list).Method, done: time.Now().Unix()}
			s.horizon.advanced = true
		}

		s.horizon.cursors[name] = c
	}

	return c
}

// limit returns the last second that is fetched of a list. Calls are not fetched ahead, or they could not be postponed for less.
func (h *horizon) limit(list string) int64 {
	if hasCalls(list) {
		return h.at - ahead
	}
	return h.at
}

// beyond says whether a mark is after the limit of its list. If so, it lowers h.first, so that the mark is fetched in time.
// The loop fetches ahead/2 before h.first (untilFetch). For a call, h.first is later by that much, so the call is fetched
// when it is due.
func (h *horizon) beyond(list string, order int64) bool {
	limit := h.limit(list)
	if order > limit {
		h.first = min(h.first, order+(h.at-limit)/2)
		h.postponed = h.postponed || strings.HasPrefix(list, callList)
	}

	return order > limit
}

// sleeps says whether a single tick, a delayed call or a postponed call is left in the ledger.
func (s *Service) sleeps(grain wire.ID, r wire.Reminder) bool {
	if r.Schedule.At.IsZero() && r.Schedule.In == 0 {
		return false
	}
	m := markOf(r)
	return !strings.HasPrefix(m.List, roundList) && s.maySleep(grain.Kind(), m.List) && s.horizon.beyond(m.List, m.Order)
}

// admits says whether a new entry comes into memory now. A durable call must not overtake the calls that wait for room. So
// if its list is full, admits pauses the cursor and moves it back to that call, to fetch it later. by is the cursor that
// asks, or nil. s.mu is held.
func (s *Service) admits(e *entry, by *cursor) bool {
	c := e.list
	// Only a durable call whose list may sleep can be refused. One whose tries the progress counts comes in, so that the
	// count is kept. So does one that its own cursor brings, because advance has checked the room.
	if _, tried := e.slot.tries[e.name()]; tried || !e.Post || c == nil || c == by || !c.paused && c.load() < mostFetched {
		return true
	}

	c.paused = true
	if e.mark.Order < c.Order || e.mark.Order == c.Order && e.grain.Key() < c.Key {
		c.Order, c.Key = e.mark.Order, e.grain.Key()
	}

	return false
}

// weight is how much room an entry takes: one, and one more for each 4 KiB of arguments.
func (e *entry) weight() int { return 1 + len(e.Args)>>12 }

// count takes room for a new entry, if it is a call or its own cursor has fetched it. s.mu is held.
func (e *entry) count(by *cursor) {
	e.fetched = e.list != nil && e.heapIndex >= 0 && (e.Post || e.list == by)
	if e.fetched {
		e.list.waiting += e.weight()
	}
}

// unfetch gives back the room of an entry. s.mu is held.
func (e *entry) unfetch() {
	c := e.list
	if c == nil {
		return
	}

	if e.fetched {
		c.waiting = c.waiting - e.weight()
		e.fetched = false
	}

	if _, stuck := c.stuck[e]; stuck {
		delete(c.stuck, e)
		c.stuckLoad -= e.weight()
	}
}

// load is the room that the list's entries take. Stuck calls have room of their own, so only their surplus counts, which is
// about to be postponed. s.mu is held.
func (c *cursor) load() int { return c.waiting + max(0, c.stuckLoad-mostFetched) }

func (s *Service) loadOf(c *cursor) int {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c.round != nil { // what is unconfirmed cannot leave memory
		return c.load() + max(0, len(s.toConfirm)-mostFetched)
	}

	return c.load()
}

func (s *Service) mayResume(c *cursor) bool { return s.loadOf(c) <= mostFetched/2 }

// untilFetch returns for how long fetch has nothing to do, unless there is news.
func (s *Service) untilFetch() time.Duration {
	for _, c := range s.horizon.cursors {
		if c.round == nil && c.paused && s.mayResume(c) {
			return 0
		}
	}

	now := time.Now()
	return time.Unix(min(s.horizon.first-ahead/2, now.Unix()+3600), 0).Sub(now)
}

// rewind moves all cursors back to the start, because this silo may serve other grains now. The ticks of those grains may be
// overdue, and must not wait for room behind ticks that are not due yet. So the latter stop counting against the room.
func (s *Service) rewind() {
	now := time.Now()
	for kind := range s.Kinds {
		for _, l := range s.listsOf(kind) {
			s.cursorOf(kind, l.List)
		}
	}

	for _, c := range s.horizon.cursors {
		c.Order, c.Key = math.MinInt64, ""
		if c.round != nil {
			c.paused, *c.round = false, round{method: c.round.method, until: now.Unix() + 1}
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, o := range s.slots {
		// The rounds begin anew, so what they have reached becomes the progress that the slot starts from.
		if !o.partial {
			o.progress = o.claimed(now)
			o.partial = true
			o.reach = nil
		}
	}

	s.partial = slices.Collect(maps.Values(s.slots))
	for _, q := range s.queues {
		for _, e := range q.entries {
			if !e.Post && e.next.After(now) {
				e.unfetch()
			}
		}
	}
}

// fetch reads on in the lists whose work may sleep, or with false in the others. It leaves out those that are read in
// rounds.
func (s *Service) fetch(sleeping bool) {
	for kind := range s.Kinds {
		for _, l := range s.listsOf(kind) {
			if c := s.cursorOf(kind, l.List); c.round == nil && s.maySleep(kind, l.List) == sleeping {
				s.advance(c, sleeping)
			}
		}
	}
}

// wakeUp fetches the ticks that the horizon has reached.
func (s *Service) wakeUp() {
	s.horizon.first = math.MaxInt64
	for _, c := range s.horizon.cursors {
		c.paused = c.paused && c.round != nil // advance pauses it again if need be; its list may be gone
	}
	s.fetch(true)
}

// advance reads a list on: to the horizon if it may sleep, and else to its end.
func (s *Service) advance(c *cursor, sleeping bool) {
	for more := true; more; {
		c.paused = sleeping && s.loadOf(c) >= mostFetched
		if c.paused {
			return
		}

		page, _ := s.source.list(c.ListQuery) // a failed read loses no tick: see source
		for _, listed := range page.States {
			if sleeping && s.horizon.beyond(c.Lists[0], listed.Order) {
				page.More = false
				break
			}

			c.paused = sleeping && s.loadOf(c) >= mostFetched
			if c.paused { // a grain may bring 1,024 calls
				return
			}

			c.After(listed)
			id := wire.NewID(c.Kind, listed.Key)
			if _, here := s.Holds(id); here && !s.hasEntry(id, c.Lists[0], listed.Order) {
				s.refresh(id, c)
			}
		}

		more = page.More
	}

	c.Order, c.Key = s.horizon.limit(c.Lists[0])+1, "" // or the next read would pass all deleted rows again
}

// hasEntry says whether all the work of a grain's mark is in memory. The news then keep it current.
func (s *Service) hasEntry(grain wire.ID, list string, order int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.held[grain], func(e *entry) bool { return e.mark.Order == order && e.mark.List == list && !e.partly })
}
