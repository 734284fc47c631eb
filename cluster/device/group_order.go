package device

import (
	"math"
	"slices"
)

// groupOrder knows the groups that are in logs, and which changes follow them. changeLogs tells it of the entries that come
// and go. queue, handIns and peerSet ask it what may be sent.
//
// A group takes effect after all that its author had seen. The silos have the bases already, so that concerns only the logs,
// but the logs of all variables. A group is therefore a barrier: no change passes it in either direction, on the way to a
// silo or to a peer. Later changes wait too, because a hook may allow them only because of the group.
type groupOrder struct {
	*env

	byID     map[uint64][]*entry // the entries of each group that are in logs
	ordered  []*entry            // all entries from the first group on that has no answer
	lastTurn uint64              // of the last entry of a group
}

// noBarrier is later than all turns.
const noBarrier = math.MaxUint64

// add is called for each entry that joins a log, in a group or not.
func (gs *groupOrder) add(e *entry) {
	if e.Grouped() {
		gs.byID[e.Group.ID] = append(gs.byID[e.Group.ID], e)
		gs.lastTurn = e.turn
	}

	if e.Grouped() || len(gs.ordered) > 0 {
		gs.ordered = append(gs.ordered, e)
	}
}

// remove is called when an entry of a group has left its log. If that entry was refused, the rest of the group is hidden.
func (gs *groupOrder) remove(e *entry) {
	id := e.Group.ID
	gs.byID[id] = slices.DeleteFunc(gs.byID[id], func(other *entry) bool { return other == e })
	if len(gs.byID[id]) == 0 {
		delete(gs.byID, id)
		gs.out.store(groupRecord(id).Key, nil)
	} else if e.Refusal != 0 {
		gs.hide(id)
	}
}

// hide stops showing the changes of a group that are still in logs. They stay there until the ledger has counted them.
func (gs *groupOrder) hide(id uint64) {
	for _, e := range gs.byID[id] {
		if v := gs.vars.byID[e.Variable]; !e.hidden && !gs.config.faults.showsRest.On() {
			e.hidden = true
			gs.out.write(e.record())
			v.rebuild()
			gs.out.changed(v)
		}
	}
}

func (gs *groupOrder) reset() {
	clear(gs.byID)
	gs.ordered = nil
}

// barrier returns the turn of the first group that has no answer, or noBarrier. It drops the entries before that from
// ordered.
func (gs *groupOrder) barrier() uint64 {
	for len(gs.ordered) > 0 && (gs.ordered[0].done || !gs.ordered[0].Grouped()) {
		gs.ordered[0], gs.ordered = nil, gs.ordered[1:]
	}

	if len(gs.ordered) == 0 {
		return noBarrier
	}

	return gs.ordered[0].turn
}

// holdsUp says whether a change of a variable may have to wait for another variable, because of a group.
func (gs *groupOrder) holdsUp(v *variable) bool {
	return len(gs.vars.waiting) > 0 && len(v.log) > 0 && v.log[len(v.log)-1].turn >= gs.barrier()
}

// sizeWith returns how many changes and bytes go into a hand-in with an entry.
func (gs *groupOrder) sizeWith(e *entry) (changes, bytes int) {
	if !e.Grouped() {
		return 1, e.Size()
	}

	for _, member := range gs.byID[e.Group.ID] {
		changes = changes + 1
		bytes = bytes + member.Size()
	}

	return changes, bytes
}

// isPartialGroup says that the logs have only a part of a group that is shown. Its other changes have left their logs.
func isPartialGroup(group []*entry) bool {
	return len(group) < int(group[0].Group.Size) && !group[0].hidden
}

// mayTakeFirstCopy says whether a peer's base may become the first copy of v. It may not if a silo has sent a part of v,
// because that part may have later groups. Nor may it while the logs have only a part of a group: the changes that have left
// may be of v, and the peer's base may lack them.
func (gs *groupOrder) mayTakeFirstCopy(v *variable) bool {
	for _, rest := range gs.byID {
		if isPartialGroup(rest) {
			return false
		}
	}

	return isEmpty(v)
}
