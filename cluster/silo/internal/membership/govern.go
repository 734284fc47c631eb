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

// Here the leader of the membership log, and that of ledger 0, each change the members of their Raft group to fit the view.
// govern runs on every silo, and acts only where the silo leads. A view.Electorate decides each change, one at a time. A
// store that is gone leaves the membership log first, and ledger 0 follows.
//
// A removal is for good, so each group has a guard against a wrong one: keepNeeded for the membership log, and
// goneFromLedger for ledger 0. Each change names the version of the members that it was decided from, and fails if they have
// changed since.

// govern lets the leader decide who votes in the log.
func (d *Driver) govern(ctx context.Context) {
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
		d.noteDeaths()

		if d.MembershipLog.IsLeader() {
			table := m.views.Current()
			members, _ := d.MembershipLog.Members()
			m.report(table, members)
			d.recordAbsences(table, members)
			d.governOnce(ctx, d.MembershipLog, members, d.keepNeeded(ctx, m.gone(members)))
		}

		if d.LedgerLog.IsLeader() {
			if views, _ := d.MembershipLog.Members(); views.Self == consensus.Removed {
				faults.Probe("membership/removed-silo-leads-ledger")
				_ = d.LedgerLog.StepDown() // repeated until it works: the next leader removes this store from the ledger too
				continue
			}

			members, _ := d.LedgerLog.Members()
			d.recordDepartures(members)
			d.governOnce(ctx, d.LedgerLog, members, m.goneFromLedger(members, func() consensus.Members {
				views, _ := d.MembershipLog.Members()
				return views
			}))
		}
	}
}

// GovernEvery is how often the leader looks at who votes.
const GovernEvery = 250 * time.Millisecond

// goneFromLedger says of each store of ledger 0 whether the membership log has removed it. views returns that log's members.
//
// A store is let into the membership log first. But this silo's replica of that log may lag, and lack a store that the
// ledger already has. Removing that store would be for good. So a store is gone only if the membership log still lacks it
// after this silo has got a renewal of its lease, which it asked for after it had seen the store in the ledger.
func (m *Membership) goneFromLedger(data consensus.Members, views func() consensus.Members) map[view.SiloID]bool {
	now := m.now()
	standing := m.Standing()
	members := views() // after the standing, so that they are at least as new
	absent := map[string]time.Duration{}
	gone := map[view.SiloID]bool{}
	for _, s := range data.List {
		// Version 0 says that this replica knows no members yet.
		if _, member := members.Find(s.ID); member || members.Version == 0 {
			continue
		}

		since, known := m.absent[s.ID]
		if !known {
			since = now
		}

		absent[s.ID] = since

		// A lease counts from when it was asked for. So one that lasts beyond since+Lease was asked for after since.
		gone[view.SiloID(s.ID)] = standing.Leased(since + m.times.Lease)
	}

	m.absent = absent
	return gone
}

// report proposes that the view mark as voters exactly those members that vote in the membership log. The members must be
// at least as new as the table.
func (m *Membership) report(table *view.Table, members consensus.Members) {
	if reports := voteReports(table, members); len(reports) > 0 {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.queueEffects([]view.Effect{view.Propose{Commands: reports}})
	}
}

// voteReports includes the stores that have left the log. A leader may remove a store and lose its term before it has reported
// the demotion. As a voter in the view, that store would stay a replica of variables for ever.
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

// recordDepartures tells ledger 0 to keep no more changes for stores that have left it. Departed names none before this
// incarnation has begun an era.
func (d *Driver) recordDepartures(members consensus.Members) {
	for _, id := range d.Departed() {
		if _, member := members.Find(id); !member {
			faults.Pause("membership/departure-recorded")
			_, _ = d.LedgerLog.Submit(commit.EncodeEntry(commit.Left{Silo: id})) // again until it shows
		}
	}
}

// governOnce makes at most one change of a group's members, on its leader.
func (d *Driver) governOnce(ctx context.Context, group *consensus.Group, members consensus.Members, gone map[view.SiloID]bool) {
	m := d.Membership
	if m.VacateForMembers(ctx, group, members) {
		return
	}

	caughtUp := map[view.SiloID]bool{}
	e := view.Electorate{
		Table: m.views.Current(), Leader: m.self.ID, Awaited: d.awaited, Crashed: m.Crashed, Departed: m.HasDeparted,
		Settled:  m.isSettled(),
		MayExit:  func(id view.SiloID) bool { return m.MayExit(id, members) },
		Gone:     func(id view.SiloID) bool { return gone[id] },
		CaughtUp: func(id view.SiloID) bool { return caughtUp[id] },
		Addr: func(member view.Member) string {
			at, _ := address.OfLog(member.Addr) // checked when it joined
			return at
		},
	}

	// A ledger that is alone should be led by the silo that has the grains.
	if group == d.LedgerLog {
		e.Wanted = e.Table.WantedLeader()
	}

	for _, s := range members.List {
		id := view.SiloID(s.ID)
		caughtUp[id] = s.CaughtUp
		e.Servers = append(e.Servers, view.Server{ID: id, Addr: s.Addr, Voting: s.Voter})
	}

	if c, ok := e.Next(); ok {
		faults.Pause("membership/voter-change-decided")
		if m.Change(ctx, group, c, members.Version) && group == d.MembershipLog && c.Op == view.RemoveServer {
			d.warnOfLostWrites(e.Table, c.ID)
		}
		return
	}

	d.handLead(ctx, group, members, e)
}

// warnOfLostWrites logs the removal of a store that has not handed its variables over, unless an administrator has ordered it.
func (d *Driver) warnOfLostWrites(table *view.Table, id view.SiloID) {
	if removed, known := table.Member(id); known && !d.Membership.isExpelled(id) && !d.HandedOver(removed) {
		d.Membership.log.Warn("a silo was removed after Config.Forget without a handover: writes to variables that only it has are lost",
			"store", string(id), "address", removed.Addr)
	}
}

// Change changes a group's members as was decided from a version of them, and says whether that has worked.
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
		m.log.Info("a log's members", "group", group.ClusterID(), "change", c.Op.String(), "silo", string(c.ID))
	} else if !errors.Is(err, consensus.ErrNotLeader) && !errors.As(err, new(*consensus.MembersChanged)) {
		m.log.Warn("a log's members could not be changed", "group", group.ClusterID(), "change", c.Op.String(), "silo", string(c.ID), "error", err)
	}

	return err == nil
}

// keepNeeded takes the stores out of gone that one of several ledgers may need, and lets their time of silence begin anew.
// Silos that failed together come back together. The first that brings the ledger back must not cause the removal of the
// others while they start.
func (d *Driver) keepNeeded(ctx context.Context, gone map[view.SiloID]bool) map[view.SiloID]bool {
	m := d.Membership
	for id, is := range gone {
		// Only a store that is gone by silence, and is not alive in the view, can be kept.
		if known, ok := m.views.Current().Member(id); is && !(ok && known.Alive()) && !m.isExpelled(id) {
			if d.Needed(ctx, id) != nil {
				gone[id] = false
				m.restartSilence(id)
			}
		}
	}

	return gone
}
