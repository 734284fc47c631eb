package device

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// This file keeps a write with a wrong timestamp from winning after the cluster has gone back in time.
//
// A write of a register or a map has a timestamp, which is called its date here. If the date is in the future, the ledger
// moves it back to the present. A restored ledger would get the same write later, and so would move it to a later time. The
// write would then win over the writes that have replaced it. So the author marks each write that a ledger may have moved
// back (entry.ahead), and does not hand it back.
//
// The author compares the date with a silo's clock, or with the time that it has counted since its last contact. After a
// restart or a sleep it can compare only with a peer's clock, which may be wrong in the same way. Such a write travels with
// its date (entry.notBefore), and no other device hands it in before then. So no ledger moves it back without the author's
// knowledge. A peer of an earlier release may not wait, so its clock confirms nothing, and the author marks the write.

// longestWait bounds how long a peer's write waits for its date. A write that is dated further ahead is refused.
const longestWait = int64(time.Hour)

const whyEarly = "a write of a peer is dated in the future. It waits for that time"

// dateOf returns the greatest timestamp of a change; 0 if it has none.
func (v *variable) dateOf(e *entry) (int64, error) {
	naming := &crdt.Naming{After: e.After}
	_, _, err := v.lattice.EffectAs(e.Opening.Name, nil, e.Op, naming)
	return naming.Found.Newest, err
}

// movesBack says whether a ledger that applies a write at the time at moves its date back.
func movesBack(date, at int64) bool { return date != 0 && date > at+int64(crdt.DefaultMaxDrift) }

// isAhead says whether a change has a timestamp that a ledger moves back, if it applies the change at a time.
func (v *variable) isAhead(e *entry, at int64) (bool, error) {
	date, err := v.dateOf(e)
	return err == nil && movesBack(date, at), err
}

// noteAhead decides whether an own change may be dated in the future, and stores that if so. It runs when the change is sent
// to a silo or a peer, because the answer may come much later, or never. vouched is peer.vouchedTime, or 0 if no peer's
// clock has confirmed the time.
func (c *clock) noteAhead(v *variable, e *entry, vouched int64) {
	if !e.own || e.timely || e.ahead || v.lattice == nil {
		return
	}

	date, err := v.dateOf(e)
	now := c.now()
	switch {
	case err != nil || movesBack(date, now-max(0, c.unsure-vouched)): // the clock may have jumped
		e.ahead = true
		e.notBefore = 0
		c.out.write(e.record())
	case movesBack(date, now-c.unsure):
		e.notBefore = date
	default:
		e.timely = true
		e.notBefore = 0
	}
}

// earlyBy returns how long a peer's change must still wait for its date; 0 if it may be handed in.
func (c *clock) earlyBy(e *entry) int64 {
	if e.own || e.notBefore == 0 || c.config.faults.earlyDates.On() {
		return 0
	}
	return max(0, e.notBefore-int64(crdt.DefaultMaxDrift)-c.now())
}

// mayHaveBeenAhead says that the ledger may have moved the timestamp of e back. If e were handed back now, it would get a
// later timestamp, and win over the writes that have replaced it.
func (c *clock) mayHaveBeenAhead(v *variable, e *entry) bool {
	if e.ahead || e.answeredAt == 0 && !c.config.Peers {
		return e.ahead
	}

	at := c.now() // a peer may have handed it in by now, even if no answer has come
	if e.answeredAt != 0 {
		at = min(at, e.answeredAt)
	}

	ahead, err := v.isAhead(e, at)
	return ahead || err != nil
}

// awaitsDate says whether first, or another change of its group, must still wait for its date. If so, it postpones the
// variable of that change.
func (hi *handIns) awaitsDate(first *entry) bool {
	together := []*entry{first}
	if first.Grouped() {
		together = hi.groups.byID[first.Group.ID]
	}

	for _, e := range together {
		if by := hi.clock.earlyBy(e); by > 0 && by <= longestWait {
			hi.postpone(hi.vars.byID[e.Variable], whyEarly)
			return true
		}
	}

	return false
}

// datesOf lists the dates that some entries travel with.
func datesOf(entries []*entry) (dates []Date) {
	for i, e := range entries {
		if e.notBefore != 0 {
			dates = append(dates, Date{Index: uint64(i), At: e.notBefore})
		}
	}

	return dates
}

// datesByIndex is the inverse of datesOf.
func datesByIndex(dates []Date) map[int]int64 {
	at := make(map[int]int64, len(dates))
	for _, d := range dates {
		at[int(d.Index)] = d.At
	}
	return at
}

// doubtDates runs when the device learns that its clock has been ahead at some time after contact. A peer may have handed in
// writes that this clock has dated. So doubtDates sets entry.ahead on the own changes that were in the future at contact,
// and stores that.
func (m *Machine) doubtDates(contact int64) {
	if !m.config.Peers {
		return
	}

	doubts := func(v *variable, e *entry) bool {
		if !e.own || e.ahead || e.void() || v.lattice == nil {
			return false
		}

		ahead, err := v.isAhead(e, contact)
		e.ahead = ahead || err != nil
		return e.ahead
	}

	for _, v := range m.vars.sorted() {
		for _, e := range v.log {
			if e.exposed && doubts(v, e) {
				m.out.write(e.record())
			}
		}

		for _, e := range v.handBacks {
			if doubts(v, e) {
				m.out.store(numberedKey(handBackPrefix, e.position), e.encode(m.meta.owner()))
			}
		}
	}

	m.kept.capAnswerTimes(contact)
}
