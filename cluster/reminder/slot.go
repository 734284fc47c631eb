package reminder

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file holds a silo's state of one slot that it serves, and builds the slot's progress from that state. Service.mu guards
// all of it. A slot is partial from the time it moves to this silo, or the membership changes, until completeSlots. It is frozen
// when the silo loses it: the progress of that moment is kept, because the entries then leave memory.
//
// The progress records which ticks were delivered: up to a slot-wide time, up to later times (watermarks) for parts of an index,
// and up to individual times for the reminders that are its exceptions (progress.go). An entry is a reminder or a durable call in
// memory. The holder of a slot is the silo that serves it.

// slotKey identifies a slot. Each kind has its own progress for it.
type slotKey struct {
	kind string
	slot int
}

// slot is a part of the key space with reminders that this silo serves. The embedded progress is the starting point for this
// silo's deliveries. Its exceptions and attempt counts are dropped when the slot is complete, because the entries hold them from
// then on.
type slot struct {
	progress
	grain    wire.ID        // any one grain of the slot
	token    uint64         // the fencing token under which this silo serves it
	version  commit.Attempt // of the progress in the ledger
	entries  map[*entry]struct{}
	dirty    bool      // its progress has to be written
	frozen   *progress // its progress when the silo ceased to serve it; for its next holder
	frozenAt time.Time
	partial  bool // the reminders with exceptions, and those that are not loaded lazily, may still be unread

	recentReminders *recentReminders

	// These change only while the silo serves the slot.
	scanWatermarks []watermark // how far the scans of its kind have loaded ticks; nil while the slot is partial
	knownUpTo      time.Time   // all its reminders that were committed by then are known
	hasWatermarks  bool        // its last written progress has watermarks
}

// maxStoredAttemptCounts limits for how many durable calls of a slot the ledger stores the number of attempts. The other calls
// restart their count after the slot moves.
const maxStoredAttemptCounts = 2048

// progressToStore returns baseProgress, with an exception for each entry that needs one. An entry needs one if its attempt is in
// flight or has failed, or if baseProgress does not imply how far its ticks were delivered. A partial slot also keeps the
// exceptions that it started from. A one-shot reminder stays stored until it is delivered, so its exception only keeps the count
// of its attempts.
func (sl *slot) progressToStore(now time.Time) progress {
	p := sl.baseProgress(now)
	p.exceptionUpTo, p.tickAttempts = map[name]time.Time{}, maps.Clone(sl.tickAttempts)
	maps.Copy(p.exceptionUpTo, sl.exceptionUpTo)

	for e := range sl.entries {
		_, isOneShot := e.tickSchedule.(oneShotSchedule)
		if isOneShot && (e.failedAttempts == 0 || len(p.tickAttempts) >= maxStoredAttemptCounts) {
			continue
		}

		if e.busy || e.failedAttempts > 0 || sl.partial && e.mayHaveException || !p.implies(e, e.deliveredUpTo, e.due) {
			delete(p.tickAttempts, e.name())
			p.exceptionUpTo[e.name()] = e.deliveredUpTo
			e.mayHaveException = true
			t := tickAttempts{count: e.failedAttempts}
			if !isOneShot {
				t.due = e.due
				t.missed = e.missed
			}

			p.setAttempts(e.name(), t)
		}
	}

	return p
}

// freeze keeps the progress of a slot that the silo no longer serves, before its entries are dropped.
func (sl *slot) freeze(now time.Time) {
	if sl.frozen == nil {
		p := sl.progressToStore(now)
		sl.frozen = &p
		sl.frozenAt = now
	}
}

// recordDelivery records a tick in the frozen progress, if its method was still running when the slot was frozen.
func (sl *slot) recordDelivery(e *entry, tick wire.Tick) {
	if sl.frozen == nil {
		return
	}

	delete(sl.frozen.tickAttempts, e.name())
	if sl.frozen.implies(e, tick.Due, e.tickSchedule.next(tick.Due)) {
		delete(sl.frozen.exceptionUpTo, e.name())
	} else {
		sl.frozen.exceptionUpTo[e.name()] = tick.Due
	}
}
