package membership

import (
	"context"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo may get the address of a silo that is dead or has moved. A Raft group cannot have two members at one address, so its
// leader first rewrites the old member's address to an equivalent string. Admission and the loops that reconfigure the logs call
// this code.

// VacateForMembers looks for a live member whose address another store has in a log. It frees one such address, and reports
// whether it has done so.
func (m *Membership) VacateForMembers(ctx context.Context, group *consensus.Group, members consensus.Members) bool {
	holders := make(map[string]string, len(members.List))
	for _, s := range members.List {
		holders[s.Addr] = s.ID
	}

	for _, member := range m.views.Current().Members {
		addr, _ := address.OfLog(member.Addr) // checked when it joined
		if holder := holders[addr]; member.Alive() && holder != "" && holder != string(member.ID) &&
			m.Vacate(ctx, group, consensus.Server{ID: string(member.ID), Addr: addr}) {
			return true
		}
	}

	return false
}

// Vacate frees the address of server in a log, if another store that is dead or has moved has that address there. It reports
// whether it has done so. The other store's port gets a leading zero. That store keeps its vote, and is found when it comes back,
// because each connection names the store that it is meant for.
func (m *Membership) Vacate(ctx context.Context, group *consensus.Group, server consensus.Server) bool {
	members, _ := group.Members()
	indexOf := func(addr string) int {
		return slices.IndexFunc(members.List, func(s consensus.Member) bool { return s.Addr == addr })
	}
	i := indexOf(server.Addr)
	if i < 0 || members.List[i].ID == server.ID {
		return false
	}

	other := view.SiloID(members.List[i].ID)
	if known, ok := m.views.Current().Member(other); ok && known.Alive() {
		if knownAddr, _ := address.OfLog(known.Addr); knownAddr == server.Addr {
			return false
		}
	}

	alias := server.Addr
	port := strings.LastIndex(server.Addr, ":") + 1
	for indexOf(alias) >= 0 {
		alias = alias[:port] + "0" + alias[port:]
	}

	return m.Change(ctx, group, view.VoterChange{Op: view.AddServer, ID: other, Addr: alias}, members.Version)
}
