package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// exchange.handleUnit calls wants for each unit that a friend sends, and calls accept once the unit has passed all checks. The
// Machine calls logged for each entry that is appended to a log, so that local changes and changes from friends have a single
// order. Any part may request a sweep through dueWork, and Friends.step then runs it.

// relay keeps the changes from friends until a statement counts them. It accepts them, shows them, and limits their total size.
// It also signs the changes in the logs for friends.
//
// Units are never removed individually. After any event that may have made a unit obsolete, a sweep checks all units and rebuilds
// the layers.
type relay struct {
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

	// Each sweep recomputes these.
	bytes   map[commit.Owner]int    // the cost of the units of each author
	total   int                     // their sum
	amounts map[commit.Owner]uint64 // see maxAmounts
}

// changeCost is the overhead that is charged for a friend's change in addition to its bytes. The first change of a sequence is
// also charged noStatementCost if its variable has no statement, because such a variable is one of the MaxHeld variables that a
// device may hold.
const changeCost, noStatementCost = 256, 4 << 10

// start puts the loaded units and the entries of the logs into one order.
func (ca *relay) start() {
	ca.started = true
	for _, e := range ca.logs.since(0) {
		ca.logged(ca.vars.byID[e.Variable], e)
	}

	ca.units.sortLoaded()
	ca.sweep()
}

// logged adds an entry that was appended to a log to a local unit.
func (ca *relay) logged(v *variable, e *entry) {
	if !ca.started {
		return
	}

	mem := ca.units.addEntry(e)
	ca.statements.translate(v, e) // a statement may have arrived while the entry was being stored
	if v.friendChanges == 0 {
		return
	}

	c := ca.shared.get(v.id)

	// A peer's change may have arrived through a friend before, and so may be in the layer too. That is possible only if the
	// device relays a unit of its own principal.
	c.logNeedsFriend = c.logNeedsFriend || ca.units.observesFriend(mem)
	if !e.own && ca.bytes[ca.identity.owner] > 0 {
		v.invalidate() // the layer may have shown it
	}
}

// isRelaying reports whether the device relays a friend's unit that arrived at or before the given turn.
func (ca *relay) isRelaying(turn uint64) bool {
	return ca.vars.friendChanges > 0 && slices.ContainsFunc(ca.units.all, func(u *unit) bool { return u.fromFriend() && u.turn <= turn })
}

// sign sets u.Signed for a local unit. It leaves the field unchanged if friends must not get the unit: a write grant is missing,
// a change is refused or hidden, resubmissions are pending, the unit is too large or is an incomplete group, or it fails ownedBy.
func (ca *relay) sign(u *unit, now int64) {
	body := friend.Unit{Certificate: ca.identity.stored.Certificate}
	var usedGrants []int
	for _, mem := range u.members {
		index := ca.identity.judge.Allows(ca.identity.grants, mem.Variable, true, now)
		if index < 0 || mem.Refusal != 0 || mem.entry.hidden || len(ca.vars.byID[mem.Variable].resubmissions) > 0 || !ca.units.ownedBy(mem, ca.identity.owner) {
			return
		}

		if !slices.Contains(usedGrants, index) {
			usedGrants = append(usedGrants, index)
			body.Grants = append(body.Grants, ca.identity.signed[index])
		}

		body.Changes, body.Bases = append(body.Changes, *mem.Change), append(body.Bases, ca.shared.byID[mem.Variable].lineage().Head())
	}

	body.Needs, body.Past = ca.units.needs(u), (&Past{Marks: ca.meta.marks}).Append(nil)
	ca.units.locate(&body)
	b := body.Append(nil)
	if !friend.IsUnit(body.Changes) || len(body.Needs) > friend.MaxNeeds || len(b)+grant.SignatureSize > friend.MaxUnit {
		return
	}

	u.Signed, u.excess, u.excessKnown = ca.identity.credentials.Seal(grant.OfUnit, b), ca.shared.excesses(u, body.Needs), true
	for _, mem := range u.members {
		mem.entry.exposed = true
		if !mem.entry.removed {
			ca.clock.noteAhead(ca.vars.byID[mem.Variable], mem.entry, 0)
		}
	}
}

