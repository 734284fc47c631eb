package membership

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The leader of the membership log measures the silence of each store (the time since its last contact), and draws two
// conclusions from it:
//
//   - After departAfter, a silo that has handed its variables over to others has departed: the cluster was scaled down. The logs and the
//     servers of streams stop waiting for it. This can be undone, because the store stays a replica.
//   - After Config.Forget, any store is removed permanently.
//
// The leader records the silences in the log (view.Absent), and its successor continues from there. Until the cluster writes the
// format view.CausalFormat, nothing is recorded, so no silo departs, and each leader counts from zero.

const (
	// departAfter is longer than an ordinary restart takes, including a reboot or the rescheduling of a pod.
	departAfter = 5 * time.Minute
	// maxRecordInterval bounds how much of a store's silence is lost at an election.
	maxRecordInterval = 10 * time.Second
	// maxLeaderWait bounds how long a new leader waits for a store whose recorded silence is near Config.Forget. That store
	// may be starting together with the leader.
	maxLeaderWait = time.Minute
)

// silences returns how long each store has been silent. It is empty unless this silo leads. A store without a record counts
// from when this leader first saw it, so a new store has time to answer.
func (m *Membership) silences(members consensus.Members) map[view.SiloID]time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.leaderFSM == nil {
		return nil
	}

	now := time.Now()
	silences := make(map[view.SiloID]time.Duration, len(members.List))
	lastContact := make(map[view.SiloID]time.Time, len(members.List))
	for _, store := range members.List {
		id := view.SiloID(store.ID)
		last, known := m.lastContact[id]
		if !known {
			last = now.Add(-m.registry.Absence(id).Silence())
		}
		if store.LastContact.After(last) {
			last = store.LastContact
		}

		lastContact[id] = last
		silences[id] = now.Sub(last)
	}
	m.lastContact = lastContact

	return silences
}

// restartSilence resets the silence of a store, so that it counts from now.
func (m *Membership) restartSilence(id view.SiloID) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.lastContact != nil { // it is nil if a new term has just begun
		m.lastContact[id] = time.Now()
	}
}

// removableStores reports for each store whether it will not come back: it was expelled, or has been silent for Config.Forget.
func (m *Membership) removableStores(members consensus.Members) map[view.SiloID]bool {
	silences := m.silences(members)

	m.mu.Lock()
	defer m.mu.Unlock()

	hasWaited := time.Since(m.leaderSince) > min(m.forgetAfter/4, maxLeaderWait)
	removable := make(map[view.SiloID]bool, len(silences))
	for id, silence := range silences {
		removable[id] = m.expelled[id] || hasWaited && silence > m.forgetAfter
	}

	return removable
}

// recordAbsences proposes a new record of absent stores if the one in the log is out of date.
func (d *Driver) recordAbsences(table *view.Table, members consensus.Members) {
	m := d.Membership
	silences := m.silences(members)
	if len(silences) == 0 || m.formatOf(table) < view.CausalFormat {
		return
	}

	interval := min(m.forgetAfter/20, maxRecordInterval)
	var absences []view.Absence
	for _, store := range members.List {
		id := view.SiloID(store.ID)
		member, known := table.Member(id)
		if known && member.Alive() || id == m.self.ID || silences[id] < interval || len(absences) == view.MaxAbsent {
			continue
		}

		absences = append(absences, view.Absence{
			Run:          view.Run{ID: id, Incarnation: member.Incarnation},
			SilentMillis: uint64(silences[id].Milliseconds()),
			Departed:     known && silences[id] > departAfter && d.HandedOver(member),
		})
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	upToDate := slices.EqualFunc(absences, m.registry.Absences(), func(a, b view.Absence) bool {
		return a.Run == b.Run && a.Departed == b.Departed && (a.Silence()-b.Silence()).Abs() < interval
	})
	if !upToDate {
		m.queueEffects([]view.Effect{view.Propose{Commands: []view.Command{view.Absent{Stores: absences}}}})
	}
}

// HasDeparted reports whether a silo has handed its variables over, and has been away for longer than a restart takes.
func (m *Membership) HasDeparted(id view.SiloID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.registry.Absence(id).Departed
}
