package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The characters of a text are named after their writers, and those names say nothing of sequences. So the device notes which waiting
// change has inserted which characters. A change that builds on them needs that change, as if it had observed its dots.

// textWriter is the name under which a device inserts characters into one variable.
type textWriter struct {
	variable commit.Tag
	name     crdt.Actor
}

// insertion is a run that a change has inserted.
type insertion struct {
	crdt.Run
	by member
}

// footprints returns what a change does to texts and lists.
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

// ownedBy says that only the devices of an owner can use the names in a change. Any other signature is forged, or is a secret.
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

// foundations returns the waiting insertions that a change builds on, of earlier units.
func (us *unitIndex) foundations(one member) []insertion {
	return slices.DeleteFunc(us.builtOn(one), func(in insertion) bool {
		return one.unit.order != 0 && in.by.unit.order >= one.unit.order // 0: it is not in the index yet
	})
}

// awaitsReturned says whether a change of a log builds on a friend's that the device has given up, has got again, and is about to hand
// in. That unit is the later one now, and may claim to need the change. So the change waits only while some unit can go, and for
// patienceTicks at most.
func (us *unitIndex) awaitsReturned(one member) bool {
	own := one.unit
	waits := func(u *unit) bool { return u.ofFriend() && !u.counted }
	returned := func(in insertion) bool { return waits(in.by.unit) && in.by.unit.order > own.order }
	if us.vars.ofFriends == 0 || !slices.ContainsFunc(us.builtOn(one), returned) {
		return false
	}
	own.waitsUntil = cmp.Or(own.waitsUntil, us.agenda.ticks+patienceTicks)
	return us.agenda.ticks < own.waitsUntil && slices.ContainsFunc(us.all, func(u *unit) bool { return waits(u) && !us.overtakes(u, nil) })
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

// insertedBefore returns what a friend's change may build on beside the base.
func (us *unitIndex) insertedBefore(one member) *crdt.Context {
	var earlier crdt.Context
	for _, in := range us.foundations(one) {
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