// dropStaleSignature drops the signature of a local unit that has come to overreach, because friends drop such a unit. The unit
// is then signed and sent again, and so are the units that follow it.
func (ca *relay) dropStaleSignature(u *unit) {
	if len(u.excess) == 0 || !ca.shared.overreaches(u) {
		return
	}
	u.Signed, u.excess = nil, nil
	ca.links.resendUnits()
}

// cost returns how much of FriendsConfig.MaxBytes a friend's unit takes.
func (ca *relay) cost(u *unit) int {
	cost := len(u.Signed)
	for _, mem := range u.members {
		cost += changeCost
		if mem.Number == 1 && ca.shared.byID[mem.Variable].lineage() == nil {
			cost += noStatementCost
		}
	}

	return cost
}

// wants reports whether the device can show a friend's unit now, and has capacity for it within FriendsConfig.MaxBytes. It
// verifies no signatures. Each change must meet these conditions:
//   - shown: the variable is a new key of a range, or it can be read and the device knows which changes its base contains.
//   - based: the device's statement belongs to the same history as the author's (u.Bases), and is no older.
//   - The device has a grant for the variable, and the silo has not declined this change before.
//
// The unit must also be the next in each of its sequences, and its needs must be met.
func (ca *relay) wants(u *unit, now int64) bool {
	for i, mem := range u.members {
		v := ca.vars.byID[mem.Variable]
		shown := ca.shared.isNew(mem.Variable) || ca.display.unreadable(v) == nil && ca.shared.knowsBaseChanges(v)
		based := ca.identity.judge.Passes(friend.UnitNeeds, ca.shared.byID[mem.Variable].lineage().Has(u.Bases[i]))
		if !shown || !based || !ca.identity.granted(mem.Variable, now) || ca.units.declined[mem.sequence].number == mem.Number {
			return false
		}
	}

	cost := ca.cost(u)
	return ca.total+cost <= ca.maxBytes && ca.bytes[u.owner]+cost <= ca.maxBytes/4 && ca.units.continuesSequences(u) && ca.units.needsMet(u)
}

// accept shows and stores a friend's unit that has passed all checks.
func (ca *relay) accept(u *unit) {
	for _, mem := range u.members {
		if ca.shared.isNew(mem.Variable) {
			ca.holds.holdIfKnownEmpty(mem.Variable)
		}

		if ca.display.unreadable(ca.vars.byID[mem.Variable]) != nil { // the device already holds the maximum number of variables
			return
		}
	}

	u.position, u.turn = ca.logs.nextPosition(), ca.logs.nextTurn()
	ca.units.add(u)
	ca.units.store(u)

	ca.addToLayers(u, func(v *variable, mem member) {
		// A removal that the device keeps (friends_removal.go) may remove this addition, and only sharedSet.layer applies such
		// removals. If there are none, the cache and the watchers get the change as a delta.
		if len(ca.shared.byID[v.id].removals) > 0 {
			v.invalidate()
		} else if v.shown != nil || v.trail != nil {
			ca.display.cached(v)
			v.trail.add(v.join(ca.shared.effect(v, mem)))
		}

		ca.vars.setFriendChanges(v, v.friendChanges+1)
		ca.out.changed(v)
	})

	ca.dueWork.progressed()
	ca.dueWork.pushLater()
}

// addToLayers adds to their layers those changes of a friend's unit that no statement counts. It calls beforeAdd for each of
// them.
func (ca *relay) addToLayers(u *unit, beforeAdd func(*variable, member)) {
	for _, mem := range u.members {
		c := ca.shared.get(mem.Variable)
		c.relayedUnit = true
		if !ca.shared.inBase(mem) {
			beforeAdd(ca.vars.byID[c.id], mem)
			c.layer = append(c.layer, mem)
			ca.units.index(mem)
		}
	}

	cost := ca.cost(u)
	ca.bytes[u.owner], ca.total = ca.bytes[u.owner]+cost, ca.total+cost
	if u.Amount > 0 {
		ca.amounts[u.owner] += u.Amount
	}
}

