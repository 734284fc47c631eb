package membership

import (
	"context"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo may get the address of one that is dead or has moved. A Raft group cannot have two members at one address, so its
// leader first gives the old member another spelling of it. Admission and the loops that govern the logs call this.

// VacateForMembers looks for a living member whose address another store has in a log. It frees one such address, and says
// whether it has done so.
func (m *Membership) VacateForMembers(ctx context.Context, group *consensus.Group, members consensus.Members) bool {
	holders := make(map[string]string, len(members.List))
	for _, s := range members.List {
		holders[s.Addr] = s.ID
	}

	for _, member := range m.views.Current().Members {
		at, _ := address.OfLog(member.Addr) // checked when it joined
		if holder := holders[at]; member.Alive() && holder != "" && holder != string(member.ID) &&
			m.Vacate(ctx, group, consensus.Server{ID: string(member.ID), Addr: at}) {
			return true
		}
	}

	return false
}

// Vacate frees the address of to in a log, if another store has it there that is dead or has moved. It says whether it has
// done so. The other store's port gets a leading zero. That store keeps its vote, and is found when it comes back, because
// connections name the store that they are for.
func (m *Membership) Vacate(ctx context.Context, group *consensus.Group, to consensus.Server) bool {
	members, _ := group.Members()
	holder := func(addr string) int {
		return slices.IndexFunc(members.List, func(s consensus.Member) bool { return s.Addr == addr })
	}
	i := holder(to.Addr)
	if i < 0 || members.List[i].ID == to.ID {
		return false
	}

	other := view.SiloID(members.List[i].ID)
	if known, ok := m.views.Current().Member(other); ok && known.Alive() {
		if at, _ := address.OfLog(known.Addr); at == to.Addr {
			return false
		}
	}

	spelled := to.Addr
	port := strings.LastIndex(to.Addr, ":") + 1
	for holder(spelled) >= 0 {
		spelled = spelled[:port] + "0" + spelled[port:]
	}

	return m.Change(ctx, group, view.VoterChange{Op: view.AddServer, ID: other, Addr: spelled}, members.Version)
}
