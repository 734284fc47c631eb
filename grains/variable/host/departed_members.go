package host

import (
	"maps"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo may outlive any number of other silos, so no part may keep state for every silo that it has ever seen. The replicator
// drops a peer as soon as the peer is down. Records that still matter if a store returns are kept as long as the membership lists
// that store. The membership lists only a limited number of dead members.

// rememberedNodes returns a function that reports whether a store is the local one or is listed in the newest view. Before the
// first view, the function returns true for all stores.
func (c *Config) rememberedNodes() func(machine.NodeID) bool {
	v := c.Views.Current()
	if v == nil {
		return func(machine.NodeID) bool { return true }
	}

	listed := map[machine.NodeID]bool{nodeOf(c.Self): true}
	for i := range v.Members {
		listed[nodeOf(v.Members[i].ID)] = true
	}

	return func(node machine.NodeID) bool { return listed[node] }
}

// forgetDeparted drops the confirmations of session stamps (see session.go) for the stores that the membership no longer lists. The
// caller holds mu.
func (ss *sessions) forgetDeparted() {
	remembered := ss.cfg.rememberedNodes()
	maps.DeleteFunc(ss.pendingByPeer, func(silo view.SiloID, _ *unconfirmedStamps) bool { return !remembered(nodeOf(silo)) })
	maps.DeleteFunc(ss.confirmedByPeer, func(node machine.NodeID, _ []confirmedRange) bool { return !remembered(node) })
}

// forgetFollowers drops the records of which extra copies a silo keeps (placement.peerFollows: see follow.go) for the stores that are
// in the previous view, before, but not in this placement's view. A store that is in neither view is kept, because it may have joined
// since, and it announces what it follows only once.
func (p *placement) forgetFollowers(before *view.Table) {
	maps.DeleteFunc(p.peerFollows, func(silo view.SiloID, _ following) bool {
		_, wasListed := memberOf(before, silo)
		_, isListed := memberOf(p.view, silo)
		return wasListed && !isListed
	})
}

// onlyStorageSilos returns a reduced copy of v that has the same number, and the same replicas for every variable. It has only the
// members on which variables are placed, and omits the slots and all other members, which account for nearly all of a view's memory.
// Use it for views that are retained after they were replaced.
func onlyStorageSilos(v *view.Table) *view.Table {
	number, storageSilos, _ := decodeStorageSilos(appendStorageSilos(nil, v)) // its own encoding always decodes

	// view.Frozen builds a static view from a list of members.
	return view.Frozen(number, nil, storageSilos...)
}
