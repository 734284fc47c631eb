package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// An idle period is simulated time that a test lets pass while periodic work is suspended (Config.Lull). Only groups on a
// Network have them. Raft's own timers go on: a leader would step down for want of answers, and a follower would start an
// election. So for each idle period this file blocks the leader's main loop, and gives the other replicas a timeout that
// outlasts the period.

// followIdlePeriods keeps raft quiet during each idle period, until the group closes.
func (g *Group) followIdlePeriods() {
	for {
		select {
		case <-g.cfg.Lull.Begun():
		case <-g.closed:
			return
		}

		if g.raft.State() == raft.Leader {
			g.holdLoop()
		} else {
			g.postponeElection()
		}

		if g.isClosed() {
			return
		}
	}
}

// holdLoop blocks raft's main loop. It gives raft an empty request, and reads raft's refusal only when the idle period is
// over. By then the followers have answered a heartbeat.
func (g *Group) holdLoop() {
	refusal := make(chan raft.RPCResponse) // unbuffered: raft waits for the reader
	g.net.hand(raft.RPC{RespChan: refusal})
	g.cfg.Lull.Await(g.closed)

	select {
	case <-refusal:
	case <-g.halted:
	}
}

// postponeElection lets this replica wait for its leader until the idle period is over.
func (g *Group) postponeElection() {
	usual := g.raft.ReloadableConfig()
	patient := usual
	patient.HeartbeatTimeout = 2 * idle.Longest
	patient.ElectionTimeout = 2 * idle.Longest
	_ = g.raft.ReloadConfig(patient) // both are valid
	g.cfg.Lull.Await(g.closed)
	_ = g.raft.ReloadConfig(usual)
}

// stir ends an idle period, because raft's main loop is needed. After a Routine entry the next period may begin a moment
// later. After any other it waits for the periodic work that follows a write.
func (g *Group) stir() {
	if g.cfg.Routine {
		g.cfg.Lull.Stir(idle.Moment)
	} else {
		g.cfg.Lull.Wrote()
	}
}

// FirstIndex implements raft.LogStore. During an idle period it holds the goroutine with which a leader measures its log every ten
// seconds. Else raft calls it only at its start and after a snapshot.
func (l watchedLog) FirstIndex() (uint64, error) {
	l.of.idleClock.AwaitBeat(l.of.quit)
	return l.LogStore.FirstIndex()
}
