package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file finds the dependencies of edits to variables that hold texts and lists, for friends_needs.go and friends_admit.go. The
// id of a character names its writer, but not the change that inserted it. So unitIndex records which pending change has inserted
// which characters. An edit that builds on those characters depends on that change, as if it had observed its dots.
//
// See doc.go for the terms that this file uses.

// textWriter is the name under which a device inserts characters into one variable.
type textWriter struct {
	variable commit.Tag
	name     crdt.Actor
}

// insertion is a range of character ids, and the change that has inserted them.
type insertion struct {
	crdt.Run
	member member
}

// footprints returns what a change does to texts and lists: the ids that it inserts (Made), and those that it follows,
// deletes or moves (Needs). The unit caches them for all its members.
func (us *unitIndex) footprints(mem member) []crdt.Footprint {
	u := mem.unit
	for _, next := range u.members[len(u.footprints):] {
		u.footprints = append(u.footprints, us.vars.footprints(next.Change))
	}

	if i := slices.IndexFunc(u.members, func(o member) bool { return o.Change == mem.Change }); i >= 0 {
		return u.footprints[i]
	}

	return nil
}

// ownedBy reports whether a change uses only writer names that belong to the devices of owner. A friend's change with any other
// name is forged. A local change may use a writer name that belongs to no principal. That name is a hash of a secret which the
// change contains, and which only the writer and the replicas may know, so friends must not get that change.
func (us *unitIndex) ownedBy(mem member, owner commit.Owner) bool {
	return (&crdt.Findings{Sequences: us.footprints(mem)}).OwnedBy(owner, false)
}

func (us *unitIndex) noteInsertions(mem member) {
	for _, s := range us.footprints(mem) {
		for run := range s.Made.Runs() {
			w := textWriter{mem.sequence.variable, run.Actor}
			insertions := us.insertions[w]
			us.insertions[w] = slices.Insert(insertions, sort.Search(len(insertions), func(i int) bool {
				return insertions[i].To > run.To
			}), insertion{run, mem})
		}
	}
}

// earlierInsertions returns the pending insertions of earlier units that a change builds on.
func (us *unitIndex) earlierInsertions(mem member) []insertion {
	return slices.DeleteFunc(us.builtOn(mem), func(in insertion) bool {
		return mem.unit.order != 0 && in.member.unit.order >= mem.unit.order // order 0 means that the unit is not in the index yet
	})
}

// awaitsReacquired reports whether a change in a log must wait for a friend's insertion that it builds on, and that the device had
// abandoned and has received again. The friend's unit is now the later of the two, and may claim to depend on the local change. To
// avoid a deadlock, the local change waits only while some friend's unit can be pushed, and for at most abandonTicks.
func (us *unitIndex) awaitsReacquired(mem member) bool {
	local := mem.unit
	isPending := func(u *unit) bool { return u.fromFriend() && !u.processed }
	isReacquired := func(in insertion) bool { return isPending(in.member.unit) && in.member.unit.order > local.order }
	if us.vars.friendChanges == 0 || !slices.ContainsFunc(us.builtOn(mem), isReacquired) {
		return false
	}

	local.waitsUntil = cmp.Or(local.waitsUntil, us.dueWork.ticks+abandonTicks)
	return us.dueWork.ticks < local.waitsUntil && slices.ContainsFunc(us.all, func(u *unit) bool { return isPending(u) && !us.overtakes(u, nil) })
}

// builtOn returns the pending insertions of all units that a change builds on.
func (us *unitIndex) builtOn(mem member) (found []insertion) {
	if len(us.insertions) == 0 || mem.unit == nil {
		return nil
	}

	for _, s := range us.footprints(mem) {
		for run := range s.Needs.Runs() {
			insertions := us.insertions[textWriter{mem.sequence.variable, run.Actor}]
			for i := sort.Search(len(insertions), func(i int) bool {
				return insertions[i].To >= run.From
			}); i < len(insertions) && insertions[i].From <= run.To; i++ {
				found = append(found, insertions[i])
			}
		}
	}

	return found
}

// insertedBefore returns the ids that a friend's change may build on besides those in the base: the pending insertions of earlier
// units, and the insertions of the earlier changes in its own group.
func (us *unitIndex) insertedBefore(mem member) *crdt.Context {
	var earlier crdt.Context
	for _, in := range us.earlierInsertions(mem) {
		earlier.AddRun(in.Run)
	}

	for i, o := range mem.unit.members {
		if o.Change == mem.Change || len(us.footprints(mem)) == 0 {
			break
		}

		for _, s := range mem.unit.footprints[i] {
			if o.Variable == mem.Variable {
				earlier.Join(&s.Made)
			}
		}
	}

	return &earlier
}
