package device

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// exchange.handleUnit calls wants for each unit that a friend sends, and calls accept once the unit has passed all checks. The
// Machine calls onLogged for each entry that is appended to a log, so that local changes and changes from friends have a single
// order. Any component may request a sweep through dueWork, and Friends.step then runs it.
//
// See doc.go for the terms that this file uses.

// relay keeps the changes from friends until a statement covers them. It accepts them, shows them, and limits their total size.
// It also signs the changes in the logs for friends.
//
// Units are never removed individually. After any event that may have made a unit obsolete, a sweep checks all units and rebuilds
// the layers.
type relay struct {
	*env
	openings     *openings
	groups       *groupOrder
	logs         *changeLogs
	refused      *refusals
	visibleState *visibleState
	peers        *peerSet
	bases        *bases
	holds        *holds
	dueWork      *dueWork
	identity     *identity
	links        *linkSet
	shared       *sharedSet
	units        *unitIndex
	statements   *statements
	removals     *removals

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
func (rl *relay) start() {
	rl.started = true
	for _, e := range rl.logs.since(0) {
		rl.onLogged(rl.vars.byID[e.Variable], e)
	}

	rl.units.sortLoaded()
	rl.sweep()
}

// onLogged adds an entry that was appended to a log to a local unit.
func (rl *relay) onLogged(v *variable, e *entry) {
	if !rl.started {
		return
	}

	mem := rl.units.addEntry(e)
	rl.statements.translate(v, e) // a statement may have arrived while the entry was being stored
	if v.friendChanges == 0 {
		return
	}

	c := rl.shared.get(v.id)

	// A peer's change may have arrived through a friend before, and so may be in the layer too. That is possible only if the
	// device relays a unit of its own principal.
	c.logNeedsFriend = c.logNeedsFriend || rl.units.observesFriend(mem)
	if !e.own && rl.bytes[rl.identity.owner] > 0 {
		v.invalidate() // the layer may have shown it
	}
}

// isRelaying reports whether the device relays a friend's unit that arrived at or before the given ordinal.
func (rl *relay) isRelaying(ordinal uint64) bool {
	return rl.vars.friendChanges > 0 && slices.ContainsFunc(rl.units.all, func(u *unit) bool { return u.fromFriend() && u.ordinal <= ordinal })
}

// sign sets u.Signed for a local unit. It leaves the field unchanged if friends must not get the unit: a write grant is missing,
// a change is refused or hidden, resubmissions are pending, the unit is too large or is an incomplete group, or it fails ownedBy.
func (rl *relay) sign(u *unit, now int64) {
	body := friend.Unit{Certificate: rl.identity.stored.Certificate}
	var usedGrants []int
	for _, mem := range u.members {
		index := rl.identity.verifier.Allows(rl.identity.grants, mem.Variable, true, now)
		if index < 0 || mem.Refusal != 0 || mem.entry.hidden || len(rl.vars.byID[mem.Variable].resubmissions) > 0 || !rl.units.ownedBy(mem, rl.identity.owner) {
			return
		}

		if !slices.Contains(usedGrants, index) {
			usedGrants = append(usedGrants, index)
			body.Grants = append(body.Grants, rl.identity.signed[index])
		}

		body.Changes, body.Bases = append(body.Changes, *mem.Change), append(body.Bases, rl.shared.byID[mem.Variable].lineage().Head())
	}

	// Past identifies the states of the cluster that this device has seen (see Mark).
	body.Needs, body.Past = rl.units.declaredDependencies(u), (&Past{Marks: rl.meta.marks}).Append(nil)
	rl.units.addLocators(&body) // adds hashes of the shared scopes that contain the dependencies
	b := body.Append(nil)
	if !friend.IsUnit(body.Changes) || len(body.Needs) > friend.MaxNeeds || len(b)+grant.SignatureSize > friend.MaxUnit {
		return
	}

	// Seal appends the device's signature to the encoded unit.
	u.Signed, u.uncovered, u.uncoveredKnown = rl.identity.credentials.Seal(grant.OfUnit, b), rl.shared.uncoveredRuns(u, body.Needs), true
	for _, mem := range u.members {
		mem.entry.maybeApplied = true
		if !mem.entry.removed {
			rl.clock.noteAhead(rl.vars.byID[mem.Variable], mem.entry, 0)
		}
	}
}

// dropStaleSignature drops the signature of a local unit that now exceeds its dependencies, because friends drop such a unit. The
// unit is then signed and sent again, and so are the units that follow it.
func (rl *relay) dropStaleSignature(u *unit) {
	if len(u.uncovered) == 0 || !rl.shared.exceedsDependencies(u) {
		return
	}
	u.Signed, u.uncovered = nil, nil
	rl.links.resendUnits()
}

// cost returns how much of FriendsConfig.MaxBytes a friend's unit takes.
func (rl *relay) cost(u *unit) int {
	cost := len(u.Signed)
	for _, mem := range u.members {
		cost += changeCost
		if mem.Number == 1 && rl.shared.byID[mem.Variable].lineage() == nil {
			cost += noStatementCost
		}
	}

	return cost
}

// wants reports whether the device can show a friend's unit now, and has capacity for it within FriendsConfig.MaxBytes. It
// verifies no signatures. Each change must meet these conditions:
//   - canShow: the variable is a new key of a range, or it can be read and the device knows which changes its base contains.
//   - recentEnough: the device's statement belongs to the same history as the author's (u.Bases), and is no older.
//   - The device has a grant for the variable, and the silo has not declined this change before.
//
// The unit must also be the next in each of its sequences, and its dependencies must be met.
func (rl *relay) wants(u *unit, now int64) bool {
	for i, mem := range u.members {
		v := rl.vars.byID[mem.Variable]
		canShow := rl.shared.isNew(mem.Variable) || rl.visibleState.unreadable(v) == nil && rl.shared.knowsBaseChanges(v)
		recentEnough := rl.identity.verifier.Passes(friend.UnitNeeds, rl.shared.byID[mem.Variable].lineage().Has(u.Bases[i]))
		if !canShow || !recentEnough || !rl.identity.granted(mem.Variable, now) || rl.units.declined[mem.sequence].number == mem.Number {
			return false
		}
	}

	cost := rl.cost(u)
	return rl.total+cost <= rl.maxBytes && rl.bytes[u.owner]+cost <= rl.maxBytes/4 && rl.units.continuesSequences(u) && rl.units.dependenciesMet(u)
}

// accept shows and stores a friend's unit that has passed all checks.
func (rl *relay) accept(u *unit) {
	for _, mem := range u.members {
		if rl.shared.isNew(mem.Variable) {
			rl.holds.holdIfKnownEmpty(mem.Variable)
		}

		if rl.visibleState.unreadable(rl.vars.byID[mem.Variable]) != nil { // the device already holds the maximum number of variables
			return
		}
	}

	u.position, u.ordinal = rl.logs.nextPosition(), rl.logs.nextOrdinal()
	rl.units.add(u)
	rl.units.store(u)

	rl.addToLayers(u, func(v *variable, mem member) {
		// A removal that the device keeps (friends_removal.go) may remove this addition, and only sharedSet.layer applies such
		// removals. If there are none, the cache and the watchers get the change as a delta.
		if len(rl.shared.byID[v.id].removals) > 0 {
			v.invalidate()
		} else if v.shown != nil || v.deltaBuffer != nil {
			rl.visibleState.cached(v)
			v.deltaBuffer.add(v.join(rl.shared.effect(v, mem)))
		}

		rl.vars.setFriendChanges(v, v.friendChanges+1)
		rl.out.changed(v)
	})

	rl.dueWork.progressed()
	rl.dueWork.pushLater()
}

// addToLayers adds to their layers those changes of a friend's unit that no statement covers. It calls beforeAdd for each of
// them.
func (rl *relay) addToLayers(u *unit, beforeAdd func(*variable, member)) {
	for _, mem := range u.members {
		c := rl.shared.get(mem.Variable)
		c.relayedUnit = true
		if !rl.shared.inBase(mem) {
			beforeAdd(rl.vars.byID[c.id], mem)
			c.layer = append(c.layer, mem)
			rl.units.index(mem)
		}
	}

	cost := rl.cost(u)
	rl.bytes[u.owner], rl.total = rl.bytes[u.owner]+cost, rl.total+cost
	if u.Amount > 0 {
		rl.amounts[u.owner] += u.Amount
	}
}

// survivesSweep reports whether a friend's unit is kept. The device must hold all its variables, and at least one of its changes
// must not be in a statement yet. The unit must still continue its sequences, have its dependencies met, and not exceed them.
func (rl *relay) survivesSweep(u *unit) bool {
	pending := false
	for _, mem := range u.members {
		if v := rl.vars.byID[mem.Variable]; v == nil || !v.complete {
			return false
		}
		pending = pending || !rl.shared.inBase(mem)
	}

	return pending && !u.abandoned && rl.units.continuesSequences(u) && (u.processed || rl.units.dependenciesMet(u)) && !rl.shared.exceedsDependencies(u)
}

// sweepIfDue sweeps if any component has requested it.
func (rl *relay) sweepIfDue() {
	if rl.dueWork.sweep {
		rl.sweep()
	}
}

// sweep removes the units that are no longer pending, and rebuilds the indexes, the layers and the byte counts from the rest. It
// indexes the local units first, because the units of friends may depend on them.
func (rl *relay) sweep() {
	rl.units.clearIndexes()
	clear(rl.bytes)
	clear(rl.amounts)
	rl.total = 0
	rl.identity.trimAliases()

	for _, c := range rl.shared.byID {
		c.layer = nil
		c.relayedUnit = false
	}

	rl.units.remove(func(u *unit) bool { return !u.fromFriend() && !rl.reindex(u) })
	countBefore := len(rl.units.all)

	rl.units.remove(func(u *unit) bool {
		switch {
		case !u.fromFriend():
		case rl.survivesSweep(u):
			rl.addToLayers(u, func(*variable, member) {})
		default:
			rl.discard(u)
			return true
		}

		return false
	})

	for _, c := range rl.shared.sorted() {
		rl.updateLayer(c)
	}

	rl.dueWork.swept()
	rl.dueWork.pushLater()
	if len(rl.units.all) == countBefore { // no friend's unit was removed, so the signed dependencies are still correct
		return
	}

	rl.units.unsign()
	rl.dueWork.progressed()
	if len(rl.peers.all) > 0 { // changes may have been withheld from the peers
		for _, v := range rl.vars.matching(func(v *variable) bool { return len(v.log) > 0 }) {
			rl.peers.shareLog(v)
		}
	}
}

// discard deletes a friend's unit that does not survive a sweep.
func (rl *relay) discard(u *unit) {
	rl.out.store(u.key(), nil)
	for _, mem := range u.members {
		if rl.shared.inBase(mem) {
			continue
		}

		// A change in the log, or a draft, may have observed this change. Its author may push it in the meantime, so only a new
		// statement can tell whether the ledger has assigned names to its dots.
		if c := rl.shared.byID[mem.Variable]; c != nil && (c.logNeedsFriend || len(rl.logs.drafts) > 0) {
			rl.statements.requireFreshStatement(c.id)
		}

		rl.links.scheduleInventories() // its author may sign it again, without the dependency that was abandoned
	}
}

// reindex indexes the changes of a unit that are still in their logs, and reports whether there are any.
func (rl *relay) reindex(u *unit) (pending bool) {
	for i := range u.members {
		if mem := &u.members[i]; !mem.entry.removed {
			mem.sequence = rl.shared.sequenceOf(rl.identity.owner, mem.Change)
			pending = true
			rl.units.index(*mem)
		}
	}

	rl.dropStaleSignature(u)
	rl.persistPartialGroup(u, pending)
	return pending
}

// updateLayer updates a variable's change count, cached state and flags to match its layer, from which a sweep may have removed
// changes.
func (rl *relay) updateLayer(c *sharedVariable) {
	v := rl.vars.byID[c.id]
	if v == nil {
		rl.shared.forget(c)
		return
	}

	if n := len(c.layer); n != v.friendChanges {
		rl.vars.setFriendChanges(v, n)
		v.invalidate()
		rl.out.changed(v)
	}

	if len(c.removals) > 0 {
		rl.removals.recheckLater(c.id)
	}

	c.logNeedsFriend = v.friendChanges > 0 && slices.ContainsFunc(v.log, func(e *entry) bool { return rl.units.observesFriend(rl.units.memberOf(e)) })
	if !rl.shared.keepsStatement(v) {
		rl.shared.forget(c)
		rl.bases.mergeStaged(v)
	}
}
