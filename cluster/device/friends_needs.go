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

// A unit names its needs: for each sequence, the last waiting change that the unit depends on. A device shows a friend's unit only while
// it has those, and a silo applies it only after them. This file finds the needs of the device's own units, and checks those of friends.

// causes returns the waiting changes of other sequences whose dots a change of a log has observed.
func (us *unitIndex) causes(one member) (all []member) {
	v := us.vars.byID[one.Variable]
	if v == nil {
		return nil
	}
	for _, run := range v.observed(one.Op, false) {
		s := sequenceID{one.sequence.variable, run.Actor}
		if run.Actor.IsOpening() {
			s.alias = us.identity.alias(us.identity.owner, run.Actor)
		}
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

// observesFriend says whether a change of a log has observed one in the layer.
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
		return cmp.Or(bytes.Compare(a.sequence.variable[:], b.sequence.variable[:]), cmp.Compare(a.sequence.alias, b.sequence.alias), cmp.Compare(b.Number, a.Number)) < 0
	})
	for i, one := range all {
		if one.unit != u && (i == 0 || one.sequence != all[i-1].sequence) {
			needs = append(needs, friend.Need{Variable: one.sequence.variable, Alias: one.sequence.alias, Number: one.Number, Dots: one.Last})
		}
	}
	return us.shared.withCounted(u, needs)
}

// locate adds to a group, for each need, the locator of the shared scope that has the need's variable. A need names its
// variable only by a tag. With the locator, a friend can tell that the variable is in one of its ranges, even if it has not
// heard of the key.
func (us *unitIndex) locate(body *friend.Unit) {
	if !body.Changes[0].Grouped() {
		return
	}
	for i, n := range body.Needs {
		changes := us.bySequence[sequenceID{n.Variable, n.Alias}]
		if len(changes) == 0 { // it is of a variable of the group
			continue
		}
		locator := us.identity.locator(changes[0].Variable)
		at := slices.IndexFunc(body.Locators, func(l []byte) bool { return bytes.Equal(l, locator) })
		if at < 0 && locator != nil {
			at, body.Locators = len(body.Locators), append(body.Locators, locator)
		}
		body.Needs[i].Locator = uint64(at + 1)
	}
}

// met says whether the device has all changes that a friend's unit needs. It skips needs in variables that the device does
// not share, and notes those in u.unknown.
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

// overreaches says that a signed unit has observed dots beyond its needs, as friend.Overreaches judges that by the device's
// statements. No silo would take that unit.
func (ss *sharedSet) overreaches(u *unit) bool {
	if !u.beyondKnown {
		u.beyond, u.beyondKnown = ss.excesses(u, u.Needs), true
	}
	return !ss.identity.judge.Passes(friend.UnitReach, !slices.ContainsFunc(u.beyond, func(e excess) bool {
		return friend.Overreaches(e.Run, e.seen, ss.byTag[e.variable].receipt(e.Actor))
	}))
}
