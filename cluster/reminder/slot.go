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
	partial  bool // the reminders that its progress names, and those that never sleep, may still be unread

	newcomers *newcomers

	// These change only while the silo serves the slot.
	reach    []claim   // of the rounds of its kind; nil while it is partial
	current  time.Time // all its reminders that were committed by then are known
	claiming bool      // its last note has claims
}

// mostTried bounds for how many durable calls of a slot the ledger has the number of tries. The others count anew after a move.
const mostTried = 2048

// undelivered is what the ledger is to know: what is claimed, and the entries for which that is not true.
func (o *slot) undelivered(now time.Time) progress {
	p := o.claimed(now)
	p.after, p.tries = map[name]time.Time{}, maps.Clone(o.tries)
	maps.Copy(p.after, o.after)
	for e := range o.entries {
		_, single := e.plan.(once)
		if single && (e.try == 0 || len(p.tries) >= mostTried) { // it is there until it was delivered
			continue
		}
		if e.busy || e.try > 0 || o.partial && e.named || !p.implies(e, e.after, e.due) {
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
	if o.frozen.implies(e, tick.Due, e.plan.next(tick.Due)) {
		delete(o.frozen.after, e.name())
	} else {
		o.frozen.after[e.name()] = tick.Due
	}
}
