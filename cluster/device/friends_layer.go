package device

import (
	"sort"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func (f *Friends) layer(v *variable) {
	for _, one := range f.common(v.id).layer {
		v.join(f.effect(v, one))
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
	return f.inBase(one) || p.counted && f.common(v.id).lapsed || p.owner == f.owner && f.m.has(v, *one.Change)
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
	if run.Actor.IsOpening() {
		run.Actor = f.alias(one.parcel.owner, run.Actor)
	}
	stated := f.commons[v.id].receipt(run.Actor)
	_ = stated.Became(run, commit.Actor, each) // the rest still waits
	name := f.aliases[run.Actor]
	if r := find(v.receipts, name); r != nil {
		_ = r.Became(run, commit.Actor, each)
	}
	if run.To = min(run.To, f.couldSee(one, run.Actor)); run.From > run.To {
		return
	}
	if each(run); name != 0 {
		each(crdt.Run{Actor: name, From: run.From, To: run.To})
	}
}

// couldSee returns the last waiting dot of an alias that a friend's change can have observed. Without that bound it could hide
// what this device adds later.
func (f *Friends) couldSee(one member, alias crdt.Actor) uint64 {
	if alias == one.strand.alias {
		return one.After
	}
	for _, n := range one.parcel.Needs {
		if s := (strand{n.Variable, n.Alias}); s == (strand{one.strand.variable, alias}) {
			all := f.strands[s] // the one that it needs may have been refused since
			if i := sort.Search(len(all), func(i int) bool { return all[i].Number > n.Number }); i > 0 {
				return all[i-1].Last
			}
		}
	}
	return 0
}
