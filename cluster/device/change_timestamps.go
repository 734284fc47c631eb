package device

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// This file keeps a write with a wrong timestamp from winning after the cluster has been rolled back.
//
// A write to a register or a map has a timestamp. If the timestamp is in the future, the ledger clamps it to the current time. A
// restored ledger would receive the same write later, and so would clamp it to a later time. The write would then win over the
// writes that have replaced it. So the author flags each write that a ledger may have clamped (entry.ahead), and does not
// resubmit it.
//
// The author compares the timestamp with a silo's clock, or with the time that it has measured since its last contact. After a
// restart or a sleep it can compare only with a peer's clock, which may be wrong in the same way. Such a write is sent together
// with its timestamp (entry.notBefore, and [Date] in messages), and no other device pushes it before that time. So no ledger
// clamps it without the author's knowledge. A peer of an earlier release may not wait, so its clock confirms nothing, and the
// author flags the write.

// maxTimestampWait limits how long a peer's write waits for its timestamp to pass. A write that is further in the future is
// refused.
const maxTimestampWait = int64(time.Hour)

const reasonFutureTimestamp = "a write of a peer has a timestamp in the future. It waits for that time"

// timestampOf returns the greatest timestamp of a change, or 0 if it has none.
func (v *variable) timestampOf(e *entry) (int64, error) {
	naming := &crdt.Naming{After: e.After}
	_, _, err := v.lattice.EffectAs(e.Opening.Name, nil, e.Op, naming)
	return naming.Found.Newest, err
}

// clampsTimestamp reports whether a ledger that applies a write at applyTime clamps its timestamp.
func clampsTimestamp(timestamp, applyTime int64) bool {
	return timestamp != 0 && timestamp > applyTime+int64(crdt.DefaultMaxDrift)
}

// isAhead reports whether a change has a timestamp that a ledger clamps if it applies the change at applyTime.
func (v *variable) isAhead(e *entry, applyTime int64) (bool, error) {
	timestamp, err := v.timestampOf(e)
	return err == nil && clampsTimestamp(timestamp, applyTime), err
}

// noteAhead decides whether a change of this store may have a timestamp in the future, and if so, stores that fact. It runs when
// the change is sent to a silo or a peer, because the answer may arrive much later, or never. confirmedPart is the part of
// clock.uncertainty that the receiving peer's clock confirms (peer.confirmedTime), or 0 if no peer's clock has confirmed the time.
func (c *clock) noteAhead(v *variable, e *entry, confirmedPart int64) {
	if !e.own || e.timestampOK || e.ahead || v.lattice == nil {
		return
	}

	timestamp, err := v.timestampOf(e)
	now := c.now()
	switch {
	case err != nil || clampsTimestamp(timestamp, now-max(0, c.uncertainty-confirmedPart)): // the clock may have jumped
		e.ahead = true
		e.notBefore = 0
		c.out.write(e.record())
	case clampsTimestamp(timestamp, now-c.uncertainty):
		e.notBefore = timestamp
	default:
		e.timestampOK = true
		e.notBefore = 0
	}
}

// earlyBy returns how long a peer's change must still wait for its timestamp to pass, or 0 if it may be pushed.
func (c *clock) earlyBy(e *entry) int64 {
	if e.own || e.notBefore == 0 || c.config.faults.earlyTimestamps.On() {
		return 0
	}
	return max(0, e.notBefore-int64(crdt.DefaultMaxDrift)-c.now())
}

// mayHaveBeenAhead reports whether the ledger may have clamped the timestamp of e. If e were resubmitted now, it would get a
// later timestamp, and win over the writes that have replaced it.
func (c *clock) mayHaveBeenAhead(v *variable, e *entry) bool {
	if e.ahead || e.answeredAt == 0 && !c.config.Peers {
		return e.ahead
	}

	applyTime := c.now() // a peer may have pushed it by now, even if no answer has arrived
	if e.answeredAt != 0 {
		applyTime = min(applyTime, e.answeredAt)
	}

	ahead, err := v.isAhead(e, applyTime)
	return ahead || err != nil
}

// awaitsTimestamp reports whether first, or another change of its group, must still wait for its timestamp to pass. If so, it
// postpones the variable of that change.
func (pu *pusher) awaitsTimestamp(first *entry) bool {
	members := []*entry{first}
	if first.Grouped() {
		members = pu.groups.byID[first.Group.ID]
	}

	for _, e := range members {
		if delay := pu.clock.earlyBy(e); delay > 0 && delay <= maxTimestampWait {
			pu.postpone(pu.vars.byID[e.Variable], reasonFutureTimestamp)
			return true
		}
	}

	return false
}

// notBeforeTimes returns the not-before times that are sent with entries.
func notBeforeTimes(entries []*entry) (times []Date) {
	for i, e := range entries {
		if e.notBefore != 0 {
			times = append(times, Date{Index: uint64(i), At: e.notBefore})
		}
	}

	return times
}

// notBeforeByIndex is the inverse of notBeforeTimes.
func notBeforeByIndex(times []Date) map[int]int64 {
	notBefore := make(map[int]int64, len(times))
	for _, d := range times {
		notBefore[int(d.Index)] = d.At
	}
	return notBefore
}

// markFutureWrites runs when the device learns that its clock was ahead at some time after contact, the time of its last contact
// with a silo. A peer may have pushed writes that got their timestamps from this clock. So markFutureWrites sets and stores
// entry.ahead on the changes of this store whose timestamps were in the future at the time contact.
func (m *Machine) markFutureWrites(contact int64) {
	if !m.config.Peers {
		return
	}

	markIfAhead := func(v *variable, e *entry) bool {
		if !e.own || e.ahead || e.isNoOp() || v.lattice == nil {
			return false
		}

		ahead, err := v.isAhead(e, contact)
		e.ahead = ahead || err != nil
		return e.ahead
	}

	for _, v := range m.vars.sorted() {
		for _, e := range v.log {
			if e.maybeApplied && markIfAhead(v, e) {
				m.out.write(e.record())
			}
		}

		for _, e := range v.resubmissions {
			if markIfAhead(v, e) {
				m.out.store(numberedKey(resubmissionPrefix, e.position), e.encode(m.meta.owner()))
			}
		}
	}

	m.acked.capAnswerTimes(contact)
}
