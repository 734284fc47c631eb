package region

import (
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A link pulls entries, each with the changes of one transaction, from another region. Each frame (message) of that region carries
// its version vector. If needed entries have left the sender's log (commit.LinkTrimmed), the link receives a state transfer
// instead: the states of all shared variables, in chunks, which the ledger then joins (merges). A stream is one request and the
// frames that answer it.

// stuckAfter is how many streams must end at one point of a transfer before the link counts as stuck.
const stuckAfter = 3

// Status is the state of the link from one other region.
type Status struct {
	Region string
	// Pause is the reason why nothing arrives, and is nil while the link works. The cause commit.LinkTrimmed resolves by itself.
	Pause *commit.LinkError
	// PausedFor is how long the link has been paused, for whatever reasons.
	PausedFor time.Duration
	// Heard reports whether a frame has arrived from the region since this [Links] was created. Has is the vector in the last
	// frame.
	Heard bool
	Has   commit.Vector
	// Answered is like Heard, but a rejection by that region or the announcement of a frame counts too.
	Answered bool
	// Repaired is the last value of [Repair.Losses], which counts this region's losses of data, for which the ledger has accepted
	// all states of the region. It may still be joining them.
	Repaired uint64
	// Doubtful has the entries that the received states may lack. The last chunk of the transfer waits until [Repair.Doubtful]
	// lists them.
	Doubtful commit.Vector
	// Stuck reports whether several streams in a row have ended at the same point of a state transfer.
	Stuck bool
	// States reports whether the link is receiving a state transfer, or the ledger is joining its states.
	States bool
	// Behind counts the entries that the other region has and this one lacks, and Ahead the reverse. Both are based on the other
	// region's last frame.
	Behind, Ahead uint64
	// CaughtUp reports whether, since this [Links] was created, this region has at some point had everything that some frame
	// reported.
	CaughtUp bool
	// Lag is how long ago the other region last had nothing that this one lacks now. It is 0 while a link works and is not
	// behind. It grows during a partition, and counts from the creation of this [Links] at most.
	Lag time.Duration
	// Silence is the time since the other region's last frame.
	Silence time.Duration
}

// Status describes each link as of the last step.
func (m *Links) Status() []Status {
	var all []Status
	applied := m.region.Has()
	for _, l := range m.links {
		s := Status{
			Region: l.name, Pause: l.pause, States: m.region.Stage.Sender == l.name,
			Has: l.lag.newest.versionVector, Answered: l.answered, Repaired: l.repair.done,
			PausedFor: m.now - l.workedAt, Heard: l.gotAnyFrame, Stuck: l.interruptions >= stuckAfter, CaughtUp: l.lag.caughtUp.fromFrame,
			Behind: applied.Lacks(l.lag.newest.versionVector), Ahead: l.lag.newest.versionVector.Lacks(applied), Silence: m.now - l.lag.newest.at,
		}

		if len(l.queue) > 0 {
			s.Doubtful = l.possiblyMissing(l.queue[0].Import)
		}
		if s.Behind > 0 || s.Pause != nil {
			s.Lag = m.now - l.lag.caughtUp.at
		}

		all = append(all, s)
	}

	return all
}

// lag measures replication lag by this silo's clock alone, from the times at which frames arrive. So it leaves out their time in
// transit.
type lag struct {
	caughtUp report // the last report that this region has fully caught up with
	awaited  report // the next report that this region has to catch up with
	newest   report
}

// report is the vector of another region at one time.
type report struct {
	at            time.Duration
	versionVector commit.Vector
	fromFrame     bool // false for the initial report, which did not come from a frame
}

func newLag(now time.Duration, vector commit.Vector) lag {
	initial := report{at: now, versionVector: vector}
	return lag{initial, initial, initial}
}

func (g *lag) recordReport(now time.Duration, vector commit.Vector) {
	g.newest = report{now, vector, true}
}

// update is called with the vector of this region. A busy region may never have all of the newest report. So one report is
// awaited at a time: when this region has all of it, it becomes caughtUp, and the newest is awaited next.
func (g *lag) update(applied commit.Vector) {
	if applied.Covers(g.newest.versionVector) { // the awaited report may be of a cluster that was restored since
		g.awaited = g.newest
	}
	if applied.Covers(g.awaited.versionVector) {
		g.caughtUp, g.awaited = g.awaited, g.newest
	}
}
