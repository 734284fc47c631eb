package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file finds the needs of edits of texts and lists, for friends_needs.go and friends_admit.go. The id of a character
// names its writer, and does not say which change has inserted it. So unitIndex notes which waiting change has inserted
// which characters. An edit that builds on those characters needs that change, as if it had observed its dots.

// textWriter is the name under which a device inserts characters into one variable.
type textWriter struct {
	variable commit.Tag
	name     crdt.Actor
}

// insertion is a range of character ids, and the change that has inserted them.
type insertion struct {
	crdt.Run
	by member
}

// footprints returns what a change does to texts and lists: the ids that it inserts (Made), and those that it follows,
// deletes or moves (Needs). The unit caches them for all its members.
func (us *unitIndex) footprints(one member) []crdt.Footprint {
	u := one.unit
	for _, next := range u.members[len(u.footprints):] {
		u.footprints = append(u.footprints, us.vars.footprints(next.Change))
	}

	if i := slices.IndexFunc(u.members, func(o member) bool { return o.Change == one.Change }); i >= 0 {
		return u.footprints[i]
	}

	return nil
}

// ownedBy says that a change uses only writers' names that belong to the devices of owner. A friend's change with another
// name is forged, and an own change with one would give away a secret.
func (us *unitIndex) ownedBy(one member, owner commit.Owner) bool {
	return (&crdt.Findings{Sequences: us.footprints(one)}).OwnedBy(owner, false)
}

func (us *unitIndex) noteInsertions(one member) {
	for _, s := range us.footprints(one) {
		for run := range s.Made.Runs() {
			w := textWriter{one.sequence.variable, run.Actor}
			all := us.insertions[w]
			us.insertions[w] = slices.Insert(all, sort.Search(len(all), func(i int) bool { return all[i].To > run.To }), insertion{run, one})
		}
	}
}

// earlierInsertions returns the waiting insertions that a change builds on, of earlier units.
func (us *unitIndex) earlierInsertions(one member) []insertion {
	return slices.DeleteFunc(us.builtOn(one), func(in insertion) bool {
		return one.unit.order != 0 && in.by.unit.order >= one.unit.order // 0: it is not in the index yet
	})
}

// awaitsReturned says whether a change of a log must wait for a friend's insertion on which it builds, and which the device
// had given up and has got again. The friend's unit is now the later of the two, and may claim to need the own change. To
// avoid a deadlock, the own change waits only while some friend's unit can be handed in, and for giveUpTicks at most.
func (us *unitIndex) awaitsReturned(one member) bool {
	own := one.unit
	waits := func(u *unit) bool { return u.ofFriend() && !u.counted }
	returned := func(in insertion) bool { return waits(in.by.unit) && in.by.unit.order > own.order }
	if us.vars.ofFriends == 0 || !slices.ContainsFunc(us.builtOn(one), returned) {
		return false
	}

	own.waitsUntil = cmp.Or(own.waitsUntil, us.dueWork.ticks+giveUpTicks)
	return us.dueWork.ticks < own.waitsUntil && slices.ContainsFunc(us.all, func(u *unit) bool { return waits(u) && !us.overtakes(u, nil) })
}

// builtOn returns the waiting insertions that a change builds on, of all units.
func (us *unitIndex) builtOn(one member) (found []insertion) {
	if len(us.insertions) == 0 || one.unit == nil {
		return nil
	}

	for _, s := range us.footprints(one) {
		for run := range s.Needs.Runs() {
			all := us.insertions[textWriter{one.sequence.variable, run.Actor}]
			for i := sort.Search(len(all), func(i int) bool { return all[i].To >= run.From }); i < len(all) && all[i].From <= run.To; i++ {
				found = append(found, all[i])
			}
		}
	}

	return found
}

// insertedBefore returns what a friend's change may build on beside the base: the waiting insertions of earlier units, and
// those of the earlier changes of its own group.
func (us *unitIndex) insertedBefore(one member) *crdt.Context {
	var earlier crdt.Context
	for _, in := range us.earlierInsertions(one) {
		earlier.AddRun(in.Run)
	}

	for i, o := range one.unit.members {
		if o.Change == one.Change || len(us.footprints(one)) == 0 {
			break
		}

		for _, s := range one.unit.footprints[i] {
			if o.Variable == one.Variable {
				earlier.Join(&s.Made)
			}
		}
	}

	return &earlier
}
