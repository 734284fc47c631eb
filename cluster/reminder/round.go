package reminder

import (
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A reminder that recurs sleeps between its ticks. Only its first writes a state, so its list cannot be in the order of time. Its cursor
// goes through it in rounds. Each fetches the ticks of a span of time, and jumps over the schedules and phases that have none.
// The first round after a change of the membership cannot jump: it compares each mark with the progress of its slot.

// pagesAtOnce is how many pages a cursor reads before the service sees to other work.
const pagesAtOnce = 128

// round is the state of such a cursor. Its times are seconds of Unix.
type round struct {
	method uint32
	done   int64 // all ticks before it were fetched; 0 in the first round
	until  int64 // those before it were fetched behind the cursor; 0 between rounds
	first  int64 // between rounds, no tick sleeps that is due sooner
	failed bool  // to read its last page

	// A round counts its ticks first, and shortens its span if they do not fit. Or it might pause for late ones before early ones.
	counts  map[int64]int // by second; nil once it fetches
	counted int

	crontab string // the last that it has read
	plan    plan
}

// untilRound returns for how long turn has nothing to do for any cursor.
func (s *Service) untilRound() time.Duration {
	now := time.Now()
	next := now.Unix() + 3600
	for _, c := range s.horizon.cursors {
		switch r := c.round; {
		case r == nil || c.paused && !s.mayResume(c):
		case r.failed:
			next = min(next, now.Unix()+1)
		case r.until != 0:
			return 0
		default:
			next = min(next, max(r.done, r.first)-ahead/2)
		}
	}
	return time.Unix(next, 0).Sub(now)
}

// turn goes on with the rounds of a cursor.
func (s *Service) turn(c *cursor) {
	r := c.round
	for pages := 0; pages < pagesAtOnce && (!c.paused || s.mayResume(c)); pages++ {
		now := time.Now().Unix()
		if r.until == 0 && r.done > now+ahead/2 {
			return
		}
		s.horizon.advanced = true
		if r.until == 0 {
			if r.done = max(r.done, min(r.first, now+ahead)); r.done > now+ahead/2 {
				return
			}
			r.until, r.counts, r.counted = now+ahead, map[int64]int{}, 0
		}
		page, err := s.source.list(c.ListQuery)
		if r.failed = err != nil; r.failed {
			return
		}
		if s.walk(c, page.States, now); c.paused || page.More {
			continue
		}
		if c.Order, c.Key = math.MinInt64, ""; r.counts != nil {
			r.counts, r.first = nil, math.MaxInt64
		} else {
			r.done, r.until = r.until, 0
		}
	}
}

// walk moves a cursor through a page, or beyond it.
func (s *Service) walk(c *cursor, page []commit.Listed, now int64) {
	r := c.round
	c.paused = false
	for _, listed := range page {
		if listed.Order < c.Order {
			continue
		}
		due, jump := r.look(listed)
		if due >= r.until {
			if r.first = min(r.first, due); jump > listed.Order {
				c.Order, c.Key = jump, ""
			} else {
				c.After(listed)
			}
			continue
		}
		r.first = min(r.first, r.until) // its tick after this one is not known
		switch id := wire.NewID(c.Kind, listed.Key); {
		case !s.lacks(c, id, listed):
		case r.counts == nil:
			if c.paused = s.loadOf(c) >= mostFetched; c.paused {
				return
			}
			s.refresh(id, c)
		case !r.count(due, now):
			c.Order = math.MaxInt64
			return
		}
		c.After(listed)
	}
}

// look returns a second from r.done on, before which a mark has no tick. If jump is greater than its order, that also holds for
// the marks that follow it before that order.
func (r *round) look(listed commit.Listed) (due, jump int64) {
	if r.done == 0 {
		return 0, listed.Order
	}
	if period := listed.Order >> phaseBits; period > 0 {
		start := period<<phaseBits | modulo(r.done, period)
		if due = r.done + modulo(listed.Order-start, period); listed.Order < start {
			return due, start
		}
		return due, (period + 1) << phaseBits
	}
	p, _ := r.planOf(listed)
	if _, shared := p.(fields); shared {
		listed.Order++
	}
	return secondAfter(p, justBefore(r.done)), listed.Order
}

// planOf returns the plan of a mark, and what its brief has of the reminder.
func (r *round) planOf(listed commit.Listed) (plan, wire.Reminder) {
	all, _ := wire.ReminderCodec.Decode([]byte(listed.Brief)) // markOf has made it
	when, set := all[0].Schedule, all[0].Set
	if _, shared := r.plan.(fields); !shared || when.Cron != r.crontab {
		r.crontab = when.Cron
		if r.plan, _ = planOf(when, set); r.plan == nil {
			r.plan = unread{}
		}
	}
	return r.plan, all[0]
}

// lacks says whether this silo has to fetch a reminder that may tick in the round.
func (s *Service) lacks(c *cursor, id wire.ID, listed commit.Listed) bool {
	r := c.round
	grant, here := s.Holds(id)
	if !here || s.hasEntry(id, c.Lists[0], listed.Order) {
		return false
	}
	if r.done != 0 {
		return true
	}
	p, brief := r.planOf(listed)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := entry{Reminder: wire.Reminder{Method: r.method, Set: brief.Set}, grain: id, mark: commit.Mark{Order: listed.Order}}
	e.unconfirmed = isUnconfirmed(brief)
	after := e.Set
	if o := s.slotOf(id, grant); !o.newcomers.isNew(&e) {
		after = o.covered(&e)
	}
	return secondAfter(p, after) < r.until
}

// count notes a tick. It returns false if the span is too full, and cannot get shorter.
func (r *round) count(due, now int64) bool {
	r.counts[due]++
	for r.counted++; r.counted > mostFetched && r.until > max(r.done, now)+1; {
		r.until--
		r.counted -= r.counts[r.until]
	}
	return r.counted <= mostFetched
}

// reach returns how far a cursor has fetched the ticks of its list: of all, and of those behind it.
func (c *cursor) reach() []claim {
	r := c.round
	all := []claim{{method: r.method, order: wholeList}}
	if r.done != 0 {
		all[0].upTo = justBefore(r.done)
	}
	if r.until != 0 && r.counts == nil {
		all = append(all, claim{method: r.method, order: c.Order, key: c.Key, upTo: justBefore(r.until)})
	}
	return all
}

func justBefore(second int64) time.Time { return time.Unix(second, -1) }

// secondAfter returns that of the next tick.
func secondAfter(p plan, t time.Time) int64 {
	if next := p.next(t); !next.IsZero() {
		return next.Unix()
	}
	return math.MaxInt64
}

// rest notes that a reminder which recurs waits for its next tick. s.mu is held.
func (s *Service) rest(e *entry) {
	if e.after.After(e.Set) && !knows(e.slot.current, e) {
		s.youngest = later(s.youngest, e.Set)
	}
	if e.after.After(e.Set) && e.unconfirmed {
		s.toConfirm[e] = struct{}{}
	}
	if e.list != nil && time.Until(e.due) > ahead*time.Second {
		s.resting[e] = struct{}{}
	}
}

// evict drops the resting entries that the progress of their slots would bring back as they are.
func (s *Service) evict() {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for e := range s.resting {
		r := e.list.round // it is beyond the horizon if learn was slow
		if e.due.Unix() < max(s.horizon.at+2, r.done, r.until) || e.place < 0 || e.try > 0 || e.missed > 0 || e.failed > 0 {
			delete(s.resting, e)
			continue
		}
		if p := e.slot.claimed(now); e.slot.partial || !p.implies(e, e.after, e.due) {
			continue
		}
		r.first = min(r.first, e.due.Unix())
		s.drop(e)
		s.hold(e.grain, slices.DeleteFunc(s.held[e.grain], func(other *entry) bool { return other == e }))
	}
}
