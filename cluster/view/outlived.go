package view

import (
	"slices"
	"strconv"
)

// A removal waits for the lease because the run may only be paused or cut off. A run that has proof of an earlier one's death
// shows that in its Join, as a version. The leader then removes that run and admits the new one in a single entry. What the
// dead run has sent meets the fences, as always. Leaders of earlier releases ignore the version, and wait.

// OutlivedVersion is the version by which a member shows that the process of an earlier run of its store has ended.
// To have the store's directory is no proof of that.
func OutlivedVersion(incarnation uint64) Pair {
	return Pair{outlivedName, strconv.FormatUint(incarnation, 10)}
}

const outlivedName = "outlived"

// Outlived says whether the member has proof that a run is dead.
func (m *Member) Outlived(r Run) bool {
	return r.ID == m.ID && slices.Contains(m.Versions, OutlivedVersion(r.Incarnation))
}

// urgent says that grains of a dead run may wait for this run's Join. It is then repeated at each tick: the first ones
// usually find no leader.
func (k *Keeper) urgent() bool {
	return k.member.seat == 0 && slices.ContainsFunc(k.join.Member.Versions, func(p Pair) bool { return p.Name == outlivedName })
}
