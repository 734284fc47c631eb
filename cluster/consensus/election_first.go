package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// A follower starts an election when it has had no contact with a leader for the heartbeat timeout, Config.Heartbeat. A group that
// has just been bootstrapped has no leader to wait for, and neither has a group with one voter. So Open starts their elections at
// once, with the functions in this file. If that fails, the usual timeout still starts an election.

// triggerFirstElection tells the first initial member, in id order, to start an election as soon as a majority is reachable. Only
// the second initial member sends that request, because a second request could depose a leader that is already elected.
func (g *Group) triggerFirstElection() {
	defer g.tasks.Done()

	members := sortedByID(g.cfg.Founders)
	if len(members) < 2 || members[1].ID != g.cfg.Self.ID {
		return
	}

	first := members[0]
	start := time.Now()
	leaderless := func() bool { return time.Since(start) < g.cfg.Heartbeat && g.knownLeader() == (Server{}) }
	for leaderless() {
		// The count of reachable members includes this one.
		firstReachable := false
		reachable := 1
		for _, member := range members {
			if member.ID != g.cfg.Self.ID && g.canReach(member.Addr) {
				firstReachable = firstReachable || member == first
				reachable++
			}
		}

		// Wait briefly for all members, because one that starts late would also learn of the leader late.
		enough := reachable == len(members) || reachable > len(members)/2 && time.Since(start) > g.cfg.Heartbeat/4
		if firstReachable && enough && leaderless() { // dialling may have taken a long time
			if err := g.sendTimeoutNow(raft.ServerID(first.ID), raft.ServerAddress(first.Addr)); err != nil {
				g.log.Debug("cannot ask the first initial member to start an election", "founder", first.Addr, "error", err)
			}
			return
		}

		select {
		case <-time.After(pollInterval):
		case <-g.closed:
			return
		}
	}
}

// campaignIfOnlyVoter makes the only voter of a group start an election at once. A permanently short timeout would do that too, but
// would break the connections to stores that join later.
func (g *Group) campaignIfOnlyVoter() {
	if members, _ := g.memberTracker.members(); members.Self != Voter || members.Voters() > 1 {
		return
	}

	// interruptWait ends the follower's wait for a leader.
	if err := g.transport.interruptWait(g.raft); err != nil {
		g.log.Debug("cannot start an election at once", "error", err)
	}
}

const pollInterval = 5 * time.Millisecond

// canReach reports whether a member's replica accepts connections.
func (g *Group) canReach(addr string) bool {
	c, err := g.transport.stream.Dial(raft.ServerAddress(addr), g.cfg.Heartbeat)
	return err == nil && c.Close() == nil
}
