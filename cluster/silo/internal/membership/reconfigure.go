package membership

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// In this file, the leaders of the membership log and of ledger 0 each change the members of their Raft group to match the view.
// reconfigureLoop runs on every silo, and acts only on the groups that the silo leads. A view.Electorate decides the changes, one
// at a time. A removable store, one that will not come back, is removed from the membership log first, and then from ledger 0.
//
// A removal is permanent, so each group has a guard against a wrong removal: keepNeededStores for the membership log, and
// removableFromLedger for ledger 0. Each change names the version of the member list on which it was based, and fails if the list
// has changed since.

// reconfigureLoop periodically updates the members of the membership log and of ledger 0, if this silo leads them.
func (d *Driver) reconfigureLoop(ctx context.Context) {
	m := d.Membership
	tick := time.NewTicker(GovernEvery)
	defer tick.Stop()

	for {
		m.views.Lull.Await(ctx.Done())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			backoff.Align(tick, GovernEvery)
		}

		m.CountFormat(d.LedgerLog)
		d.MarkFormat()
		d.recordDeaths()

		if d.MembershipLog.IsLeader() {
			table := m.views.Current()
			members, _ := d.MembershipLog.Members()
			m.reportVoters(table, members)
			d.recordAbsences(table, members)
			d.reconfigureOnce(ctx, d.MembershipLog, members, d.keepNeededStores(ctx, m.removableStores(members)))
		}

		if d.LedgerLog.IsLeader() {
			if logMembers, _ := d.MembershipLog.Members(); logMembers.Self == consensus.Removed {
				faults.Probe("membership/removed-silo-leads-ledger")
				_ = d.LedgerLog.StepDown() // repeated until it works: the next leader removes this store from the ledger too
				continue
			}

			members, _ := d.LedgerLog.Members()
			d.recordDepartures(members)
			d.reconfigureOnce(ctx, d.LedgerLog, members, m.removableFromLedger(members, func() consensus.Members {
				logMembers, _ := d.MembershipLog.Members()
				return logMembers
			}))
		}
	}
}

// GovernEvery is how often a leader checks whether its Raft group must be reconfigured.
const GovernEvery = 250 * time.Millisecond

// removableFromLedger reports for each store of ledger 0 whether the membership log has removed it. logMembers returns the
// members of the membership log.
//
// A store is admitted to the membership log first. But this silo's replica of that log may lag, and lack a store that the ledger
// already has. Removing that store would be permanent. So a store is removable only if the membership log still lacks it after
// this silo has received a lease renewal that it requested after seeing the store in the ledger.
func (m *Membership) removableFromLedger(ledgerMembers consensus.Members, logMembers func() consensus.Members) map[view.SiloID]bool {
	now := m.now()
	servingState := m.Standing()
	members := logMembers() // read after the serving state, so that the members are at least as new
	missingSince := map[string]time.Duration{}
	removable := map[view.SiloID]bool{}
	for _, s := range ledgerMembers.List {
		// Version 0 means that this replica knows no members yet.
		if _, member := members.Find(s.ID); member || members.Version == 0 {
			continue
		}

		since, known := m.missingSince[s.ID]
		if !known {
			since = now
		}

		missingSince[s.ID] = since

		// A lease counts from the time of its request. So a lease that lasts beyond since+Lease was requested after since.
		removable[view.SiloID(s.ID)] = servingState.Leased(since + m.times.Lease)
	}

	m.missingSince = missingSince
	return removable
}

// reportVoters proposes that the view mark as voters exactly those members that vote in the membership log. The members must be
// at least as new as the table.
func (m *Membership) reportVoters(table *view.Table, members consensus.Members) {
	if reports := voteReports(table, members); len(reports) > 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.queueEffects([]view.Effect{view.Propose{Commands: reports}})
	}
}

// voteReports returns the commands that make the view's voters match the log's. It also covers the stores that have left the log:
// a leader may remove a store, and lose its term before it has reported the demotion. As a voter in the view, that store would
// stay a replica of variables forever.
func voteReports(table *view.Table, members consensus.Members) (reports []view.Command) {
	if members.Version == 0 {
		return nil // this replica knows no members yet
	}

	for _, known := range table.Members {
		switch s, _ := members.Find(string(known.ID)); {
		case s.Voter && !known.Voter:
			reports = append(reports, view.Promote{ID: known.ID})
		case !s.Voter && known.Voter:
			reports = append(reports, view.Demote{ID: known.ID})
		}
	}

	return reports
}

