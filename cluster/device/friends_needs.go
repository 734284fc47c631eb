package device

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A unit lists its dependencies (friend.Unit.Needs): for each sequence, the last change that the unit depends on. A
// friend.Need contains the tag and the alias of the sequence, and the Number and the last dot (Dots) of that change. A device
// shows a friend's unit only while it has those changes, and a silo applies the unit only after them.
//
// relay.sign calls declaredDependencies and addLocators for a local unit. The unit depends on the pending changes whose dots it
// has observed, and on those that have inserted the characters which it edits (friends_text.go). A group depends on all earlier
// pending changes. For a friend's unit, the device calls dependenciesMet and exceedsDependencies when the unit arrives, and in
// each sweep.
//
// The dependencies also limit what a unit may remove. Dots are consecutive, so a dishonest author could name dots that another
// device has yet to create, and remove that addition in advance. An honest unit has a dependency for each dot that it has observed
// under an alias, unless its device had abandoned that change. Observed dots that no dependency covers are harmless as long as the
// ledger has not applied them, because the ledger has no names for them, and devices do not show their removal. Once the ledger
// has applied them, the unit exceeds its dependencies. Devices then drop the unit and silos postpone it, until its author signs it
// again with the missing dependency.
//
// See doc.go for the terms that this file uses.

// dependencies returns the pending changes of other sequences that a change in a log depends on.
func (us *unitIndex) dependencies(mem member) (deps []member) {
	v := us.vars.byID[mem.Variable]
	if v == nil {
		return nil
	}

	for _, run := range v.observed(mem.Op, false) {
		s := sequenceID{mem.sequence.variable, run.Actor}

		// The dots belong to a change in a log. bySequence lists that change under its alias.
		if run.Actor.IsOpening() {
			s.alias = us.identity.alias(us.identity.owner, run.Actor)
		}

		// Dots up to changes[0].After belong to changes that are no longer pending. Among the other changes, the one with the
		// run's last dot is enough, because a sequence takes effect in order.
		if changes := us.bySequence[s]; s != mem.sequence && len(changes) > 0 && run.To > changes[0].After {
			lastDot := min(run.To, changes[len(changes)-1].Last)
			deps = append(deps, us.find(s, func(c member) bool { return c.Last >= lastDot }))
		}
	}

	for _, in := range us.earlierInsertions(mem) {
		if in.member.sequence != mem.sequence {
			deps = append(deps, in.member)
		}
	}

	return deps
}

// observesFriend reports whether a change in a log depends on a change in the layer. Unlike dependencies, it does not translate
// openings, because dots that were shown in the layer are observed under an alias.
func (us *unitIndex) observesFriend(mem member) bool {
	if slices.ContainsFunc(us.earlierInsertions(mem), func(in insertion) bool { return in.member.unit.fromFriend() }) {
		return true
	}

	return slices.ContainsFunc(us.vars.byID[mem.Variable].observed(mem.Op, false), func(run crdt.Run) bool {
		return slices.ContainsFunc(us.bySequence[sequenceID{mem.sequence.variable, run.Actor}], func(c member) bool {
			return c.unit.fromFriend() && c.After < run.To && c.Last >= run.From
		})
	})
}

// declaredDependencies returns the dependencies of a local unit: the changes that it has observed, and, for a group, all changes
// that the device had shown.
func (us *unitIndex) declaredDependencies(u *unit) (declared []friend.Need) {
	var deps []member
	for _, mem := range u.members {
		deps = append(deps, us.dependencies(mem)...)
	}

	if u.members[0].Grouped() {
		for _, changes := range us.bySequence {
			if n := sort.Search(len(changes), func(i int) bool { return changes[i].unit.order >= u.order }); n > 0 {
				deps = append(deps, changes[n-1])
			}
		}
	}

	sort.Slice(deps, func(i, j int) bool {
		a, b := deps[i], deps[j]
		return cmp.Or(bytes.Compare(a.sequence.variable[:], b.sequence.variable[:]),
			cmp.Compare(a.sequence.alias, b.sequence.alias), cmp.Compare(b.Number, a.Number)) < 0
	})

	// deps is sorted by sequence, and then by descending number. So the first element of each sequence is the one to declare.
	for i, mem := range deps {
		if mem.unit != u && (i == 0 || mem.sequence != deps[i-1].sequence) {
			declared = append(declared, friend.Need{Variable: mem.sequence.variable, Alias: mem.sequence.alias, Number: mem.Number, Dots: mem.Last})
		}
	}

	return us.shared.withProcessed(u, declared)
}

