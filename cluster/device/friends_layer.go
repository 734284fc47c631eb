package device

import (
	"github.com/martinelli-go/martinelli/cluster/internal/friend"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The changes from friends are shown in a layer on top of the base and the log of their variable. visibleState.cached calls layer to
// add them.
//
// One dot can have three names. On its author's devices it is named after its opening. Among friends it is named after the
// opening's alias. Once the change has been applied, it has a name that the ledger assigned. A removal must match the dot under
// whichever name it is shown, so this file expands the dots that an operation has observed to all their names.
//
// See doc.go for the terms that this file uses.

// layer joins the changes from friends into the state that a variable shows.
func (ss *sharedSet) layer(v *variable) {
	for _, mem := range ss.get(v.id).layer {
		v.join(ss.effect(v, mem))
	}

	for _, r := range ss.get(v.id).removals { // a friend may have sent the addition again
		v.join(v.removalDelta(&r.Change, func(run crdt.Run, each func(crdt.Run)) {
			if isAlias(run) {
				each(run)
			}
		}))
	}
}

// otherName calls each with the other names of dots that a change in a log has observed, if they have any. For an opening those
// are the ledger's names and the alias. For an alias of this principal it is the opening. identity.aliases maps both ways, and
// returns 0 for any other actor.
func (ss *sharedSet) otherName(v *variable, run crdt.Run, each func(crdt.Run)) {
	if run.Actor.IsOpening() {
		run.Actor = ss.identity.alias(ss.identity.owner, run.Actor)
		statementReceipt := ss.byID[v.id].receipt(run.Actor) // the variable itself has receipts only for changes that have been in its log
		_ = statementReceipt.Became(run, commit.Actor, each) // Became yields the dots that the ledger has assigned to those of run
	} else {
		run.Actor = ss.identity.aliases[run.Actor]
	}

	if run.Actor != 0 {
		each(run)
	}
}

// shownElsewhere reports whether the base or the log also contains a change of the layer.
func (ss *sharedSet) shownElsewhere(v *variable, mem member) bool {
	u := mem.unit
	return ss.inBase(mem) || u.owner == ss.identity.owner && ss.openings.known(v, *mem.Change)
}

// effect returns the delta that shows the next change of a layer. A change that this build cannot apply shows nothing.
func (ss *sharedSet) effect(v *variable, mem member) []byte {
	if ss.shownElsewhere(v, mem) {
		return nil
	}

	alias := mem.sequence.alias
	naming := &crdt.Naming{
		After: mem.After, Writer: commit.Actor,
		Became: func(run crdt.Run, each func(crdt.Run)) error {
			ss.namesOf(v, mem, run, each)
			return nil
		},
	}

	delta, writerState, err := v.lattice.EffectAs(alias, v.writerStates[alias], mem.Op, naming)
	// found.Online is set for an operation that cannot be made without a connection to the silos. The last condition requires
	// the operation to create exactly as many dots as the change claims.
	if found := naming.Found; err != nil || found.Online != "" || found.Last-found.First != mem.Last-mem.After {
		return nil
	}

	v.writerStates[alias] = writerState
	return delta
}

// namesOf calls each with all names that the device has for dots which a friend's change has observed: the ledger's names, the
// alias, and the opening if the alias belongs to this principal. It omits dots that the author cannot have seen (lastVisibleDot), so
// that no friend can remove an addition in advance. The exception is the ledger's names for dots of the author's own openings,
// which are not limited in the ledger either.
func (ss *sharedSet) namesOf(v *variable, mem member, run crdt.Run, each func(crdt.Run)) {
	if run.Actor.IsOpening() { // the ledger knows the openings of the author's principal
		run.Actor = ss.identity.alias(mem.unit.owner, run.Actor)
	} else if seen := mem.lastVisibleDot(run.Actor); !ss.identity.verifier.Passes(friend.UnitReach, run.To <= seen) {
		run.To = seen
	}

	statementReceipt := ss.byID[v.id].receipt(run.Actor)
	_ = statementReceipt.Became(run, commit.Actor, each) // the other dots are still pending
	name := ss.identity.aliases[run.Actor]
	if r := findReceipt(v.receipts, name); r != nil {
		_ = r.Became(run, commit.Actor, each)
	}

	run.To = min(run.To, mem.lastVisibleDot(run.Actor))
	if run.From > run.To {
		return
	}

	each(run)
	if name != 0 {
		each(crdt.Run{Actor: name, From: run.From, To: run.To})
	}
}

// lastVisibleDot returns the last dot of an alias that a friend's change can have observed. In the change's own sequence, that is the
// dot before its first dot. In other sequences, it is the last dot that its dependencies cover.
func (mem member) lastVisibleDot(alias crdt.Actor) uint64 {
	if alias == mem.sequence.alias {
		return mem.After
	}
	return friend.Seen(mem.unit.Needs, mem.sequence.variable, alias)
}
