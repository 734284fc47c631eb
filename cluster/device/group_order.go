package device

import (
	"math"
	"slices"
)

// See doc.go for the terms that this file uses.

// groupOrder tracks the groups that are in logs, and the changes that follow them. changeLogs notifies it when entries are added
// and removed. queue, pusher and peerSet ask it what may be sent.
//
// A group takes effect after everything that its author had seen. The silos already have the bases, so this concerns only the
// logs, but it concerns the logs of all variables. A group is therefore a barrier: on the way to a silo or a peer, no change is
// reordered across it in either direction. Later changes wait too, because a hook may allow them only because of the group.
type groupOrder struct {
	*env

	byID        map[uint64][]*entry // the entries of each group that are in logs
	ordered     []*entry            // all entries from the first unanswered group onwards
	lastOrdinal uint64              // the ordinal of the last entry that belongs to a group
}

// noBarrier is later than all ordinals.
const noBarrier = math.MaxUint64

// add is called for each entry that is appended to a log, whether or not it belongs to a group.
func (gs *groupOrder) add(e *entry) {
	if e.Grouped() {
		gs.byID[e.Group.ID] = append(gs.byID[e.Group.ID], e)
		gs.lastOrdinal = e.ordinal
	}

	if e.Grouped() || len(gs.ordered) > 0 {
		gs.ordered = append(gs.ordered, e)
	}
}

// remove is called when an entry of a group has been removed from its log. If that entry was refused, the rest of the group is
// hidden.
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

// hide stops showing the changes of a group that are still in logs. They stay there until the ledger has processed them.
func (gs *groupOrder) hide(id uint64) {
	for _, e := range gs.byID[id] {
		if v := gs.vars.byID[e.Variable]; !e.hidden && !gs.config.faults.partialRollback.On() {
			e.hidden = true
			gs.out.write(e.record())
			v.invalidate()
			gs.out.changed(v)
		}
	}
}

func (gs *groupOrder) reset() {
	clear(gs.byID)
	gs.ordered = nil
}

// barrier returns the ordinal of the first group that has no answer, or noBarrier. It drops the entries before that group from
// ordered.
func (gs *groupOrder) barrier() uint64 {
	for len(gs.ordered) > 0 && (gs.ordered[0].done || !gs.ordered[0].Grouped()) {
		gs.ordered[0], gs.ordered = nil, gs.ordered[1:]
	}

	if len(gs.ordered) == 0 {
		return noBarrier
	}

	return gs.ordered[0].ordinal
}

// isBlocked reports whether a change of a variable may have to wait for another variable, because of a group.
func (gs *groupOrder) isBlocked(v *variable) bool {
	return len(gs.vars.waiting) > 0 && len(v.log) > 0 && v.log[len(v.log)-1].ordinal >= gs.barrier()
}

// sizeWith returns the number of changes and bytes that an entry adds to a push, including the rest of its group.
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

// isPartialGroup reports whether the logs contain only part of a visible group, because its other changes have been removed from
// their logs.
func isPartialGroup(group []*entry) bool {
	return len(group) < int(group[0].Group.Size) && !group[0].hidden
}

// mayAcceptFirstCopy reports whether a peer's base may become the first copy of v. It may not if a silo has sent part of v,
// because that part may contain later groups. Nor may it while the logs contain only part of a group: the removed changes may
// belong to v, and the peer's base may lack them.
func (gs *groupOrder) mayAcceptFirstCopy(v *variable) bool {
	for _, rest := range gs.byID {
		if isPartialGroup(rest) {
			return false
		}
	}

	return isEmpty(v)
}
