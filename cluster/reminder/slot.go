package reminder

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has what a silo knows of one slot that it serves, and makes the slot's progress from that. Service.mu guards all
// of it. A slot is partial from when it comes to this silo, or the membership changes, until completeSlots. It is frozen
// when the silo loses it: the progress of that moment is kept, because the entries then leave memory.

// slotKey identifies a slot. Each kind has its own progress for it.
type slotKey struct {
	kind string
	slot int
}

// slot is a part of the key space with reminders that this silo serves. The embedded progress is the one that it has started
// from. Its exceptions and tries are dropped when the slot is complete, because the entries have them then.
type slot struct {
	progress
	grain    wire.ID        // one of the slot's
	token    uint64         // the fencing token under which this silo serves it
	version  commit.Attempt // of the progress in the ledger
	entries  map[*entry]struct{}
	dirty    bool      // its progress has to be written
	frozen   *progress // its progress when the silo ceased to serve it; for its next holder
	frozenAt time.Time
	partial  bool // the reminders with exceptions, and those that never sleep, may still be unread

	newcomers *newcomers

	// These change only while the silo serves the slot.
	reach    []claim   // of the rounds of its kind; nil while it is partial
	current  time.Time // all its reminders that were committed by then are known
	claiming bool      // its last note has claims
}

// mostTried bounds for how many durable calls of a slot the ledger has the number of tries. The others count anew after a move.
const mostTried = 2048

// undelivered returns the progress to store: that of claimed, with an exception for each entry that needs one. An entry does
// if its try is under way or has failed, or if claimed does not say how far its ticks are. A partial slot also keeps the
// exceptions that it has started from. A single tick stays stored until it is delivered, so its exception only keeps the
// count of its tries.
func (o *slot) undelivered(now time.Time) progress {
	p := o.claimed(now)
	p.after, p.tries = map[name]time.Time{}, maps.Clone(o.tries)
	maps.Copy(p.after, o.after)

	for e := range o.entries {
		_, single := e.plan.(once)
		if single && (e.try == 0 || len(p.tries) >= mostTried) {
			continue
		}

		if e.busy || e.try > 0 || o.partial && e.named || !p.implies(e, e.after, e.due) {
			delete(p.tries, e.name())
			p.after[e.name()] = e.after
			e.named = true
			t := tries{count: e.try}
			if !single {
				t.due = e.due
				t.missed = e.missed
			}

			p.tried(e.name(), t)
		}
	}

	return p
}

// freeze keeps the progress of a slot that the silo no longer serves, before its entries are dropped.
func (o *slot) freeze(now time.Time) {
	if o.frozen == nil {
		p := o.undelivered(now)
		o.frozen = &p
		o.frozenAt = now
	}
}

// delivered enters a tick in the frozen progress, if its method was still running when the slot was frozen.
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
