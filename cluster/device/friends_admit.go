package device

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A signature says who has made a change, but not that the change is sound. A device shows a friend's change before any silo
// has seen it, so it makes the checks of a replica itself: the memory that decoding takes, the timestamp, and the type's own
// Admit. exchange.takeUnit calls admits after it has checked the signatures, and before carrier.accept.

// admitter is implemented by the types of package variable. Admit compares an operation with a state, and sets
// Admission.Refused if the operation would not count, or would keep later ones from counting.
type admitter interface {
	Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
}

// longestLead bounds the pause before a friend is asked again for a change that is dated in the future.
const longestLead = time.Minute

// admits says whether the device can show the operations of a unit now. If the unit may pass later, admits notes on l that
// the friend is to get another inventory, which makes it send the unit again.
func (x *exchange) admits(l *friendLink, u *unit, now int64) bool {
	if x.carrier.refusedHere(u) {
		return false
	}

	for _, one := range u.members { // before any is decoded
		if wire.WeighOperation(x.vars.lattice(one.Variable), one.Op, meter.For(x.meta.maxMessage)) != nil {
			return false
		}
	}

	for _, one := range u.members {
		v := x.vars.byID[one.Variable]
		if v == nil {
			v = &variable{id: one.Variable, lattice: x.vars.lattice(one.Variable)}
		}

		if lead := leadOf(v, one, now); lead > 0 {
			if due := x.dueWork.ticks + int(lead/TickTime); l.due == 0 || due < l.due {
				l.due = due
			}
			return false
		}

		if !x.identity.judge.Passes(friend.UnitAdmission, x.carrier.fits(v, one, now)) {
			l.missed = true // its author's base may be ahead of its statement
			return false
		}
	}

	return !x.shared.overreaches(u)
}

// refusedHere says that u is a group of this principal, and that the device knows it to be refused: by a receipt, by a
// hidden entry in a log, or by a refusal that it keeps. Any of those may come before the statement that has the refusal.
func (ca *carrier) refusedHere(u *unit) bool {
	if u.owner != ca.identity.owner || !u.members[0].Grouped() {
		return false
	}

	receipted := func(one member) (refused bool) {
		if v := ca.vars.byID[one.Variable]; v != nil {
			_, refused = ca.openings.fate(v, one.Change)
		}
		return refused
	}

	group := u.members[0].Group
	return slices.ContainsFunc(u.members, receipted) ||
		slices.ContainsFunc(ca.groups.byID[group.ID], func(e *entry) bool { return e.hidden }) ||
		slices.ContainsFunc(ca.refused.ofGroup(group), func(r *refusal) bool { return r != nil })
}

// leadOf returns about how long it takes until a change is no longer dated in the future. The device must not show the
// change before that, or it would win over a write that replaces it here. The ledger limits each timestamp to the time at
// which it gets the write, and it may get the friend's write last.
func leadOf(v *variable, one member, now int64) (lead time.Duration) {
	for e := (&entry{Change: *one.Change}); lead < longestLead; lead = max(2*lead, TickTime) {
		if ahead, _ := v.isAhead(e, now+int64(lead)); !ahead { // a change that fails shows nothing
			break
		}
	}

	return lead
}

// fits says that a friend's change would not spoil its variable. The type must admit it as the write of an untrusted device,
// it must write characters only under names of its own principal, and counters must not overflow. Above all it must not
// remove what anybody adds later. fits adds the change's amount to that of its unit.
func (ca *carrier) fits(v *variable, one member, now int64) bool {
	if base, ok := v.baseState().(admitter); ok {
		a := crdt.Admission{Maker: one.sequence.alias, Now: now, Stranger: true, Handed: true, Member: func(crdt.Actor) bool { return true }}
		a.Earlier = ca.units.insertedBefore(one)
		if _, err := base.Admit(one.Op, &a); err != nil || a.Refused != nil || !ca.units.ownedBy(one, one.unit.owner) {
			return false
		}

		one.unit.Amount += a.Amount
		if a.Amount > 0 && !ca.affords(one.unit) {
			return false
		}
	}

	// unitIndex.met compares only numbers. A need with a true Number and too many Dots would cover dots that nobody has made
	// yet.
	unknown := func(n friend.Need) bool {
		if n.Variable != one.sequence.variable {
			return false
		}
		_, dots := ca.units.reach(ca.shared.byID[v.id], sequenceID{n.Variable, n.Alias})
		return n.Dots > dots
	}

	return ca.identity.judge.Passes(friend.UnitNeeds, !slices.ContainsFunc(one.unit.Needs, unknown))
}

// maxAmounts bounds the sum of the large amounts that all waiting changes of friends add to counters, or subtract. One
// principal gets a quarter. Admit checks each amount alone, and requires that it leaves more than maxAmounts free in its
// counter. So their sum cannot overflow either.
const maxAmounts = 1 << 61

// affords says that the amount of a unit stays within maxAmounts.
func (ca *carrier) affords(u *unit) bool {
	all := u.Amount
	for _, amount := range ca.amounts {
		all += amount
	}
	return all <= maxAmounts && ca.amounts[u.owner]+u.Amount <= maxAmounts/4
}
