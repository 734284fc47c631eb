package device

import (
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The changes of friends are shown in a layer over the base and the log of their variable. display.cached calls layer to add
// them.
//
// One dot can have three names. On the devices of its author it has the name of its opening. Among friends it has the
// opening's alias. Once the change is applied, it has a name of the ledger. A removal must hit the dot under whichever name
// it is shown, so the dots that an operation has observed are given all their names here.

// layer joins the changes of friends into what a variable shows.
func (ss *sharedSet) layer(v *variable) {
	for _, one := range ss.get(v.id).layer {
		v.join(ss.effect(v, one))
	}

	for _, r := range ss.get(v.id).removals { // a friend may have brought the addition back
		v.join(v.ended(&r.Change, func(run crdt.Run, each func(crdt.Run)) {
			if isAlias(run) {
				each(run)
			}
		}))
	}
}

// otherName calls each with the other names of dots that a change in a log has observed, if they have any. For an opening
// those are the ledger's names and the alias. For an alias of this principal it is the opening. identity.aliases maps both
// ways, and gives 0 for any other actor.
func (ss *sharedSet) otherName(v *variable, run crdt.Run, each func(crdt.Run)) {
	if run.Actor.IsOpening() {
		run.Actor = ss.identity.alias(ss.identity.owner, run.Actor)
		stated := ss.byID[v.id].receipt(run.Actor) // the variable has receipts only for what has been in its log
		_ = stated.Became(run, commit.Actor, each)
	} else {
		run.Actor = ss.identity.aliases[run.Actor]
	}

	if run.Actor != 0 {
		each(run)
	}
}

// shownOtherwise says that the base or the log has a change of the layer too.
func (ss *sharedSet) shownOtherwise(v *variable, one member) bool {
	u := one.unit
	return ss.inBase(one) || u.owner == ss.identity.owner && ss.openings.has(v, *one.Change)
}

// effect returns the delta that shows the next change of a layer. One that this build cannot apply shows nothing.
func (ss *sharedSet) effect(v *variable, one member) []byte {
	if ss.shownOtherwise(v, one) {
		return nil
	}

	alias := one.sequence.alias
	naming := &crdt.Naming{
		After: one.After, Writer: commit.Actor,
		Became: func(run crdt.Run, each func(crdt.Run)) error {
			ss.namesOf(v, one, run, each)
			return nil
		},
	}

	delta, own, err := v.lattice.EffectAs(alias, v.rows[alias], one.Op, naming)
	// The last condition: the operation must make exactly as many dots as the change claims.
	if found := naming.Found; err != nil || found.Online != "" || found.Last-found.First != one.Last-one.After {
		return nil
	}

	v.rows[alias] = own
	return delta
}

// namesOf calls each with all names that the device has for dots which a friend's change has observed: the ledger's names,
// the alias, and the opening if the alias is of this principal. It leaves out dots that the author cannot have seen
// (couldSee), so that no friend removes an addition in advance. Only for the author's own openings do the ledger's names go
// beyond that, as they will in the ledger.
func (ss *sharedSet) namesOf(v *variable, one member, run crdt.Run, each func(crdt.Run)) {
	if run.Actor.IsOpening() { // the ledger knows those of the author's principal
		run.Actor = ss.identity.alias(one.unit.owner, run.Actor)
	} else if seen := one.couldSee(run.Actor); !ss.identity.judge.Passes(friend.UnitReach, run.To <= seen) {
		run.To = seen
	}

	stated := ss.byID[v.id].receipt(run.Actor)
	_ = stated.Became(run, commit.Actor, each) // the rest still waits
	name := ss.identity.aliases[run.Actor]
	if r := find(v.receipts, name); r != nil {
		_ = r.Became(run, commit.Actor, each)
	}

	run.To = min(run.To, one.couldSee(run.Actor))
	if run.From > run.To {
		return
	}

	each(run)
	if name != 0 {
		each(crdt.Run{Actor: name, From: run.From, To: run.To})
	}
}

// couldSee returns the last dot of an alias that a friend's change can have observed: in its own sequence the dot before its
// first, and otherwise the last that its needs cover.
func (one member) couldSee(alias crdt.Actor) uint64 {
	if alias == one.sequence.alias {
		return one.After
	}
	return friend.Seen(one.unit.Needs, one.sequence.variable, alias)
}
