package membership

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Raft's heartbeats and their answers travel over connections that the leader has opened. Renewals and proposals travel over
// connections that the other silos open. So a leader that accepts no connections keeps its leadership, but serves nobody. This
// file makes it step down.
//
// A voter is cut off from a leader if it answers heartbeats, but no message from it arrives. A leader is unreachable if such
// voters are a majority by themselves, because then they can continue without it. That never holds with one or two voters. Silos
// that are down answer no heartbeats, and silos that start or stop answer pings, so neither kind counts.
//
// A healthy cluster sends no pings for this. The leader of the membership log receives lease renewals. The leader of a ledger
// relies on its lease, which the failure detectors end if no silo reaches it.

const (
	// maxHeartbeatAge is how recently a voter must have answered a heartbeat to count as running.
	maxHeartbeatAge = time.Second
	// minSilenceTimeout is the minimum time to wait for a renewal or for the answer to a ping, however short the lease is.
	minSilenceTimeout = 2 * GovernEvery
)

// silentVoters records the time since the last message from each watched voter. It counts the calls of checkReachability, and
// reads no clock, so that neither a pause of this process nor a test's idle period adds to it. The zero value is ready.
type silentVoters struct {
	mu      sync.Mutex
	silence map[string]time.Duration // by store
}

// advance adds one check interval to the silence of the voters, and forgets all other stores.
func (s *silentVoters) advance(voters map[string]consensus.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()

	before := s.silence
	s.silence = make(map[string]time.Duration, len(voters))
	for id := range voters {
		s.silence[id] = before[id] + GovernEvery
	}
}

// recordMessage resets the silence of a store.
func (s *silentVoters) recordMessage(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	delete(s.silence, id)
}

func (s *silentVoters) silenceOf(id string) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	return s.silence[id]
}

// cutOffMajority returns the running voters of a log that have been silent for at least minSilence, if they are a majority.
// Otherwise it returns nil.
func (s *silentVoters) cutOffMajority(members consensus.Members, minSilence time.Duration) []consensus.Server {
	var silent []consensus.Server
	for _, member := range members.List {
		if member.Voter && time.Since(member.LastContact) < maxHeartbeatAge && s.silenceOf(member.ID) >= minSilence {
			silent = append(silent, member.Server)
		}
	}

	if 2*len(silent) <= members.Voters() {
		return nil
	}

	return silent
}

// suspectAfter returns the silence after which a leader starts pinging, and stops removing members. With the default settings,
// two renewals have been missed by then.
func (m *Membership) suspectAfter() time.Duration { return max(m.times.Lease*2/5, minSilenceTimeout) }

// stepDownAfter returns the silence after which a leader steps down. By default, its successor can still renew the leases in
// time.
func (m *Membership) stepDownAfter() time.Duration {
	return m.suspectAfter() + max(m.times.Lease/5, minSilenceTimeout)
}

// watchReachability gives up the leadership of all logs whenever this silo is unreachable, until ctx ends.
func (d *Driver) watchReachability(ctx context.Context) {
	if faults.Is(faults.StepDown) {
		return
	}

	var pings sync.WaitGroup
	defer pings.Wait()

	tick := time.NewTicker(GovernEvery)
	defer tick.Stop()

	for {
		d.Membership.views.Lull.Await(ctx.Done())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			backoff.Align(tick, GovernEvery)
		}

		d.checkReachability(ctx, &pings)
	}
}

// checkReachability runs one periodic check. It does not wait for its pings.
func (d *Driver) checkReachability(ctx context.Context, pings *sync.WaitGroup) {
	m := d.Membership
	leased := m.isLeased()
	watched := d.watchedLogs(leased)
	voters := m.otherVoters(watched)
	m.silent.advance(voters)

	suspected := false
	for group, members := range watched {
		if m.silent.cutOffMajority(members, m.suspectAfter()) == nil {
			continue
		}

		suspected = true
		if group == d.MembershipLog {
			m.step(view.Unreachable{})
		}

		if cutOff := m.silent.cutOffMajority(members, m.stepDownAfter()); cutOff != nil {
			d.stepDown(cutOff)
			m.silent.advance(nil) // after a failure, the next attempt waits as long as the first
			return
		}
	}

	if leased && !suspected {
		return
	}

	for _, voter := range voters {
		pings.Go(func() {
			if d.ping(ctx, voter) {
				m.silent.recordMessage(voter.ID)
			}
		})
	}
}

