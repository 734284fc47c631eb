package device

import (
	"math"
	"slices"
)

// groupOrder knows the groups that are in logs, and which changes follow them.
//
// A group takes effect after all that its maker had seen. The silos have the bases, so that concerns only the logs, but those of all
// variables. A group is therefore a barrier: no change passes it in either direction, on the way to a silo or to a peer. Later changes
// wait too, because a hook may allow them only for the group's sake.
type groupOrder struct {
	*env

	byID     map[uint64][]*entry // the entries of each group that are in logs
	ordered  []*entry            // all entries from the first group on that has no answer
	lastTurn uint64              // of the last entry of a group
}

// noBarrier is later than all turns.
const noBarrier = math.MaxUint64

// add follows the logging of any entry.
func (gs *groupOrder) add(e *entry) {
	if e.Grouped() {
		gs.byID[e.Group.ID], gs.lastTurn = append(gs.byID[e.Group.ID], e), e.turn
	}
	if e.Grouped() || len(gs.ordered) > 0 {
		gs.ordered = append(gs.ordered, e)
	}
}

// remove follows when an entry of a group has left its log.
func (gs *groupOrder) remove(e *entry) {
	id := e.Group.ID
	if gs.byID[id] = slices.DeleteFunc(gs.byID[id], func(other *entry) bool { return other == e }); len(gs.byID[id]) == 0 {
		delete(gs.byID, id)
		gs.out.store(groupRecord(id).Key, nil)
	} else if e.Refusal != 0 {
		gs.hide(id)
	}
}

// hide takes back what the logs have of a group. The changes stay there until the ledger has counted them.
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

// barrier returns the turn of the first group that has no answer, or noBarrier.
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
		changes, bytes = changes+1, bytes+member.Size()
	}
	return changes, bytes
}

// isRest says that the entries are only the rest of a group that is shown: its other changes have left their logs.
func isRest(group []*entry) bool { return len(group) < int(group[0].Group.Size) && !group[0].hidden }

// mayBegin says whether a peer's base may become the first copy of a variable. It may not if a silo has sent a part of the variable,
// which may have later groups. Nor may it while the logs have the rest of a group: the changes that have left may be of this variable,
// and the peer's base may lack them.
func (gs *groupOrder) mayBegin(v *variable) bool {
	for _, rest := range gs.byID {
		if isRest(rest) {
			return false
		}
	}
	return isEmpty(v)
}
