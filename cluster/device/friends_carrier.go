package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// exchange.takeUnit asks wants about each unit that a friend sends, and calls accept once it has passed all checks. The
// Machine calls logged for each entry that joins a log, so that own changes and those of friends have one order. Any part
// may ask for a sweep through dueWork, and Friends.step then runs it.

// carrier keeps the changes of friends until a statement counts them: it accepts them, shows them, and bounds the room that
// they take. It also signs the changes of the logs for friends.
//
// No unit is removed singly. After anything that may have ended one, a sweep checks all units, and rebuilds the layers.
type carrier struct {
	*env
	openings   *openings
	groups     *groupOrder
	logs       *changeLogs
	refused    *refusals
	display    *display
	peers      *peerSet
	bases      *bases
	holds      *holds
	dueWork    *dueWork
	identity   *identity
	links      *linkSet
	shared     *sharedSet
	units      *unitIndex
	statements *statements
	removals   *removals

	maxBytes int
	started  bool

	// Each sweep counts these anew.
	bytes   map[commit.Owner]int    // the cost of the units of each author
	total   int                     // their sum
	amounts map[commit.Owner]uint64 // see maxAmounts
}

// changeCost is what a friend's change counts beside its bytes. The first change of a sequence counts unstatedCost more if
// its variable has no statement, because such a variable takes one of the MaxHeld that a device may hold.
const changeCost, unstatedCost = 256, 4 << 10

// start puts the loaded units and the entries of the logs into one order.
func (ca *carrier) start() {
	ca.started = true
	for _, e := range ca.logs.since(0) {
		ca.logged(ca.vars.byID[e.Variable], e)
	}

	ca.units.sortLoaded()
	ca.sweep()
}

// logged makes a unit of an entry that has joined a log.
func (ca *carrier) logged(v *variable, e *entry) {
	if !ca.started {
		return
	}

	one := ca.units.addEntry(e)
	ca.statements.translate(v, e) // a statement may have come while it was being stored
	if v.ofFriends == 0 {
		return
	}

	c := ca.shared.get(v.id)

	// A peer's change may have come through a friend before, and so be in the layer too. That requires a carried unit of
	// this principal.
	c.logNeedsFriend = c.logNeedsFriend || ca.units.observesFriend(one)
	if !e.own && ca.bytes[ca.identity.owner] > 0 {
		v.rebuild() // the layer may have shown it
	}
}

// carries says that a friend's unit waits which came before a turn.
func (ca *carrier) carries(mark uint64) bool {
	return ca.vars.ofFriends > 0 && slices.ContainsFunc(ca.units.all, func(u *unit) bool { return u.ofFriend() && u.turn <= mark })
}

// sign sets u.Signed for a unit of the logs. It leaves it as it is if friends must not get the unit: a grant to write is
// missing, a change is refused or hidden, hand-backs wait, the unit is too large or no whole group, or it fails ownedBy.
func (ca *carrier) sign(u *unit, now int64) {
	body := friend.Unit{Certificate: ca.identity.stored.Certificate}
	var used []int
	for _, one := range u.members {
		at := ca.identity.judge.Allows(ca.identity.grants, one.Variable, true, now)
		if at < 0 || one.Refusal != 0 || one.entry.hidden || len(ca.vars.byID[one.Variable].handBacks) > 0 || !ca.units.ownedBy(one, ca.identity.owner) {
			return
		}

		if !slices.Contains(used, at) {
			used = append(used, at)
			body.Grants = append(body.Grants, ca.identity.signed[at])
		}

		body.Changes, body.Bases = append(body.Changes, *one.Change), append(body.Bases, ca.shared.byID[one.Variable].lineage().Head())
	}

	body.Needs, body.Past = ca.units.needs(u), (&Past{Marks: ca.meta.marks}).Append(nil)
	ca.units.locate(&body)
	b := body.Append(nil)
	if !friend.IsUnit(body.Changes) || len(body.Needs) > friend.MaxNeeds || len(b)+grant.SignatureSize > friend.MaxUnit {
		return
	}

	u.Signed, u.beyond, u.beyondKnown = ca.identity.credentials.Seal(grant.OfUnit, b), ca.shared.excesses(u, body.Needs), true
	for _, one := range u.members {
		one.entry.exposed = true
		if !one.entry.left {
			ca.clock.noteAhead(ca.vars.byID[one.Variable], one.entry, 0)
		}
	}
}

