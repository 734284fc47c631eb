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

// This file decides which one-shot reminders and durable calls are in memory. It runs on the service's loop. A one-shot reminder
// stays in the ledger until it is nearly due. A cursor reads each of the ledger's indexes up to the horizon, a minute ahead. Work
// that is written to the part of an index that its cursor has already read is within the horizon, and is loaded on its change
// notification. The progress of a slot does not cover one-shot reminders, so none counts as delivered while it is unloaded. A
// durable call is treated like a tick that is due: it stays unloaded while its index has no capacity in memory. scan.go reads the
// indexes of recurring reminders.
//
// An entry is a reminder or a durable call in memory. Its field Post is set for a durable call. A slot's progress records which
// ticks were delivered. A slot is partial until the reminders that its progress names individually are loaded. A durable call is
// blocked while it waits for a retry or for a busy grain, and may then be postponed: put back into the ledger with a later due
// time.

const (
	// lookahead is how many seconds the horizon is ahead of now. A tick is fetched at least half that time before it is due.
	lookahead = 60
	pageSize  = 256
)

// maxFetched is the capacity of an index: about how many of its ticks or calls may wait in memory for their first attempt. Thanks
// to this limit, a million may be due at once. Tests lower it.
var maxFetched = 2 * maxCalls

// horizon tracks how far ahead work is loaded. Only the service's loop uses it. Its integer times are Unix seconds.
type horizon struct {
	at        int64                 // never goes back, even if the clock does
	first     int64                 // no unloaded tick is due before this, except in the index of a paused cursor
	cursors   map[[2]string]*cursor // by kind and index
	knownUpTo time.Time             // the loop has processed the notifications of all commits before this time
	advanced  bool                  // knownUpTo or a scan has advanced, and completeSlots has not updated the slots yet

	postponed bool // a postponed call was seen since the last count began: see count.go
}

// cursor records how far an index has been read since the last membership change.
type cursor struct {
	commit.ListQuery
	paused bool  // waiting for capacity in memory
	scan   *scan // set for an index of recurring reminders, if it is loaded lazily

	// Service.mu guards these. A load is the sum of entry.weight over some entries.
	waiting     int // the load of the fetched entries that have not had their first attempt
	blocked     map[*entry]struct{}
	blockedLoad int
}

// cursorOf returns the cursor of an index, and creates it if there is none. The reminders of an index that did not exist at the last
// rewind all arrive through change notifications, so that index needs no first scan.
func (s *Service) cursorOf(kind, index string) *cursor {
	name := [2]string{kind, index}
	c := s.horizon.cursors[name]
	if c == nil {
		c = &cursor{blocked: map[*entry]struct{}{}}
		c.ListQuery = commit.ListQuery{Kind: kind, State: wire.ReminderState, Lists: []string{index}, Order: math.MinInt64, Size: pageSize}
		if strings.HasPrefix(index, recurringIndex) && s.loadsLazily(kind, index) {
			c.scan = &scan{method: templateEntryOf(kind, index).Method, done: time.Now().Unix()}
			s.horizon.advanced = true
		}

		s.horizon.cursors[name] = c
	}

	return c
}

// limit returns the last second of an index that is fetched. Calls are not fetched ahead of time, because they could then not be
// postponed by less than the lookahead.
func (h *horizon) limit(index string) int64 {
	if hasCalls(index) {
		return h.at - lookahead
	}
	return h.at
}

// isPastLimit reports whether a row is after the limit of its index. If so, it lowers h.first, so that the row is fetched in time.
// The loop fetches lookahead/2 before h.first (untilFetch). For a call, h.first is later by that much, so the call is fetched
// when it is due.
func (h *horizon) isPastLimit(index string, order int64) bool {
	limit := h.limit(index)
	if order > limit {
		h.first = min(h.first, order+(h.at-limit)/2)
		h.postponed = h.postponed || strings.HasPrefix(index, callIndex)
	}

	return order > limit
}

// staysUnloaded reports whether a one-shot reminder, a delayed call or a postponed call is left in the ledger.
func (s *Service) staysUnloaded(grain wire.ID, r wire.Reminder) bool {
	if r.Schedule.At.IsZero() && r.Schedule.In == 0 {
		return false
	}
	m := rowOf(r)
	return !strings.HasPrefix(m.List, recurringIndex) && s.loadsLazily(grain.Kind(), m.List) && s.horizon.isPastLimit(m.List, m.Order)
}

// admits reports whether a new entry is loaded into memory now. A durable call must not overtake the calls that wait for
// capacity. So if its index is full, admits pauses the index's cursor and moves it back to the new call, to fetch it later. fetcher
// is the cursor that found the entry, or nil. s.mu is held.
func (s *Service) admits(e *entry, fetcher *cursor) bool {
	c := e.cursor
	// Only a durable call whose index is loaded lazily can be refused. A call for which the slot's progress stores failed attempts
	// is admitted, so that their count is kept. So is a call that its own cursor fetches, because advance has checked the
	// capacity.
	if _, hasAttempts := e.slot.tickAttempts[e.name()]; hasAttempts || !e.Post || c == nil || c == fetcher || !c.paused && c.load() < maxFetched {
		return true
	}

	c.paused = true
	if e.row.Order < c.Order || e.row.Order == c.Order && e.grain.Key() < c.Key {
		c.Order, c.Key = e.row.Order, e.grain.Key()
	}

	return false
}

