package device

import (
	"cmp"
	"slices"
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The characters of a text have the names of pens, which say nothing of strands. So the device notes which waiting change has
// inserted which. A change that builds on those needs that one, as if it had observed its dots.

// writer is the name of a pen in one variable.
type writer struct {
	variable commit.Tag
	name     crdt.Actor
}

// insertion is a run that a change has inserted.
type insertion struct {
	crdt.Run
	by member
}

// sequencing is implemented by the types of package variable.
type sequencing interface {
	Sequences(op []byte) crdt.Findings
}

// sequences returns what a change does to texts and lists.
func (f *Friends) sequences(one member) []crdt.Footprint {
	p := one.parcel
	for _, next := range p.members[len(p.sequences):] {
		p.sequences = append(p.sequences, f.m.footprints(next.Change))
	}
	if i := slices.IndexFunc(p.members, func(o member) bool { return o.Change == one.Change }); i >= 0 {
		return p.sequences[i]
	}
	return nil
}

// ownedBy says that only the devices of an owner can use the names in a change. Any other signature is forged, or is a secret.
func (f *Friends) ownedBy(one member, owner commit.Owner) bool {
	return (&crdt.Findings{Sequences: f.sequences(one)}).OwnedBy(owner, false)
}

func (f *Friends) noteInsertions(one member) {
	for _, s := range f.sequences(one) {
		for run := range s.Made.Runs() {
			w := writer{one.strand.variable, run.Actor}
			all := f.insertions[w]
			f.insertions[w] = slices.Insert(all, sort.Search(len(all), func(i int) bool { return all[i].To > run.To }), insertion{run, one})
		}
	}
}

// foundations returns the waiting insertions that a change builds on, of earlier parcels.
func (f *Friends) foundations(one member) []insertion {
	return slices.DeleteFunc(f.builtOn(one), func(in insertion) bool {
		return one.parcel.order != 0 && in.by.parcel.order >= one.parcel.order // 0: it is not shelved yet
	})
}

// awaitsReturned says whether a change of a log builds on a friend's that the device has given up, has got again, and is about to hand
// in. That parcel is the later one now, and may claim to need the change. So the change waits only while some parcel can go, and for
// patienceTicks at most.
func (f *Friends) awaitsReturned(one member) bool {
	own := one.parcel
	waits := func(p *parcel) bool { return p.ofFriend() && !p.counted }
	returned := func(in insertion) bool { return waits(in.by.parcel) && in.by.parcel.order > own.order }
	if f.m.ofFriends == 0 || !slices.ContainsFunc(f.builtOn(one), returned) {
		return false
	}
	own.waitsUntil = cmp.Or(own.waitsUntil, f.ticks+patienceTicks)
	return f.ticks < own.waitsUntil && slices.ContainsFunc(f.parcels, func(p *parcel) bool { return waits(p) && !f.overtakes(p, nil) })
}

// builtOn is foundations of all parcels.
func (f *Friends) builtOn(one member) (found []insertion) {
	if len(f.insertions) == 0 || one.parcel == nil {
		return nil
	}
	for _, s := range f.sequences(one) {
		for run := range s.Needs.Runs() {
			all := f.insertions[writer{one.strand.variable, run.Actor}]
			for i := sort.Search(len(all), func(i int) bool { return all[i].To >= run.From }); i < len(all) && all[i].From <= run.To; i++ {
				found = append(found, all[i])
			}
		}
	}
	return found
}

// insertedBefore returns what a friend's change may build on beside the base.
func (f *Friends) insertedBefore(one member) *crdt.Context {
	var earlier crdt.Context
	for _, in := range f.foundations(one) {
		earlier.AddRun(in.Run)
	}
	for i, o := range one.parcel.members {
		if o.Change == one.Change || len(f.sequences(one)) == 0 {
			break
		}
		for _, s := range one.parcel.sequences[i] {
			if o.Variable == one.Variable {
				earlier.Join(&s.Made)
			}
		}
	}
	return &earlier
}