// signAnew drops the signature of a unit of the logs that overreaches by now, because friends drop such a unit. It is signed
// and sent again, and so are the units that follow it.
func (ca *carrier) signAnew(u *unit) {
	if len(u.beyond) == 0 || !ca.shared.overreaches(u) {
		return
	}
	u.Signed, u.beyond = nil, nil
	ca.links.resendUnits()
}

// cost returns how much of FriendsConfig.MaxBytes a friend's unit takes.
func (ca *carrier) cost(u *unit) int {
	cost := len(u.Signed)
	for _, one := range u.members {
		cost += changeCost
		if one.Number == 1 && ca.shared.byID[one.Variable].lineage() == nil {
			cost += unstatedCost
		}
	}

	return cost
}

// wants says whether the device can show a friend's unit now, and has room for it. It checks no signature. For each change:
//   - shown: the variable is a new key of a range, or it can be read and its base is accounted.
//   - based: the device's statement is of the same history as the author's (u.Bases), and is no older.
//   - The device has a grant for the variable, and the silo has not declined this change before.
//
// The unit must also be the next of its sequences, and have its needs.
func (ca *carrier) wants(u *unit, now int64) bool {
	for i, one := range u.members {
		v := ca.vars.byID[one.Variable]
		shown := ca.shared.isNew(one.Variable) || ca.display.unreadable(v) == nil && ca.shared.accounted(v)
		based := ca.identity.judge.Passes(friend.UnitNeeds, ca.shared.byID[one.Variable].lineage().Has(u.Bases[i]))
		if !shown || !based || !ca.identity.granted(one.Variable, now) || ca.units.declined[one.sequence].number == one.Number {
			return false
		}
	}

	cost := ca.cost(u)
	return ca.total+cost <= ca.maxBytes && ca.bytes[u.owner]+cost <= ca.maxBytes/4 && ca.units.continues(u) && ca.units.met(u)
}

// accept shows and stores a friend's unit that has passed all checks.
func (ca *carrier) accept(u *unit) {
	for _, one := range u.members {
		if ca.shared.isNew(one.Variable) {
			ca.holds.presume(one.Variable)
		}

		if ca.display.unreadable(ca.vars.byID[one.Variable]) != nil { // the device holds as many as it may
			return
		}
	}

	u.position, u.turn = ca.logs.nextPosition(), ca.logs.nextTurn()
	ca.units.add(u)
	ca.units.store(u)

	ca.addToLayers(u, func(v *variable, one member) {
		// A kept removal may end this addition, and only sharedSet.layer applies those. Otherwise the cache and the watchers
		// get the change as a delta.
		if len(ca.shared.byID[v.id].removals) > 0 {
			v.rebuild()
		} else if v.shown != nil || v.trail != nil {
			ca.display.cached(v)
			v.trail.add(v.join(ca.shared.effect(v, one)))
		}

		ca.vars.setOfFriends(v, v.ofFriends+1)
		ca.out.changed(v)
	})

	ca.dueWork.progressed()
	ca.dueWork.handInLater()
}

// addToLayers adds the changes of a friend's unit that no statement counts to their layers. It calls before with each.
func (ca *carrier) addToLayers(u *unit, before func(*variable, member)) {
	for _, one := range u.members {
		c := ca.shared.get(one.Variable)
		c.carried = true
		if !ca.shared.inBase(one) {
			before(ca.vars.byID[c.id], one)
			c.layer = append(c.layer, one)
			ca.units.index(one)
		}
	}

	cost := ca.cost(u)
	ca.bytes[u.owner], ca.total = ca.bytes[u.owner]+cost, ca.total+cost
	if u.Amount > 0 {
		ca.amounts[u.owner] += u.Amount
	}
}

