package device

import (
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func (f *Friends) layer(v *variable) {
	for _, one := range f.common(v.id).layer {
		v.join(f.effect(v, one))
	}
	for _, r := range f.common(v.id).removals { // a friend may have brought the addition back
		v.join(v.ended(&r.Change, func(run crdt.Run, each func(crdt.Run)) {
			if isAlias(run) {
				each(run)
			}
		}))
	}
}

func (f *Friends) otherName(v *variable, run crdt.Run, each func(crdt.Run)) {
	if run.Actor.IsOpening() {
		run.Actor = f.alias(f.owner, run.Actor)
		stated := f.commons[v.id].receipt(run.Actor) // the variable has receipts only for what has been in its log
		_ = stated.Became(run, commit.Actor, each)
	} else {
		run.Actor = f.aliases[run.Actor]
	}
	if run.Actor != 0 {
		each(run)
	}
}

// shownOtherwise says that the base or the log has a change of the layer too.
func (f *Friends) shownOtherwise(v *variable, one member) bool {
	p := one.parcel
	return f.inBase(one) || p.owner == f.owner && f.m.has(v, *one.Change)
}

// effect returns the delta that shows the next change of a layer. One that this build cannot apply shows nothing.
func (f *Friends) effect(v *variable, one member) []byte {
	if f.shownOtherwise(v, one) {
		return nil
	}
	alias := one.strand.alias
	naming := &crdt.Naming{
		After: one.After, Writer: commit.Actor,
		Became: func(run crdt.Run, each func(crdt.Run)) error {
			f.namesOf(v, one, run, each)
			return nil
		},
	}
	delta, own, err := v.lattice.EffectAs(alias, v.rows[alias], one.Op, naming)
	if found := naming.Found; err != nil || found.Online != "" || found.Last-found.First != one.Last-one.After {
		return nil
	}
	v.rows[alias] = own
	return delta
}

// namesOf calls each with all names that the device has for dots which a friend's change has observed.
func (f *Friends) namesOf(v *variable, one member, run crdt.Run, each func(crdt.Run)) {
	if run.Actor.IsOpening() { // the ledger knows those of the author's principal
		run.Actor = f.alias(one.parcel.owner, run.Actor)
	} else if seen := one.couldSee(run.Actor); !f.judge.Passes(friend.ParcelReach, run.To <= seen) {
		run.To = seen
	}
	stated := f.commons[v.id].receipt(run.Actor)
	_ = stated.Became(run, commit.Actor, each) // the rest still waits
	name := f.aliases[run.Actor]
	if r := find(v.receipts, name); r != nil {
		_ = r.Became(run, commit.Actor, each)
	}
	if run.To = min(run.To, one.couldSee(run.Actor)); run.From > run.To {
		return
	}
	if each(run); name != 0 {
		each(crdt.Run{Actor: name, From: run.From, To: run.To})
	}
}

// couldSee returns the last dot of an alias that a friend's change can have observed.
func (one member) couldSee(alias crdt.Actor) uint64 {
	if alias == one.strand.alias {
		return one.After
	}
	return friend.Seen(one.parcel.Needs, one.strand.variable, alias)
}
