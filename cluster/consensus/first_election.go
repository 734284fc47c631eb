package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// A follower starts an election when it has heard from no leader for Config.Heartbeat. A group that has just been founded
// has no leader to wait for, and nor has a group with one voter. So Open starts their elections at once, with the functions
// here. If that fails, the usual timeout still starts one.

// callFirst tells the first founder, by id, to start an election as soon as a majority is reachable. Only the second founder
// does that: a second call could depose a leader that is already elected.
func (g *Group) callFirst() {
	defer g.tasks.Done()

	founders := sorted(g.cfg.Founders)
	if len(founders) < 2 || founders[1].ID != g.cfg.Self.ID {
		return
	}

	first := founders[0]
	began := time.Now()
	leaderless := func() bool { return time.Since(began) < g.cfg.Heartbeat && g.knownLeader() == (Server{}) }
	for leaderless() {
		// there: the first founder is reachable. up: how many founders are, this one included.
		there := false
		up := 1
		for _, f := range founders {
			if f.ID != g.cfg.Self.ID && g.reaches(f.Addr) {
				there = there || f == first
				up++
			}
		}

		// wait a little for all: a late founder hears of the leader late
		enough := up == len(founders) || up > len(founders)/2 && time.Since(began) > g.cfg.Heartbeat/4
		if there && enough && leaderless() { // dialling may have taken long
			if err := g.callToStand(raft.ServerID(first.ID), raft.ServerAddress(first.Addr)); err != nil {
				g.log.Debug("calling the first founder to stand for election", "founder", first.Addr, "error", err)
			}
			return
		}

		select {
		case <-time.After(callPause):
		case <-g.closed:
			return
		}
	}
}

// standIfAlone makes the only voter of a group start an election at once. A permanently short timeout would do that too, but
// would break the connections to stores that join later.
func (g *Group) standIfAlone() {
	if members, _ := g.roster.members(); members.Self != Voter || members.Voters() > 1 {
		return
	}

	// prod ends the follower's wait for a leader.
	if err := g.net.prod(g.raft); err != nil {
		g.log.Debug("standing for election at once", "error", err)
	}
}

const callPause = 5 * time.Millisecond

// reaches says whether a member's replica takes connections.
func (g *Group) reaches(addr string) bool {
	c, err := g.net.stream.Dial(raft.ServerAddress(addr), g.cfg.Heartbeat)
	return err == nil && c.Close() == nil
}
