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

// A unit names its needs: for each sequence, the last change that the unit depends on. A friend.Need has the tag and the
// alias of the sequence, and the Number and the last dot (Dots) of that change. A device shows a friend's unit only while it
// has those changes, and a silo applies the unit only after them.
//
// carrier.sign calls needs and locate for a unit of the logs. The unit depends on the waiting changes whose dots it has
// observed, and on those that have inserted the characters which it edits (friends_text.go). A group depends on all earlier
// changes that wait. For a friend's unit, the device calls met and overreaches when the unit arrives, and in each sweep.
//
// The needs also bound what a unit may remove. Dots are consecutive, so a dishonest author could name dots that another
// device has yet to make, and remove that addition in advance. An honest unit has a need for each dot that it has observed
// under an alias, unless its device had given that change up. Dots beyond the needs are the unit's excess. Excess does no
// harm while the ledger has not applied those dots: the ledger has no names for them, and devices do not show their removal.
// Once the ledger has applied them, the unit overreaches. Devices drop it and silos put it off, until its author signs it
// again with the missing need.

// causes returns the waiting changes of other sequences whose dots a change of a log has observed.
func (us *unitIndex) causes(one member) (all []member) {
	v := us.vars.byID[one.Variable]
	if v == nil {
		return nil
	}

	for _, run := range v.observed(one.Op, false) {
		s := sequenceID{one.sequence.variable, run.Actor}

		// The dots are of a change in a log. bySequence has that change under its alias.
		if run.Actor.IsOpening() {
			s.alias = us.identity.alias(us.identity.owner, run.Actor)
		}

		// Dots up to changes[0].After belong to changes that no longer wait. Of the others, the one with the run's last dot
		// is enough: a sequence takes effect in order.
		if changes := us.bySequence[s]; s != one.sequence && len(changes) > 0 && run.To > changes[0].After {
			to := min(run.To, changes[len(changes)-1].Last)
			all = append(all, us.find(s, func(c member) bool { return c.Last >= to }))
		}
	}

	for _, in := range us.earlierInsertions(one) {
		if in.by.sequence != one.sequence {
			all = append(all, in.by)
		}
	}

	return all
}

// observesFriend says whether a change of a log depends on one in the layer. Unlike causes it does not translate openings,
// because what was seen in the layer is observed under an alias.
func (us *unitIndex) observesFriend(one member) bool {
	if slices.ContainsFunc(us.earlierInsertions(one), func(in insertion) bool { return in.by.unit.ofFriend() }) {
		return true
	}

	return slices.ContainsFunc(us.vars.byID[one.Variable].observed(one.Op, false), func(run crdt.Run) bool {
		return slices.ContainsFunc(us.bySequence[sequenceID{one.sequence.variable, run.Actor}], func(c member) bool {
			return c.unit.ofFriend() && c.After < run.To && c.Last >= run.From
		})
	})
}

// needs returns the needs of a unit of the logs: what it has observed, and for a group all that the device had shown.
func (us *unitIndex) needs(u *unit) (needs []friend.Need) {
	var all []member
	for _, one := range u.members {
		all = append(all, us.causes(one)...)
	}

	if u.members[0].Grouped() {
		for _, changes := range us.bySequence {
			if n := sort.Search(len(changes), func(i int) bool { return changes[i].unit.order >= u.order }); n > 0 {
				all = append(all, changes[n-1])
			}
		}
	}

	sort.Slice(all, func(i, j int) bool {
		a, b := all[i], all[j]
		return cmp.Or(bytes.Compare(a.sequence.variable[:], b.sequence.variable[:]),
			cmp.Compare(a.sequence.alias, b.sequence.alias), cmp.Compare(b.Number, a.Number)) < 0
	})

	// all is sorted by sequence, and then by falling number. So the first of each sequence is its need.
	for i, one := range all {
		if one.unit != u && (i == 0 || one.sequence != all[i-1].sequence) {
			needs = append(needs, friend.Need{Variable: one.sequence.variable, Alias: one.sequence.alias, Number: one.Number, Dots: one.Last})
		}
	}

	return us.shared.withCounted(u, needs)
}