// weight is how much capacity an entry takes: one, and one more for each 4 KiB of arguments.
func (e *entry) weight() int { return 1 + len(e.Args)>>12 }

// reserveCapacity counts a new entry against the capacity of its index, if it is a call or its own cursor has fetched it. s.mu is
// held.
func (e *entry) reserveCapacity(fetcher *cursor) {
	e.fetched = e.cursor != nil && e.heapIndex >= 0 && (e.Post || e.cursor == fetcher)
	if e.fetched {
		e.cursor.waiting += e.weight()
	}
}

// releaseCapacity stops counting an entry against the capacity of its index. s.mu is held.
func (e *entry) releaseCapacity() {
	c := e.cursor
	if c == nil {
		return
	}

	if e.fetched {
		c.waiting = c.waiting - e.weight()
		e.fetched = false
	}

	if _, blocked := c.blocked[e]; blocked {
		delete(c.blocked, e)
		c.blockedLoad -= e.weight()
	}
}

// load is the capacity that the index's entries use. Blocked calls have a capacity of their own, so only their excess counts, which
// is about to be postponed. s.mu is held.
func (c *cursor) load() int { return c.waiting + max(0, c.blockedLoad-maxFetched) }

func (s *Service) loadOf(c *cursor) int {
	s.mu.Lock()
	defer s.mu.Unlock()

	if c.scan != nil { // reminders that wait for their confirmation (confirm.go) cannot leave memory
		return c.load() + max(0, len(s.toConfirm)-maxFetched)
	}

	return c.load()
}

func (s *Service) mayResume(c *cursor) bool { return s.loadOf(c) <= maxFetched/2 }

// untilFetch returns for how long fetch has nothing to do, unless a change is reported.
func (s *Service) untilFetch() time.Duration {
	for _, c := range s.horizon.cursors {
		if c.scan == nil && c.paused && s.mayResume(c) {
			return 0
		}
	}

	now := time.Now()
	return time.Unix(min(s.horizon.first-lookahead/2, now.Unix()+3600), 0).Sub(now)
}

// rewind moves all cursors back to the start, because this silo may serve other grains now. The ticks of those grains may be
// overdue, and must not wait for capacity behind ticks that are not due yet. So the latter stop counting against the capacity.
func (s *Service) rewind() {
	now := time.Now()
	for kind := range s.Kinds {
		for _, l := range s.indexesOf(kind) {
			s.cursorOf(kind, l.List)
		}
	}

	for _, c := range s.horizon.cursors {
		c.Order, c.Key = math.MinInt64, ""
		if c.scan != nil {
			c.paused, *c.scan = false, scan{method: c.scan.method, until: now.Unix() + 1}
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, sl := range s.slots {
		// The scans restart, so the times up to which they have loaded ticks (their watermarks) become the progress that the slot
		// starts from.
		if !sl.partial {
			sl.progress = sl.baseProgress(now)
			sl.partial = true
			sl.scanWatermarks = nil
		}
	}

	s.partial = slices.Collect(maps.Values(s.slots))
	for _, q := range s.queues {
		for _, e := range q.entries {
			if !e.Post && e.next.After(now) {
				e.releaseCapacity()
			}
		}
	}
}

// fetch continues to read the indexes that are loaded lazily or, if lazy is false, the other indexes. It skips the indexes that are
// read by periodic scans.
func (s *Service) fetch(lazy bool) {
	for kind := range s.Kinds {
		for _, l := range s.indexesOf(kind) {
			if c := s.cursorOf(kind, l.List); c.scan == nil && s.loadsLazily(kind, l.List) == lazy {
				s.advance(c, lazy)
			}
		}
	}
}

// fetchLazy fetches the ticks that the horizon has reached.
func (s *Service) fetchLazy() {
	s.horizon.first = math.MaxInt64
	for _, c := range s.horizon.cursors {
		c.paused = c.paused && c.scan != nil // advance pauses it again if need be; its index may be gone
	}
	s.fetch(true)
}

// advance continues to read an index: up to the horizon if it is loaded lazily, and otherwise to its end.
func (s *Service) advance(c *cursor, lazy bool) {
	for more := true; more; {
		c.paused = lazy && s.loadOf(c) >= maxFetched
		if c.paused {
			return
		}

		page, _ := s.source.list(c.ListQuery) // a failed read loses no tick: see source
		for _, listed := range page.States {
			if lazy && s.horizon.isPastLimit(c.Lists[0], listed.Order) {
				page.More = false
				break
			}

			c.paused = lazy && s.loadOf(c) >= maxFetched
			if c.paused { // one grain may add 1,024 calls
				return
			}

			c.After(listed)
			id := wire.NewID(c.Kind, listed.Key)
			if _, isLocal := s.Holds(id); isLocal && !s.hasEntry(id, c.Lists[0], listed.Order) {
				s.refresh(id, c)
			}
		}

		more = page.More
	}

	c.Order, c.Key = s.horizon.limit(c.Lists[0])+1, "" // otherwise the next read would scan all deleted rows again
}

// hasEntry reports whether all the work of a grain's row is in memory. Change notifications then keep it current.
func (s *Service) hasEntry(grain wire.ID, index string, order int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.byOwner[grain], func(e *entry) bool { return e.row.Order == order && e.row.List == index && !e.partlyLoaded })
}
