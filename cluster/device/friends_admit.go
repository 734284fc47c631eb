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

// admits says whether the device can show the operations of a parcel now. Otherwise it sees to it that the link is asked again.
func (f *Friends) admits(l *friendLink, p *parcel, now int64) bool {
	if f.refusedHere(p) {
		return false
	}
	for _, one := range p.members { // before any is decoded
		if wire.WeighOperation(f.m.lattice(one.Variable), one.Op, meter.For(f.m.meta.maxMessage)) != nil {
			return false
		}
	}
	for _, one := range p.members {
		v := f.m.variables[one.Variable]
		if v == nil {
			v = &variable{id: one.Variable, lattice: f.m.lattice(one.Variable)}
		}
		if lead := leadOf(v, one, now); lead > 0 {
			if due := f.ticks + int(lead/TickTime); l.due == 0 || due < l.due {
				l.due = due
			}
			return false
		}
		if !f.judge.Passes(friend.ParcelAdmission, f.fits(v, one, now)) {
			l.missed = true // its author's base may be ahead of its statement
			return false
		}
	}
	return !f.overreaches(p)
}

// refusedHere says that a parcel has a group of this principal, whose refusal has come before the statement with it.
func (f *Friends) refusedHere(p *parcel) bool {
	if p.owner != f.owner || !p.members[0].Grouped() {
		return false
	}
	receipted := func(one member) (refused bool) {
		if v := f.m.variables[one.Variable]; v != nil {
			_, refused = f.m.fate(v, one.Change)
		}
		return refused
	}
	group := p.members[0].Group
	return slices.ContainsFunc(p.members, receipted) ||
		slices.ContainsFunc(f.m.groups[group.ID], func(e *entry) bool { return e.hidden }) ||
		slices.ContainsFunc(f.m.refused.ofGroup(group), func(r *refusal) bool { return r != nil })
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
func (f *Friends) fits(v *variable, one member, now int64) bool {
	if base, ok := v.baseState().(admitting); ok {
		a := crdt.Admission{Maker: one.strand.alias, Now: now, Stranger: true, Handed: true, Member: func(crdt.Actor) bool { return true }}
		a.Earlier = f.insertedBefore(one)
		if _, err := base.Admit(one.Op, &a); err != nil || a.Refused != nil || !f.ownedBy(one, one.parcel.owner) {
			return false
		}
		if one.parcel.Amount += a.Amount; a.Amount > 0 && !f.affords(one.parcel) {
			return false
		}
	}
	unknown := func(n friend.Need) bool {
		if n.Variable != one.strand.variable {
			return false
		}
		_, dots := f.reach(f.commons[v.id], strand{n.Variable, n.Alias})
		return n.Dots > dots
	}
	return f.judge.Passes(friend.ParcelNeeds, !slices.ContainsFunc(one.parcel.Needs, unknown))
}

// maxAmounts bounds the large amounts of all changes of friends together. One principal gets a quarter. Each is admitted alone, and
// must leave more than this free in its counter. So their sum fits too.
const maxAmounts = 1 << 61

func (f *Friends) affords(p *parcel) bool {
	all := p.Amount
	for _, amount := range f.amounts {
		all += amount
	}
	return all <= maxAmounts && f.amounts[p.owner]+p.Amount <= maxAmounts/4
}