// locate adds to a group, for each need, the locator of the shared scope that has the need's variable. A need names its
// variable only by a tag. A locator is a hash of a scope that only devices with an overlapping grant recognise
// (friend.Veil). With it, a friend can tell that the variable is in one of its ranges, even if it has not heard of the key.
// A single change needs no locator, because all its needs are in its own variable.
func (us *unitIndex) locate(body *friend.Unit) {
	if !body.Changes[0].Grouped() {
		return
	}

	for i, n := range body.Needs {
		changes := us.bySequence[sequenceID{n.Variable, n.Alias}]
		if len(changes) == 0 { // withCounted has added it, so its variable is one of the group's own, which the friend knows
			continue
		}

		locator := us.identity.locator(changes[0].Variable)
		at := slices.IndexFunc(body.Locators, func(l []byte) bool { return bytes.Equal(l, locator) })
		if at < 0 && locator != nil {
			at, body.Locators = len(body.Locators), append(body.Locators, locator)
		}

		body.Needs[i].Locator = uint64(at + 1) // 0 if the device shares no scope with that variable
	}
}

// met says whether the device has all changes that a friend's unit needs: in a statement, a base, a log or a layer.
//
// It skips a need in another variable if the device has no sharedVariable of that, and the need's locator overlaps none of
// the shared ranges. The device shows no changes of friends there, and the silo still checks the need. u.unknown remembers
// such variables, so that a sweep does not drop a unit that is shown when the device begins to share one of them.
func (us *unitIndex) met(u *unit) bool {
	inRange := us.identity.rangeTest(u)
	return us.identity.judge.Passes(friend.UnitNeeds, !slices.ContainsFunc(u.Needs, func(n friend.Need) bool {
		c := us.shared.byTag[n.Variable]
		if i := slices.IndexFunc(u.members, func(one member) bool { return one.sequence.variable == n.Variable }); i >= 0 {
			c = us.shared.byID[u.members[i].Variable]
		} else if u.unknown[n.Variable] || c == nil && !inRange(n.Locator) {
			u.unknown[n.Variable] = true
			return false
		}

		number, _ := us.reach(c, sequenceID{n.Variable, n.Alias})
		return number < n.Number
	}))
}

// withCounted adds needs for the changes that u has observed under their aliases, and that no longer wait because a
// statement counts them. Without those needs the unit would overreach.
func (ss *sharedSet) withCounted(u *unit, needs []friend.Need) []friend.Need {
	for _, e := range ss.excesses(u, needs) {
		r := ss.byTag[e.variable].receipt(e.Actor)
		if !friend.Overreaches(e.Run, e.seen, r) {
			continue
		}

		needs = slices.DeleteFunc(needs, func(n friend.Need) bool { return n.Variable == e.variable && n.Alias == e.Actor })
		needs = append(needs, friend.Need{Variable: e.variable, Alias: e.Actor, Number: r.Count, Dots: r.Dots})
	}

	return needs
}

// excess is a range of dots that a unit has observed under an alias, and that goes beyond the unit's needs. seen is the last
// dot that the needs cover.
type excess struct {
	crdt.Run
	variable commit.Tag
	seen     uint64
}

// excesses returns the excess of u, if it has those needs. Dots under an opening are no excess: they are of the author's own
// principal, and the ledger translates them itself.
func (ss *sharedSet) excesses(u *unit, needs []friend.Need) (all []excess) {
	for _, one := range u.members {
		for _, run := range (&variable{lattice: ss.vars.lattice(one.Variable)}).observed(one.Op, false) {
			if seen := friend.Seen(needs, one.sequence.variable, run.Actor); !run.Actor.IsOpening() && run.To > seen {
				all = append(all, excess{run, one.sequence.variable, seen})
			}
		}
	}

	return all
}

// overreaches says that the device's statements show some of the excess of a signed unit as applied. The silo makes the same
// check with the ledger's receipts, so it would not take the unit. u.beyond caches the excess.
func (ss *sharedSet) overreaches(u *unit) bool {
	if !u.beyondKnown {
		u.beyond = ss.excesses(u, u.Needs)
		u.beyondKnown = true
	}

	return !ss.identity.judge.Passes(friend.UnitReach, !slices.ContainsFunc(u.beyond, func(e excess) bool {
		return friend.Overreaches(e.Run, e.seen, ss.byTag[e.variable].receipt(e.Actor))
	}))
}