// addLocators adds to a group, for each dependency, the locator of the shared scope that contains the dependency's variable. A
// dependency names its variable only by a tag. A locator is a hash of a scope that only devices with an overlapping grant
// recognise (friend.Veil). With it, a friend can tell that the variable is in one of its ranges, even if it does not know the key.
// A single change needs no locator, because all its dependencies are in its own variable.
//
// body.Locators lists each locator once, and the field Locator of a dependency is a 1-based index into that list.
func (us *unitIndex) addLocators(body *friend.Unit) {
	if !body.Changes[0].Grouped() {
		return
	}

	for i, n := range body.Needs {
		changes := us.bySequence[sequenceID{n.Variable, n.Alias}]
		if len(changes) == 0 { // withProcessed added this dependency, so its variable is one of the group's own, which the friend knows
			continue
		}

		locator := us.identity.locator(changes[0].Variable)
		index := slices.IndexFunc(body.Locators, func(l []byte) bool { return bytes.Equal(l, locator) })
		if index < 0 && locator != nil {
			index, body.Locators = len(body.Locators), append(body.Locators, locator)
		}

		body.Needs[i].Locator = uint64(index + 1) // 0 if the device shares no scope with that variable
	}
}

// dependenciesMet reports whether the device has all changes that a friend's unit depends on, in a statement, a base, a log or a
// layer.
//
// It skips a dependency in another variable if the device has no sharedVariable for that variable, and the dependency's locator
// overlaps none of the shared ranges. The device shows no changes from friends there, and the silo still checks the dependency.
// u.unknown remembers such variables, so that a sweep does not drop a visible unit when the device begins to share one of them.
func (us *unitIndex) dependenciesMet(u *unit) bool {
	inRange := us.identity.rangeTest(u)
	return us.identity.verifier.Passes(friend.UnitNeeds, !slices.ContainsFunc(u.Needs, func(n friend.Need) bool {
		c := us.shared.byTag[n.Variable]
		if i := slices.IndexFunc(u.members, func(mem member) bool { return mem.sequence.variable == n.Variable }); i >= 0 {
			c = us.shared.byID[u.members[i].Variable]
		} else if u.unknown[n.Variable] || c == nil && !inRange(n.Locator) {
			u.unknown[n.Variable] = true
			return false
		}

		number, _ := us.lastKnown(c, sequenceID{n.Variable, n.Alias})
		return number < n.Number
	}))
}

// withProcessed adds dependencies for the changes that u has observed under their aliases, and that are no longer pending because a
// statement covers them. Without them, the unit would exceed its dependencies.
func (ss *sharedSet) withProcessed(u *unit, declared []friend.Need) []friend.Need {
	for _, e := range ss.uncoveredRuns(u, declared) {
		r := ss.byTag[e.variable].receipt(e.Actor)
		// Overreaches reports whether the ledger has applied dots of the run beyond those that the dependencies cover.
		if !friend.Overreaches(e.Run, e.seen, r) {
			continue
		}

		declared = slices.DeleteFunc(declared, func(n friend.Need) bool { return n.Variable == e.variable && n.Alias == e.Actor })
		declared = append(declared, friend.Need{Variable: e.variable, Alias: e.Actor, Number: r.Count, Dots: r.Dots})
	}

	return declared
}

// uncoveredRun is a range of dots that a unit has observed under an alias, and that goes beyond the unit's dependencies. seen is
// the last dot that the dependencies cover.
type uncoveredRun struct {
	crdt.Run
	variable commit.Tag
	seen     uint64
}

// uncoveredRuns returns the dots that u has observed, and that the declared dependencies do not cover. Dots under an opening do
// not count: they belong to the author's own principal, and the ledger translates them itself.
func (ss *sharedSet) uncoveredRuns(u *unit, declared []friend.Need) (result []uncoveredRun) {
	for _, mem := range u.members {
		for _, run := range (&variable{lattice: ss.vars.lattice(mem.Variable)}).observed(mem.Op, false) {
			if seen := friend.Seen(declared, mem.sequence.variable, run.Actor); !run.Actor.IsOpening() && run.To > seen {
				result = append(result, uncoveredRun{run, mem.sequence.variable, seen})
			}
		}
	}

	return result
}

// exceedsDependencies reports whether the device's statements show that some of the uncovered dots of a signed unit have been
// applied. The silo makes the same check with the ledger's receipts, so it would not accept the unit. u.uncovered caches those
// dots.
func (ss *sharedSet) exceedsDependencies(u *unit) bool {
	if !u.uncoveredKnown {
		u.uncovered = ss.uncoveredRuns(u, u.Needs)
		u.uncoveredKnown = true
	}

	return !ss.identity.verifier.Passes(friend.UnitReach, !slices.ContainsFunc(u.uncovered, func(e uncoveredRun) bool {
		return friend.Overreaches(e.Run, e.seen, ss.byTag[e.variable].receipt(e.Actor))
	}))
}
