package reminder

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file decides which ticks of recurring reminders count as delivered, according to a progress (progress.go). A progress has
// one time for the whole slot, and claims for the parts of a list that a round (round.go) has already passed while it is behind
// schedule. Both apply only to reminders that their writer, the silo that stored the progress, knew. The field writerKnownUpTo is
// the time up to which the writer had seen all commits, and the writer knew the reminders that were set more than maxCommitDelay
// before that time. Slots use these rules to build their progress, and adopt uses them to find the first tick of a reminder that
// it loads.

// claim records that the ticks of a method were delivered up to upTo, for the reminders before the position (order, key) in its
// list. Its writer knew all reminders that were committed by the time in the field writerKnownUpTo. A progress has claims while a round
// is late. Earlier releases skip claims, and repeat those ticks.
type claim struct {
	method          uint32    `pb:"1,cast"`
	order           int64     `pb:"2,zigzag"`
	key             string    `pb:"3"`
	upTo            time.Time `pb:"4"`
	writerKnownUpTo time.Time `pb:"5"`
}

// wholeList is an order that sorts after all rows.
const wholeList = math.MaxInt64

func (c claim) compare(order int64, key string) int {
	return cmp.Or(cmp.Compare(c.order, order), cmp.Compare(c.key, key))
}

// includes reports whether c covers everything that o covers.
func (c claim) includes(o claim) bool {
	return c.method == o.method && c.compare(o.order, o.key) >= 0 && !c.upTo.Before(o.upTo) && !c.writerKnownUpTo.Before(o.writerKnownUpTo)
}

// slotWideClaim returns the slot-wide time of a progress, which applies to all methods, as a claim for one method.
func (p *progress) slotWideClaim(method uint32) claim {
	c := claim{method: method, order: wholeList, upTo: p.upTo, writerKnownUpTo: p.writerKnownUpTo}
	if c.writerKnownUpTo.IsZero() { // written by an earlier release
		c.writerKnownUpTo = p.upTo
	}
	return c
}

// add adds a claim, unless the progress already covers it.
func (p *progress) add(c claim) {
	if !c.upTo.IsZero() && !p.slotWideClaim(c.method).includes(c) && !slices.ContainsFunc(p.claims, func(o claim) bool { return o.includes(c) }) {
		p.claims = append(slices.DeleteFunc(slices.Clone(p.claims), c.includes), c)
	}
}

// maxCommitDelay is how long a progress assumes that a reminder may take from its Set to its commit. A reminder that takes
// longer is protected by other means: see confirm.go and newcomers.go.
const maxCommitDelay = 10 * time.Second

// isKnownAt reports whether a silo that has seen all commits up to knownUpTo knows the reminder of e.
func isKnownAt(knownUpTo time.Time, e *entry) bool { return knownUpTo.Sub(e.Set) > maxCommitDelay }

// covered returns the time up to which the ticks of a reminder were delivered, if the progress has no exception for it. The
// slot-wide time and each claim count only if their writer knew the reminder. A claim must also be for its method, and lie after it
// in the list. If nothing counts, no tick was delivered, and the result is the time at which the reminder was set.
func (p *progress) covered(e *entry) time.Time {
	deliveredUpTo := e.Set
	if e.unconfirmed {
		return deliveredUpTo
	}

	if isKnownAt(p.slotWideClaim(0).writerKnownUpTo, e) {
		deliveredUpTo = later(deliveredUpTo, p.upTo)
	}

	for _, c := range p.claims {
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

// baseProgress returns the progress of the slot's reminders that are not in memory. Its time is the earliest in the slot's
// coverage, capped at now. Each part of the coverage that goes further becomes a claim. While the slot is partial, or a list is
// in its first round, the coverage proves nothing for the whole slot. The claims are then added to the progress with which the
// slot began.
func (sl *slot) baseProgress(now time.Time) progress {
	knownUpTo := earlier(sl.knownUpTo, now)
	p := progress{upTo: now, writerKnownUpTo: knownUpTo}
	for _, c := range sl.coverage {
		p.upTo = earlier(p.upTo, c.upTo)
	}

	if sl.partial || p.upTo.IsZero() {
		p = progress{upTo: sl.upTo, writerKnownUpTo: sl.writerKnownUpTo, claims: sl.claims}
	}

	for _, c := range sl.coverage {
		c.upTo = earlier(c.upTo, now)
		c.writerKnownUpTo = knownUpTo
		p.add(c)
	}

	return p
}

// startCatchUp catches up with the ledger in the background, and then advances knownUpTo, the time up to which this silo knows
// all commits. A progress covers a reminder only once that time is maxCommitDelay after the reminder's Set, and until then the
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