// survivesSweep reports whether a friend's unit is kept. The device must hold all its variables, and at least one of its changes
// must not be in a statement yet. The unit must still continue its sequences, have its needs met, and not overreach.
func (ca *relay) survivesSweep(u *unit) bool {
	pending := false
	for _, mem := range u.members {
		if v := ca.vars.byID[mem.Variable]; v == nil || !v.complete {
			return false
		}
		pending = pending || !ca.shared.inBase(mem)
	}

	return pending && !u.abandoned && ca.units.continuesSequences(u) && (u.counted || ca.units.needsMet(u)) && !ca.shared.overreaches(u)
}

// sweepIfDue sweeps if any part has requested it.
func (ca *relay) sweepIfDue() {
	if ca.dueWork.sweep {
		ca.sweep()
	}
}

// sweep removes the units that are no longer pending, and rebuilds the indexes, the layers and the byte counts from the rest. It
// indexes the local units first, because the units of friends may depend on them.
func (ca *relay) sweep() {
	ca.units.clearIndexes()
	clear(ca.bytes)
	clear(ca.amounts)
	ca.total = 0
	ca.identity.trimAliases()

	for _, c := range ca.shared.byID {
		c.layer = nil
		c.relayedUnit = false
	}

	ca.units.remove(func(u *unit) bool { return !u.fromFriend() && !ca.reindex(u) })
	countBefore := len(ca.units.all)

	ca.units.remove(func(u *unit) bool {
		switch {
		case !u.fromFriend():
		case ca.survivesSweep(u):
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
	ca.dueWork.pushLater()
	if len(ca.units.all) == countBefore { // no friend's unit was removed, so the signed needs are still correct
		return
	}

	ca.units.unsign()
	ca.dueWork.progressed()
	if len(ca.peers.all) > 0 { // changes may have been withheld from the peers
		for _, v := range ca.vars.matching(func(v *variable) bool { return len(v.log) > 0 }) {
			ca.peers.shareLog(v)
		}
	}
}

// discard deletes a friend's unit that does not survive a sweep.
func (ca *relay) discard(u *unit) {
	ca.out.store(u.key(), nil)
	for _, mem := range u.members {
		if ca.shared.inBase(mem) {
			continue
		}

		// A change in the log, or a draft, may have observed this change. Its author may push it in the meantime, so only a new
		// statement can tell whether the ledger has assigned names to its dots.
		if c := ca.shared.byID[mem.Variable]; c != nil && (c.logNeedsFriend || len(ca.logs.drafts) > 0) {
			ca.statements.requireFreshStatement(c.id)
		}

		ca.links.askAgain() // its author may sign it again, without the need that was abandoned
	}
}

// reindex indexes the changes of a unit that are still in their logs, and reports whether there are any.
func (ca *relay) reindex(u *unit) (pending bool) {
	for i := range u.members {
		if mem := &u.members[i]; !mem.entry.removed {
			mem.sequence = ca.shared.sequenceOf(ca.identity.owner, mem.Change)
			pending = true
			ca.units.index(*mem)
		}
	}

	ca.dropStaleSignature(u)
	ca.persistPartialGroup(u, pending)
	return pending
}

// updateLayer updates a variable's change count, cached state and flags to match its layer, from which a sweep may have removed
// changes.
func (ca *relay) updateLayer(c *sharedVariable) {
	v := ca.vars.byID[c.id]
	if v == nil {
		ca.shared.forget(c)
		return
	}

	if n := len(c.layer); n != v.friendChanges {
		ca.vars.setFriendChanges(v, n)
		v.invalidate()
		ca.out.changed(v)
	}

	if len(c.removals) > 0 {
		ca.removals.reviewLater(c.id)
	}

	c.logNeedsFriend = v.friendChanges > 0 && slices.ContainsFunc(v.log, func(e *entry) bool { return ca.units.observesFriend(ca.units.memberOf(e)) })
	if !ca.shared.follows(v) {
		ca.shared.forget(c)
		ca.bases.settle(v)
	}
}
