package reminder

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file decides which ticks of recurring reminders count as delivered, according to a progress (progress.go). A progress
// has one time for the whole slot, and claims for the parts of a list that a late round has already passed. Both hold only
// for reminders that their writer knew: those that were set more than commitAllowance before the time heard. Slots use this
// to make their notes, and adopt to find the first tick of a reminder that it loads.

// claim says that the ticks of a method were delivered up to upTo, for the reminders before the position (order, key) in its
// list. Its writer knew all reminders that were committed by heard. A progress has claims while a round is late. Earlier
// releases skip claims, and repeat those ticks.
type claim struct {
	method uint32    `pb:"1,cast"`
	order  int64     `pb:"2,zigzag"`
	key    string    `pb:"3"`
	upTo   time.Time `pb:"4"`
	heard  time.Time `pb:"5"`
}

// wholeList is an order after all marks.
const wholeList = math.MaxInt64

func (c claim) compare(order int64, key string) int {
	return cmp.Or(cmp.Compare(c.order, order), cmp.Compare(c.key, key))
}

// includes says whether c says at least as much as o.
func (c claim) includes(o claim) bool {
	return c.method == o.method && c.compare(o.order, o.key) >= 0 && !c.upTo.Before(o.upTo) && !c.heard.Before(o.heard)
}

// general returns what a progress says of all methods, as a claim for one.
func (p *progress) general(method uint32) claim {
	c := claim{method: method, order: wholeList, upTo: p.upTo, heard: p.heard}
	if c.heard.IsZero() { // an earlier release has noted it
		c.heard = p.upTo
	}
	return c
}

// add adds a claim if it says something new.
func (p *progress) add(c claim) {
	if !c.upTo.IsZero() && !p.general(c.method).includes(c) && !slices.ContainsFunc(p.claims, func(o claim) bool { return o.includes(c) }) {
		p.claims = append(slices.DeleteFunc(slices.Clone(p.claims), c.includes), c)
	}
}

// commitAllowance is the time that a progress allows a reminder from its Set to its commit. A reminder that takes longer is
// protected otherwise: see confirm.go and newcomers.go.
const commitAllowance = 10 * time.Second

// knows says whether a silo knows a reminder, if it has heard of all commits up to a time.
func knows(heard time.Time, e *entry) bool { return heard.Sub(e.Set) > commitAllowance }

// covered returns up to when the ticks of a reminder were delivered, if the progress has no exception for it. The general
// time and each claim count only if their writer knew the reminder. A claim must also be for its method, and lie after it in
// the list. If nothing counts, no tick was delivered, and the result is when the reminder was set.
func (p *progress) covered(e *entry) time.Time {
	after := e.Set
	if e.unconfirmed {
		return after
	}

	if knows(p.general(0).heard, e) {
		after = later(after, p.upTo)
	}

	for _, c := range p.claims {
		if c.method == e.Method && c.compare(e.mark.Order, e.grain.Key()) > 0 && knows(c.heard, e) {
			after = later(after, c.upTo)
		}
	}

	return after
}

// implies says that the progress needs no exception for a reminder whose ticks were delivered up to after, and whose next
// tick is at due. That tick must also be after upTo, because earlier releases apply upTo to all reminders.
func (p *progress) implies(e *entry, after, due time.Time) bool {
	covered := p.covered(e)
	return !after.After(covered) && (due.IsZero() || due.After(later(covered, p.upTo)))
}

// claimed returns the progress of the slot's reminders that are not in memory. Its time is the earliest in o.reach, and not
// after now. Each part of the reach that goes further becomes a claim. While the slot is partial, or a list is in its first
// round, the reach proves nothing for the whole slot. The claims are then added to the progress with which the slot began.
func (o *slot) claimed(now time.Time) progress {
	heard := earlier(o.current, now)
	p := progress{upTo: now, heard: heard}
	for _, c := range o.reach {
		p.upTo = earlier(p.upTo, c.upTo)
	}

	if o.partial || p.upTo.IsZero() {
		p = progress{upTo: o.upTo, heard: o.heard, claims: o.claims}
	}

	for _, c := range o.reach {
		c.upTo = earlier(c.upTo, now)
		c.heard = heard
		p.add(c)
	}

	return p
}

// startCatchUp catches up with the ledger in the background, and then advances the time heard, up to which this silo knows
// all commits. A progress covers a reminder only once heard is commitAllowance after its Set, and until then the reminder
// cannot leave memory. So startCatchUp acts only while the youngest reminder that has ticked is not covered.
func (s *Service) startCatchUp() {
	s.mu.Lock()
	waits := !s.youngest.IsZero() && s.horizon.heard.Sub(s.youngest) <= commitAllowance
	s.mu.Unlock()

	if !waits || !s.catchingUp.CompareAndSwap(false, true) {
		return
	}

	s.running.Go(func() {
		defer s.catchingUp.Store(false)

		ctx, cancel := context.WithTimeout(s.life, latest)
		defer cancel()

		if now := time.Now(); s.catchUp(ctx) == nil {
			faults.Pause("reminders/caught-up-with-ledger")
			s.news.heard.Store(&now)
		}
	})
}

// catchUp returns when the news include all that was committed before the call. A leader with an old format tells no
// position, and catchUp then does not wait.
func (s *Service) catchUp(ctx context.Context) error {
	if r, is := s.source.(*remote); is {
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