// watchedLogs returns the logs that this silo leads, with their members. While the silo has a lease, the ledgers are left out.
func (d *Driver) watchedLogs(leased bool) map[*consensus.Group]consensus.Members {
	watched := map[*consensus.Group]consensus.Members{}
	watch := func(group *consensus.Group) {
		if group.IsLeader() {
			watched[group], _ = group.Members()
		}
	}

	if leased {
		watch(d.MembershipLog)
		return watched
	}

	for _, group := range d.Logs() {
		watch(group)
	}

	return watched
}

// otherVoters returns the voters of the given logs, keyed by store, without this silo.
func (m *Membership) otherVoters(logs map[*consensus.Group]consensus.Members) map[string]consensus.Server {
	voters := map[string]consensus.Server{}
	for _, members := range logs {
		for _, member := range members.List {
			if member.Voter && member.ID != string(m.self.ID) {
				voters[member.ID] = member.Server
			}
		}
	}

	return voters
}

// stepDown gives up the leadership of all logs. It prefers a successor that is cut off, because such a silo does not hand the
// leadership back. The choice is random, so that two unreachable silos do not keep choosing each other.
func (d *Driver) stepDown(cutOff []consensus.Server) {
	faults.Probe("membership/unreachable-leader-steps-down")
	log := d.Membership.log
	log.Warn("most voters answer Raft heartbeats but no other messages, so this silo gives up its leadership: check firewalls and routes to and from it")

	successor := cutOff[rand.IntN(len(cutOff))]

	var handovers sync.WaitGroup
	for _, group := range d.Logs() {
		handovers.Go(func() {
			if group.HandTo(successor) == nil {
				return
			}

			// The successor may have no vote in this log.
			if err := group.StepDown(); err != nil {
				log.Info("cannot transfer the leadership", "group", group.ClusterID(), "error", err)
			}
		})
	}
	handovers.Wait()
}

// recordRequest resets the silence of a store whose request has arrived. Without a lease, a request proves too little: the other
// silos may have removed this silo because its answers are lost.
func (m *Membership) recordRequest(id view.SiloID) {
	if m.isLeased() {
		m.silent.recordMessage(string(id))
	}
}

func (m *Membership) isLeased() bool { return m.Standing().Leased(m.now()) }

// ping reports whether a replica's silo answers. All silos may have moved, so the address in the log is the second choice.
func (d *Driver) ping(ctx context.Context, replica consensus.Server) bool {
	addr := d.Locate(replica.ID)
	if addr == "" {
		addr, _ = address.OfSilo(replica.Addr) // checked when it was admitted
	}

	return d.Membership.pingAt(ctx, view.SiloID(replica.ID), addr)
}

// Reaches reports whether a member answers a ping. A leader calls it before it transfers the leadership to a preferred silo,
// which may just have stepped down because it is unreachable.
func (m *Membership) Reaches(ctx context.Context, id view.SiloID) bool {
	member, known := m.views.Current().Member(id)

	return known && m.pingAt(ctx, id, member.Addr)
}

// pingAt sends a request to a service without a handler. A silo of any release refuses that request immediately, even while it is
// starting or overloaded.
func (m *Membership) pingAt(ctx context.Context, id view.SiloID, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, m.stepDownAfter())
	defer cancel()

	_, err := m.node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true, Store: string(id)}, link.ServiceControlEcho, nil)

	return err == nil || strings.Contains(err.Error(), actor.Waits)
}
