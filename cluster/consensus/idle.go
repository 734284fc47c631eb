package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// An idle leader of raft sends each follower about 50 requests a second. Here the transport leaves out most of them.

// awaitBeat waits for the first multiple of Config.Beat after a peer's last answer.
func (t *transport) awaitBeat(id raft.ServerID) {
	if t.beat == 0 {
		return
	}
	due := t.contact(id).at.Truncate(t.beat).Add(t.beat)
	timer := time.NewTimer(min(time.Until(due), t.beat)) // the clock may have been set
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.quit:
	}
}

// told is what a request without entries says.
type told struct{ term, end, committed uint64 }

// repeats says that a request tells the follower nothing new, and need not be sent. Now and then one is sent all the same:
// only that shows a broken connection, and a follower that has started again must be told what is committed.
func (p *pipeline) repeats(r *raft.AppendEntriesRequest) bool {
	if len(r.Entries) > 0 {
		return false
	}
	tells := told{r.Term, r.PrevLogEntry, r.LeaderCommitIndex}
	if tells == p.told && time.Since(p.toldAt) < p.of.repeat {
		return true
	}
	p.told, p.toldAt = tells, time.Now()
	return false
}