// stays says whether a friend's unit survives a sweep. The device must hold all its variables, and some change of it must be
// in no statement yet. It must still continue its sequences, have its needs, and not overreach.
func (ca *carrier) stays(u *unit) bool {
	waits := false
	for _, one := range u.members {
		if v := ca.vars.byID[one.Variable]; v == nil || !v.complete {
			return false
		}
		waits = waits || !ca.shared.inBase(one)
	}

	return waits && !u.gone && ca.units.continues(u) && (u.counted || ca.units.met(u)) && !ca.shared.overreaches(u)
}

// sweepIfDue sweeps if anything has asked for that.
func (ca *carrier) sweepIfDue() {
	if ca.dueWork.sweep {
		ca.sweep()
	}
}

// sweep removes the units that no longer wait, and rebuilds the indexes, the layers and the byte counts from the rest. It
// indexes the units of the logs first, because those of friends may need them.
func (ca *carrier) sweep() {
	ca.units.clearIndexes()
	clear(ca.bytes)
	clear(ca.amounts)
	ca.total = 0
	ca.identity.trimAliases()

	for _, c := range ca.shared.byID {
		c.layer = nil
		c.carried = false
	}

	ca.units.remove(func(u *unit) bool { return !u.ofFriend() && !ca.reindex(u) })
	before := len(ca.units.all)

	ca.units.remove(func(u *unit) bool {
		switch {
		case !u.ofFriend():
		case ca.stays(u):
			ca.addToLayers(u, func(*variable, member) {})
		default:
			ca.discard(u)
			return true
		}

		return false
	})

	for _, c := range ca.shared.sorted() {
		ca.updateLayer(c)
	}

	ca.dueWork.swept()
	ca.dueWork.handInLater()
	if len(ca.units.all) == before { // no friend's unit was removed, so the signed needs are still right
		return
	}

	ca.units.unsign()
	ca.dueWork.progressed()
	if len(ca.peers.all) > 0 { // changes may have been kept from them
		for _, v := range ca.vars.matching(func(v *variable) bool { return len(v.log) > 0 }) {
			ca.peers.shareLog(v)
		}
	}
}

// discard deletes a friend's unit that does not stay.
func (ca *carrier) discard(u *unit) {
	ca.out.store(u.key(), nil)
	for _, one := range u.members {
		if ca.shared.inBase(one) {
			continue
		}

		// A change in the log, or a draft, may have observed this one. Its author may hand it in meanwhile, so only a new
		// statement tells whether the ledger has names for its dots.
		if c := ca.shared.byID[one.Variable]; c != nil && (c.logNeedsFriend || len(ca.logs.drafts) > 0) {
			ca.statements.doubt(c.id)
		}

		ca.links.askAgain() // its author may sign it anew, without the need that was given up
	}
}

// reindex indexes the changes of a unit that are still in their logs, and says whether there are any.
func (ca *carrier) reindex(u *unit) (waits bool) {
	for i := range u.members {
		if one := &u.members[i]; !one.entry.left {
			one.sequence = ca.shared.sequenceOf(ca.identity.owner, one.Change)
			waits = true
			ca.units.index(*one)
		}
	}

	ca.signAnew(u)
	ca.keepWhole(u, waits)
	return waits
}

// updateLayer brings a variable in line with its layer, which a sweep may have made thinner.
func (ca *carrier) updateLayer(c *sharedVariable) {
	v := ca.vars.byID[c.id]
	if v == nil {
		ca.shared.forget(c)
		return
	}

	if n := len(c.layer); n != v.ofFriends {
		ca.vars.setOfFriends(v, n)
		v.rebuild()
		ca.out.changed(v)
	}

	if len(c.removals) > 0 {
		ca.removals.reviewLater(c.id)
	}

	c.logNeedsFriend = v.ofFriends > 0 && slices.ContainsFunc(v.log, func(e *entry) bool { return ca.units.observesFriend(ca.units.memberOf(e)) })
	if !ca.shared.follows(v) {
		ca.shared.forget(c)
		ca.bases.settle(v)
	}
}
