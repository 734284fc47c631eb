package device

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A signature says who has made a change, and not that it is sound. A device shows it before any silo has seen it. So the device
// makes the checks of a replica itself.

// admitting is implemented by the types of package variable.
type admitting interface {
	Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
}

// longestLead bounds the pause before a friend is asked again for a change that is dated in the future.
const longestLead = time.Minute

// admits says whether the device can show the operations of a unit now. Otherwise it sees to it that the link is asked again.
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
			if due := x.agenda.ticks + int(lead/TickTime); l.due == 0 || due < l.due {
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

// refusedHere says that a unit has a group of this principal, whose refusal has come before the statement with it.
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

// leadOf returns about how long it takes until a change is no longer dated in the future. Shown before that, it would win over the
// write that replaces it here: the ledger bounds both times by when it gets them, and may get the friend's last.
func leadOf(v *variable, one member, now int64) (lead time.Duration) {
	for e := (&entry{Change: *one.Change}); lead < longestLead; lead = max(2*lead, TickTime) {
		if ahead, _ := v.isAhead(e, now+int64(lead)); !ahead { // a change that fails shows nothing
			break
		}
	}
	return lead
}

// fits says that a change would not spoil its variable. Above all it must not remove what anybody adds later.
func (ca *carrier) fits(v *variable, one member, now int64) bool {
	if base, ok := v.baseState().(admitting); ok {
		a := crdt.Admission{Maker: one.sequence.alias, Now: now, Stranger: true, Handed: true, Member: func(crdt.Actor) bool { return true }}
		a.Earlier = ca.units.insertedBefore(one)
		if _, err := base.Admit(one.Op, &a); err != nil || a.Refused != nil || !ca.units.ownedBy(one, one.unit.owner) {
			return false
		}
		if one.unit.Amount += a.Amount; a.Amount > 0 && !ca.affords(one.unit) {
			return false
		}
	}
	unknown := func(n friend.Need) bool {
		if n.Variable != one.sequence.variable {
			return false
		}
		_, dots := ca.units.reach(ca.shared.byID[v.id], sequenceID{n.Variable, n.Alias})
		return n.Dots > dots
	}
	return ca.identity.judge.Passes(friend.UnitNeeds, !slices.ContainsFunc(one.unit.Needs, unknown))
}

// maxAmounts bounds the large amounts of all changes of friends together. One principal gets a quarter. Each is admitted alone, and
// must leave more than this free in its counter. So their sum fits too.
const maxAmounts = 1 << 61

// affords says that the amount of a unit stays within maxAmounts.
func (ca *carrier) affords(u *unit) bool {
	all := u.Amount
	for _, amount := range ca.amounts {
		all += amount
	}
	return all <= maxAmounts && ca.amounts[u.owner]+u.Amount <= maxAmounts/4
}
