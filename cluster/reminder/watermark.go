package reminder

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file decides which ticks of recurring reminders count as delivered, according to a progress record (progress.go). The record
// has one time for the whole slot, and watermarks for the parts of an index that a periodic scan (scan.go) has already passed while
// the scan is behind schedule. Both apply only to reminders that their writer, the silo that stored the progress, knew. The field
// writerKnownUpTo is the time up to which the writer had seen all commits, and the writer knew the reminders that were set more
// than maxCommitDelay before that time. Slots use these rules to build their progress, and initEntry uses them to find the first
// tick of a reminder that it loads.
//
// An entry is a reminder in memory, and its field Set is when the reminder was set. An exception gives one reminder a time of its
// own in the record. An unconfirmed reminder (confirm.go) is covered only by an exception. A slot is partial while its reminders
// are still being loaded.

// watermark records that the ticks of a method were delivered up to upTo, for the reminders before the scan position (order, key)
// in its index. Its writer knew all reminders that were committed by the time in the field writerKnownUpTo. A progress record has
// watermarks while a scan is behind schedule. Earlier releases skip watermarks, and repeat those ticks.
type watermark struct {
	method          uint32    `pb:"1,cast"`
	order           int64     `pb:"2,zigzag"`
	key             string    `pb:"3"`
	upTo            time.Time `pb:"4"`
	writerKnownUpTo time.Time `pb:"5"`
}

// wholeIndex is a sort key that sorts after all rows.
const wholeIndex = math.MaxInt64

func (c watermark) compare(order int64, key string) int {
	return cmp.Or(cmp.Compare(c.order, order), cmp.Compare(c.key, key))
}

// includes reports whether c covers everything that o covers.
func (c watermark) includes(o watermark) bool {
	return c.method == o.method && c.compare(o.order, o.key) >= 0 && !c.upTo.Before(o.upTo) && !c.writerKnownUpTo.Before(o.writerKnownUpTo)
}

// slotWideWatermark returns the slot-wide time of a progress record, which applies to all methods, as a watermark for one method.
func (p *progress) slotWideWatermark(method uint32) watermark {
	c := watermark{method: method, order: wholeIndex, upTo: p.upTo, writerKnownUpTo: p.writerKnownUpTo}
	if c.writerKnownUpTo.IsZero() { // written by an earlier release
		c.writerKnownUpTo = p.upTo
	}
	return c
}

// add adds a watermark, unless the progress already covers it.
func (p *progress) add(c watermark) {
	if !c.upTo.IsZero() && !p.slotWideWatermark(c.method).includes(c) && !slices.ContainsFunc(p.watermarks, func(o watermark) bool { return o.includes(c) }) {
		p.watermarks = append(slices.DeleteFunc(slices.Clone(p.watermarks), c.includes), c)
	}
}

// maxCommitDelay is how long a progress record assumes that a reminder may take from its Set to its commit. A reminder that takes
// longer is protected by other means: see confirm.go and recent.go.
const maxCommitDelay = 10 * time.Second

// isKnownAt reports whether a silo that has seen all commits up to knownUpTo knows the reminder of e.
func isKnownAt(knownUpTo time.Time, e *entry) bool { return knownUpTo.Sub(e.Set) > maxCommitDelay }

// covered returns the time up to which the ticks of a reminder were delivered, if the progress has no exception for it. The
// slot-wide time and each watermark count only if their writer knew the reminder. A watermark must also be for its method, and
// lie after it in the index. If nothing counts, no tick was delivered, and the result is the time at which the reminder was set.
func (p *progress) covered(e *entry) time.Time {
	deliveredUpTo := e.Set
	if e.unconfirmed {
		return deliveredUpTo
	}

	if isKnownAt(p.slotWideWatermark(0).writerKnownUpTo, e) {
		deliveredUpTo = later(deliveredUpTo, p.upTo)
	}

	for _, c := range p.watermarks {
		if c.method == e.Method && c.compare(e.row.Order, e.grain.Key()) > 0 && isKnownAt(c.writerKnownUpTo, e) {
			deliveredUpTo = later(deliveredUpTo, c.upTo)
		}
	}

	return deliveredUpTo
}

// implies reports whether the progress needs no exception for a reminder whose ticks were delivered up to deliveredUpTo, and
// whose next tick is at due. That tick must also be after upTo, because earlier releases apply upTo to all reminders.
func (p *progress) implies(e *entry, deliveredUpTo, due time.Time) bool {
	covered := p.covered(e)
	return !deliveredUpTo.After(covered) && (due.IsZero() || due.After(later(covered, p.upTo)))
}

// baseProgress returns the progress of the slot's reminders that are not in memory. Its time is the earliest of the slot's
// scan watermarks, capped at now. Each scan watermark that goes further becomes a watermark of the result. While the slot is
// partial, or an index is in its first scan, the scan watermarks prove nothing for the whole slot. They are then added to the
// progress with which the slot began.
func (sl *slot) baseProgress(now time.Time) progress {
	knownUpTo := earlier(sl.knownUpTo, now)
	p := progress{upTo: now, writerKnownUpTo: knownUpTo}
	for _, c := range sl.scanWatermarks {
		p.upTo = earlier(p.upTo, c.upTo)
	}

	if sl.partial || p.upTo.IsZero() {
		p = progress{upTo: sl.upTo, writerKnownUpTo: sl.writerKnownUpTo, watermarks: sl.watermarks}
	}

	for _, c := range sl.scanWatermarks {
		c.upTo = earlier(c.upTo, now)
		c.writerKnownUpTo = knownUpTo
		p.add(c)
	}

	return p
}

// startCatchUp catches up with the ledger in the background, and then advances knownUpTo, the time up to which this silo knows
// all commits. A progress record covers a reminder only once that time is maxCommitDelay after the reminder's Set, and until then the
// reminder cannot leave memory. So startCatchUp acts only while the most recently set reminder that has ticked (Service.newestUncoveredSet)
// is not covered.
func (s *Service) startCatchUp() {
	s.mu.Lock()
	isNeeded := !s.newestUncoveredSet.IsZero() && s.horizon.knownUpTo.Sub(s.newestUncoveredSet) <= maxCommitDelay
	s.mu.Unlock()

	if !isNeeded || !s.catchingUp.CompareAndSwap(false, true) {
		return
	}

	s.running.Go(func() {
		defer s.catchingUp.Store(false)

		ctx, cancel := context.WithTimeout(s.lifetime, maxBackoff)
		defer cancel()

		if now := time.Now(); s.catchUp(ctx) == nil {
			faults.Pause("reminders/caught-up-with-ledger")
			s.changes.knownUpTo.Store(&now)
		}
	})
}

// catchUp returns once the service has been notified of everything that was committed before the call. A leader with an old
// format reports no position, and catchUp then does not wait.
func (s *Service) catchUp(ctx context.Context) error {
	if r, ok := s.source.(*remote); ok {
		return r.catchUp(ctx)
	}

	pos, err := s.leaderPosition(ctx)
	if err != nil {
		return err
	}

	return s.Applied(ctx, pos)
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
