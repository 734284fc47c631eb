package reminder

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

type place struct {
	kind string
	slot int
}

// slot is a part of the key space with reminders that this silo serves.
type slot struct {
	progress
	grain    wire.ID // one of the slot's
	token    uint64
	version  commit.Attempt // of the progress in the ledger
	entries  map[*entry]struct{}
	dirty    bool
	frozen   *progress // when the silo ceased to serve it; for its next holder
	frozenAt time.Time
	partial  bool // reminders that recur may still be unread
}

// mostTried bounds for how many durable calls of a slot the ledger has the number of tries. The others count anew after a move.
const mostTried = 2048

// unheard is how long the holder of a slot may not know of a reminder: its replica lags, or the slot is sealed.
const unheard = 10 * time.Second

// covers says whether upTo holds for a reminder. It does not for one that was set just before: that is named if it has ticked.
func (p *progress) covers(e *entry) bool { return p.upTo.Sub(e.Set) > unheard }

// undelivered is what the ledger is to know: that everything was delivered up to now, except what waits or runs. A partial
// slot cannot know that. It adds what has happened here to the progress that it began with.
func (o *slot) undelivered(now time.Time) progress {
	p := progress{upTo: now, after: map[name]time.Time{}}
	if o.partial {
		p.upTo, p.tries = o.upTo, maps.Clone(o.tries)
		maps.Copy(p.after, o.after)
	}
	for e := range o.entries {
		_, single := e.plan.(once)
		if single && (e.try == 0 || len(p.tries) >= mostTried) { // it is there until it was delivered
			continue
		}
		differs := !e.due.After(now)
		if o.partial {
			differs = e.named || e.after.After(e.Set) && e.after.After(p.upTo)
		}
		if e.busy || e.try > 0 || differs || !p.covers(e) && e.after.After(e.Set) {
			delete(p.tries, e.name())
			p.after[e.name()], e.named = e.after, true
			t := tries{count: e.try}
			if !single {
				t.due, t.missed = e.due, e.missed
			}
			p.tried(e.name(), t)
		}
	}
	return p
}

// freeze keeps what is undelivered when the silo serves the slot no more: its entries go.
func (o *slot) freeze(now time.Time) {
	if o.frozen == nil {
		p := o.undelivered(now)
		o.frozen, o.frozenAt = &p, now
	}
}

// delivered says that a method has returned which ran when the slot was frozen.
func (o *slot) delivered(e *entry, tick wire.Tick) {
	if o.frozen == nil {
		return
	}
	delete(o.frozen.tries, e.name())
	next := e.plan.next(tick.Due)
	isLast := !tick.Due.After(o.frozen.upTo) && (next.IsZero() || next.After(o.frozen.upTo))
	if isLast && (next.IsZero() || o.frozen.covers(e)) {
		delete(o.frozen.after, e.name())
	} else {
		o.frozen.after[e.name()] = tick.Due
	}
}
