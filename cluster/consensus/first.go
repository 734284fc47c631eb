package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// A follower stands for election when it has heard of no leader for Config.Heartbeat. In a group that has just been
// founded there is none to hear of. So one founder tells another to stand at once, as a leader does that steps down. If
// that fails nothing is lost: somebody stands when the time is over.

// callFirst has the first founder stand for election, as soon as it can have a majority. The second founder calls it, and
// nobody else: whoever leads already would have to be elected again.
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
		there, up := false, 1
		for _, f := range founders {
			if f.ID != g.cfg.Self.ID && g.reaches(f.Addr) {
				there = there || f == first
				up++
			}
		}
		enough := up == len(founders) || up > len(founders)/2 && time.Since(began) > g.cfg.Heartbeat/4 // who is late hears of the leader late
		if there && enough && leaderless() {                                                           // dialling may have taken long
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

// standIfAlone has the only voter of a group stand for election at once. A short timeout for good would break the
// connections to those who join later.
func (g *Group) standIfAlone() {
	if members, _ := g.roster.members(); members.Self != Voter || members.Voters() > 1 {
		return
	}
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
