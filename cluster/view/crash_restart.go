package view

import (
	"slices"
	"strconv"
)

// This file speeds up the restart after a crash. A removal usually waits for the lease, because the incarnation may only be
// paused or cut off. A new incarnation that has proof of the old one's death advertises this in its Join, as a metadata entry. The
// leader then removes the old one and admits the new one in a single entry. The dead incarnation's late messages are refused for
// their fencing tokens, as always. Leaders of earlier releases ignore that metadata entry, and wait.

// OutlivedVersion returns the metadata entry with which a member advertises that the process of an earlier incarnation of its
// store has exited. Having the store's directory is not proof of that.
func OutlivedVersion(incarnation uint64) Pair {
	return Pair{outlivedName, strconv.FormatUint(incarnation, 10)}
}

const outlivedName = "outlived"

// Outlived reports whether the member has proof that an incarnation is dead.
func (m *Member) Outlived(r Run) bool {
	return r.ID == m.ID && slices.Contains(m.Versions, OutlivedVersion(r.Incarnation))
}

// isJoinUrgent reports whether the grains of a dead incarnation may be waiting for this incarnation's Join. The Keeper, the
// silo's membership state machine, then repeats the Join on every tick, because the first attempts usually find no leader.
func (k *Keeper) isJoinUrgent() bool {
	return k.member.memberNumber == 0 && slices.ContainsFunc(k.join.Member.Versions, func(p Pair) bool { return p.Name == outlivedName })
}
