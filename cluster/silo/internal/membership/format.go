package membership

import (
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The cluster may write a format only when all silos that would read it have a build that knows it. That includes each store
// with a copy of ledger 0, also one that is down. This file caches the result, because each call reads it.

// format is the newest format that this silo may write now; see [view.Table.FormatOf]. CountFormat computes it at each new
// view, and periodically because the members of ledger 0 may change.
type format struct {
	mu     sync.Mutex
	copies atomic.Pointer[map[view.SiloID]bool] // of the ledger
	newest atomic.Int64
}

// Format is the newest form that the cluster may write.
func (m *Membership) Format() int { return max(int(m.format.newest.Load()), 1) }

// CountFormat brings Format up to date.
func (m *Membership) CountFormat(ledger *consensus.Group) {
	m.format.mu.Lock()
	defer m.format.mu.Unlock()

	members, _ := ledger.Members()
	copies := make(map[view.SiloID]bool, len(members.List))
	for _, s := range members.List {
		copies[view.SiloID(s.ID)] = true
	}

	m.format.copies.Store(&copies)
	m.format.newest.Store(int64(m.views.Current().FormatOf(m.HasCopy)))
}

// MarkFormat notes the cluster's format in the data directory. An older build then refuses the directory at once. Otherwise it
// would wait for ever to be admitted. Before the silo serves, its view may be an old one.
func (d *Driver) MarkFormat() {
	if lifetime.IsClosed(d.Membership.serving) {
		d.Require(min(d.Membership.Format(), view.Format))
	}
}

// HasCopy says whether a store has a copy of the ledger.
func (m *Membership) HasCopy(id view.SiloID) bool {
	copies := m.format.copies.Load()
	return copies == nil || (*copies)[id]
}
