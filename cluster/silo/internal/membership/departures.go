package membership

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file records how and when silos have left, which the view does not show. The leaders need that to decide which silos vote.

// memberLoss is the moment at which a silo died or began to leave.
type memberLoss struct {
	view uint64 // the first view that shows it
	at   time.Time
}

// stabilizationDelay is how long it may take until all silos have reacted to a loss, or have received the same signal to stop.
const stabilizationDelay = time.Second

func isStaying(m view.Member) bool { return m.State == view.Active || m.State == view.Joining }

// recordLeaving remembers which incarnations shut down gracefully, because the view does not show how a dead incarnation ended.
// It must see every view; mu is held.
func (m *Membership) recordLeaving(t *view.Table) {
	if t == m.views.Current() {
		return
	}
	leaving := map[view.Run]bool{}
	for _, member := range t.Members {
		if member.State == view.Leaving || m.leaving[member.Run] {
			leaving[member.Run] = true
		}
	}
	m.leaving = leaving

	for _, before := range m.views.Current().Members {
		after, _ := t.Member(before.ID)
		if isStaying(before) && !isStaying(after) {
			m.lastLoss = memberLoss{view: t.Number, at: time.Now()}
		}
	}
}

// Crashed reports whether a store is dead in the view, and this silo has not seen it shut down gracefully.
func (m *Membership) Crashed(id view.SiloID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	member, known := m.views.Current().Member(id)
	return known && !member.Alive() && !m.leaving[member.Run]
}

// isStable provides view.Electorate.Settled: it reports whether the last loss is older than stabilizationDelay.
func (m *Membership) isStable() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return time.Since(m.lastLoss.at) > stabilizationDelay
}

// MayExit implements view.Electorate.MayExit: it reports whether the process of a silo that has left may exit at any moment, and
// take its Raft vote with it. A silo that has left after the last loss has seen that loss, because the log is ordered. A silo
// that left earlier may have decided to exit, unless it is still answering well after the loss.
func (m *Membership) MayExit(id view.SiloID, members consensus.Members) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	member, known := m.views.Current().Member(id)
	if !known || member.Alive() || member.Since > m.lastLoss.view {
		return false
	}

	replica, _ := members.Find(string(id))
	return replica.LastContact.Before(m.lastLoss.at.Add(stabilizationDelay))
}

// StayingVoters returns the voters of a log whose silos are alive and are not leaving.
func (m *Membership) StayingVoters(members consensus.Members) []consensus.Member {
	table := m.views.Current()

	return slices.DeleteFunc(slices.Clone(members.List), func(replica consensus.Member) bool {
		silo, known := table.Member(view.SiloID(replica.ID))
		return !replica.Voter || !known || !silo.Alive() || silo.State == view.Leaving
	})
}
