package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// An idle period is simulated time that a test lets pass while periodic work is suspended (Config.Lull). Only groups on a Network
// have them. Raft's own timers keep running: a leader would step down for lack of responses, and a follower would start an
// election. So for each idle period this file blocks the leader's main loop, and gives the other replicas a timeout that outlasts
// the period. Lull.Begun signals the start of a period, and Lull.Await and AwaitBeat wait for its end.

// followIdlePeriods suspends raft's timeouts during each idle period, until the group closes.
func (g *Group) followIdlePeriods() {
	for {
		select {
		case <-g.cfg.Lull.Begun():
		case <-g.closed:
			return
		}

		if g.raft.State() == raft.Leader {
			g.blockMainLoop()
		} else {
			g.postponeElection()
		}

		if g.isClosed() {
			return
		}
	}
}

// blockMainLoop blocks raft's main loop. It gives raft an empty request, and reads raft's rejection only when the idle period is
// over. By then the followers have answered a heartbeat.
func (g *Group) blockMainLoop() {
	rejection := make(chan raft.RPCResponse) // unbuffered: raft waits for the reader
	g.transport.deliver(raft.RPC{RespChan: rejection})
	g.cfg.Lull.Await(g.closed)

	select {
	case <-rejection:
	case <-g.raftStopped:
	}
}

// postponeElection lets this replica wait for its leader until the idle period is over.
func (g *Group) postponeElection() {
	usual := g.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout = 2 * idle.Longest
	longer.ElectionTimeout = 2 * idle.Longest
	_ = g.raft.ReloadConfig(longer) // cannot fail: both configurations are valid
	g.cfg.Lull.Await(g.closed)
	_ = g.raft.ReloadConfig(usual)
}

// endIdlePeriod ends an idle period, because raft's main loop is needed. With Config.Routine, the next period may begin after the
// short delay idle.Moment (idle.Clock.Stir). Otherwise it does not begin until the periodic work that follows a write has had time
// to run (idle.Clock.Wrote).
func (g *Group) endIdlePeriod() {
	if g.cfg.Routine {
		g.cfg.Lull.Stir(idle.Moment)
	} else {
		g.cfg.Lull.Wrote()
	}
}

// FirstIndex implements raft.LogStore. During an idle period it blocks the goroutine with which a leader measures its log every
// ten seconds. Apart from that, raft calls it only at startup and after a snapshot.
func (l watchedLog) FirstIndex() (uint64, error) {
	l.transport.idleClock.AwaitBeat(l.transport.quit)
	return l.LogStore.FirstIndex()
}
