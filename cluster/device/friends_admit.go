package device

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A signature proves who made a change, but not that the change is valid. A device shows a friend's change before any silo has
// seen it, so it performs the checks of a silo's replica itself: the memory needed for decoding, the timestamp, and the Admit
// method of the variable's type (see admitter). exchange.handleUnit calls admits after it has verified the signatures, and before
// relay.accept.
//
// See doc.go for the terms that this file uses.

// admitter is implemented by the types of package variable. Admit compares an operation with a state, and sets Admission.Refused
// if the operation would not take effect, or would keep later operations from taking effect.
type admitter interface {
	Admit(op []byte, a *crdt.Admission) (prepared []byte, err error)
}

// maxTimestampDelay limits the delay before a friend is asked again for a change whose timestamp is in the future.
const maxTimestampDelay = time.Minute

// admits reports whether the device can show the operations of a unit now. If the unit may pass the checks later, admits
// schedules another inventory on l, which makes the friend send the unit again.
func (x *exchange) admits(l *friendLink, u *unit, now int64) bool {
	if x.relay.isKnownRefused(u) {
		return false
	}

	for _, mem := range u.members { // check all operations before any is decoded
		if wire.WeighOperation(x.vars.lattice(mem.Variable), mem.Op, meter.For(x.meta.maxMessage)) != nil {
			return false
		}
	}

	for _, mem := range u.members {
		v := x.vars.byID[mem.Variable]
		if v == nil {
			v = &variable{id: mem.Variable, lattice: x.vars.lattice(mem.Variable)}
		}

		if delay := timeUntilValid(v, mem, now); delay > 0 {
			if due := x.dueWork.ticks + int(delay/TickTime); l.inventoryTick == 0 || due < l.inventoryTick {
				l.inventoryTick = due
			}
			return false
		}

		if !x.identity.verifier.Passes(friend.UnitAdmission, x.relay.isSafeToShow(v, mem, now)) {
			l.needsInventory = true // its author's base may be ahead of its statement
			return false
		}
	}

	return !x.shared.exceedsDependencies(u)
}

// isKnownRefused reports whether u is a group of this principal that the device knows to be refused, from a receipt, a log entry
// that is no longer shown (entry.hidden) or a stored refusal. Any of those may arrive before the statement that contains the
// refusal.
func (rl *relay) isKnownRefused(u *unit) bool {
	if u.owner != rl.identity.owner || !u.members[0].Grouped() {
		return false
	}

	refusedByReceipt := func(mem member) (refused bool) {
		if v := rl.vars.byID[mem.Variable]; v != nil {
			_, refused = rl.openings.outcome(v, mem.Change)
		}
		return refused
	}

	group := u.members[0].Group
	return slices.ContainsFunc(u.members, refusedByReceipt) ||
		slices.ContainsFunc(rl.groups.byID[group.ID], func(e *entry) bool { return e.hidden }) ||
		slices.ContainsFunc(rl.refused.ofGroup(group), func(r *refusal) bool { return r != nil })
}

// timeUntilValid returns approximately how long it takes until the timestamp of a change is no longer in the future. The device
// must not show the change earlier, or it would win over a local write that replaces it. The ledger clamps each timestamp to the
// time at which it receives the write, and it may receive the friend's write last.
func timeUntilValid(v *variable, mem member, now int64) (delay time.Duration) {
	for e := (&entry{Change: *mem.Change}); delay < maxTimestampDelay; delay = max(2*delay, TickTime) {
		if ahead, _ := v.isAhead(e, now+int64(delay)); !ahead { // ignore the error: an operation that fails has no visible effect
			break
		}
	}

	return delay
}

// isSafeToShow reports whether a friend's change is safe to show in its variable. The type must admit it as a write from an
// untrusted device, it must insert characters only under writer names (see textWriter) of its own principal, and counters must
// not overflow. Above all, it must not remove what anybody adds later. isSafeToShow adds the change's amount, which is what the
// change adds to a counter or subtracts from it, to the amount of its unit.
func (rl *relay) isSafeToShow(v *variable, mem member, now int64) bool {
	if base, ok := v.baseState().(admitter); ok {
		// The field Stranger marks the writer as untrusted, and the field Handed marks the write as one that a device has made.
		a := crdt.Admission{Maker: mem.sequence.alias, Now: now, Stranger: true, Handed: true, Member: func(crdt.Actor) bool { return true }}
		a.Earlier = rl.units.insertedBefore(mem)
		if _, err := base.Admit(mem.Op, &a); err != nil || a.Refused != nil || !rl.units.ownedBy(mem, mem.unit.owner) {
			return false
		}

		mem.unit.Amount += a.Amount
		if a.Amount > 0 && !rl.amountFits(mem.unit) {
			return false
		}
	}

	// unitIndex.dependenciesMet compares only the numbers of changes. A dependency with a correct Number and too many Dots would
	// cover dots that nobody has created yet.
	coversUnknownDots := func(n friend.Need) bool {
		if n.Variable != mem.sequence.variable {
			return false
		}
		_, dots := rl.units.lastKnown(rl.shared.byID[v.id], sequenceID{n.Variable, n.Alias})
		return n.Dots > dots
	}

	return rl.identity.verifier.Passes(friend.UnitNeeds, !slices.ContainsFunc(mem.unit.Needs, coversUnknownDots))
}

// maxAmounts limits the sum of the large amounts that all pending changes from friends add to counters or subtract from them.
// Each principal may use a quarter of it. Admit checks each amount separately, and requires that it leaves a headroom of more
// than maxAmounts in its counter. So the sum of the amounts cannot overflow either.
const maxAmounts = 1 << 61

// amountFits reports whether the amount of a unit stays within maxAmounts.
func (rl *relay) amountFits(u *unit) bool {
	total := u.Amount
	for _, amount := range rl.amounts {
		total += amount
	}
	return total <= maxAmounts && rl.amounts[u.owner]+u.Amount <= maxAmounts/4
}
