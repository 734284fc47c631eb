package membership

import (
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The cluster may write a format only when all silos that would read it have a build that knows it. That includes each store with
// a replica of ledger 0, even one that is down. This file caches the result, because every grain call reads it.

// formatCache holds the newest format that this silo may currently write; see [view.Table.FormatOf]. CountFormat computes it for
// each new view, and also periodically, because the members of ledger 0 may change.
type formatCache struct {
	mu             sync.Mutex
	ledgerReplicas atomic.Pointer[map[view.SiloID]bool] // the stores that have a replica of ledger 0
	newest         atomic.Int64
}

// Format returns the newest format that the cluster may write.
func (m *Membership) Format() int { return max(int(m.format.newest.Load()), 1) }

// CountFormat recomputes the result of Format.
func (m *Membership) CountFormat(ledger *consensus.Group) {
	m.format.mu.Lock()
	defer m.format.mu.Unlock()

	members, _ := ledger.Members()
	ledgerReplicas := make(map[view.SiloID]bool, len(members.List))
	for _, s := range members.List {
		ledgerReplicas[view.SiloID(s.ID)] = true
	}

	m.format.ledgerReplicas.Store(&ledgerReplicas)
	m.format.newest.Store(int64(m.views.Current().FormatOf(m.HasCopy)))
}

// MarkFormat records the cluster's format in the data directory. An older build then refuses the directory immediately, instead
// of waiting forever to be admitted. MarkFormat does nothing before the silo serves, because its view may be stale until then.
func (d *Driver) MarkFormat() {
	if lifetime.IsClosed(d.Membership.serving) {
		d.Require(min(d.Membership.Format(), view.Format))
	}
}

// HasCopy reports whether a store has a replica of ledger 0.
func (m *Membership) HasCopy(id view.SiloID) bool {
	ledgerReplicas := m.format.ledgerReplicas.Load()
	return ledgerReplicas == nil || (*ledgerReplicas)[id]
}