// recordDepartures tells ledger 0 to stop keeping changes for stores that have left it. Departed returns no stores before this
// incarnation has recorded the start of its leadership in the ledger's history (see package epochs).
func (d *Driver) recordDepartures(members consensus.Members) {
	for _, id := range d.Departed() {
		if _, member := members.Find(id); !member {
			faults.Pause("membership/departure-recorded")
			_, _ = d.LedgerLog.Submit(commit.EncodeEntry(commit.Left{Silo: id})) // repeated until it has been applied
		}
	}
}

// reconfigureOnce makes at most one change to a group's members. This silo must be the group's leader.
func (d *Driver) reconfigureOnce(ctx context.Context, group *consensus.Group, members consensus.Members, removable map[view.SiloID]bool) {
	m := d.Membership
	// First free an address that a dead or moved store still has in the group, if a live silo has that address now.
	if m.VacateForMembers(ctx, group, members) {
		return
	}

	caughtUp := map[view.SiloID]bool{}
	electorate := view.Electorate{
		Table: m.views.Current(), Leader: m.self.ID, Awaited: d.isAwaited, Crashed: m.Crashed, Departed: m.HasDeparted,
		Settled:  m.isStable(),
		MayExit:  func(id view.SiloID) bool { return m.MayExit(id, members) },
		Gone:     func(id view.SiloID) bool { return removable[id] },
		CaughtUp: func(id view.SiloID) bool { return caughtUp[id] },
		Addr: func(member view.Member) string {
			addr, _ := address.OfLog(member.Addr) // checked when it joined
			return addr
		},
	}

	// If ledger 0 is the only ledger, it should be led by the silo that hosts the grains.
	if group == d.LedgerLog {
		electorate.Wanted = electorate.Table.WantedLeader()
	}

	for _, s := range members.List {
		id := view.SiloID(s.ID)
		caughtUp[id] = s.CaughtUp
		electorate.Servers = append(electorate.Servers, view.Server{ID: id, Addr: s.Addr, Voting: s.Voter})
	}

	if c, ok := electorate.Next(); ok {
		faults.Pause("membership/voter-change-decided")
		if m.Change(ctx, group, c, members.Version) && group == d.MembershipLog && c.Op == view.RemoveServer {
			d.warnOfLostWrites(electorate.Table, c.ID)
		}
		return
	}

	d.transferLeadership(ctx, group, members, electorate)
}

// warnOfLostWrites logs the removal of a store that has not handed its variables over, unless an administrator has ordered it.
func (d *Driver) warnOfLostWrites(table *view.Table, id view.SiloID) {
	if removed, known := table.Member(id); known && !d.Membership.isExpelled(id) && !d.HandedOver(removed) {
		d.Membership.log.Warn("a silo was removed after Config.Forget without a handover: writes to variables that only it has are lost",
			"store", string(id), "address", removed.Addr)
	}
}

// Change applies a change to a group's members, provided that they still have the given version. It reports whether it succeeded.
func (m *Membership) Change(ctx context.Context, group *consensus.Group, c view.VoterChange, version uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	var err error
	switch c.Op {
	case view.AddServer:
		err = group.Add(ctx, consensus.Server{ID: string(c.ID), Addr: c.Addr}, version)
	case view.PromoteVoter:
		err = group.Promote(ctx, string(c.ID), version)
	case view.DemoteVoter:
		err = group.Demote(ctx, string(c.ID), version)
	case view.RemoveServer:
		err = group.Remove(ctx, string(c.ID), version)
	}

	if err == nil {
		m.log.Info("Raft configuration changed", "group", group.ClusterID(), "change", c.Op.String(), "silo", string(c.ID))
	} else if !errors.Is(err, consensus.ErrNotLeader) && !errors.As(err, new(*consensus.MembersChanged)) {
		m.log.Warn("cannot change the Raft configuration", "group", group.ClusterID(), "change", c.Op.String(), "silo", string(c.ID), "error", err)
	}

	return err == nil
}

// keepNeededStores clears the entries of removable for the stores that one of several ledgers may need, and restarts their
// silence timers. Silos that failed together come back together. The first silo that brings the ledger back must not cause the
// removal of the others while they are starting.
func (d *Driver) keepNeededStores(ctx context.Context, removable map[view.SiloID]bool) map[view.SiloID]bool {
	m := d.Membership
	for id, isRemovable := range removable {
		// Only a store that is removable because of its silence, and is not alive in the view, can be kept.
		if known, ok := m.views.Current().Member(id); isRemovable && !(ok && known.Alive()) && !m.isExpelled(id) {
			if d.Needed(ctx, id) != nil {
				removable[id] = false
				m.restartSilence(id)
			}
		}
	}

	return removable
}
