package region

import (
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// stuckAfter is how many streams end at one point of a transfer before the link counts as stuck.
const stuckAfter = 3

// Status is how the link from one other region stands.
type Status struct {
	Region string
	// Pause says why nothing arrives, and is nil while the link works. The cause commit.LinkTrimmed passes by itself.
	Pause *commit.LinkError
	// PausedFor is how long the link has had one pause or another.
	PausedFor time.Duration
	// Heard says that a frame of the region has come since the machine began, and Has is the vector in the last one.
	Heard bool
	Has   commit.Vector
	// Answered is like Heard, but a refusal or the announcement of a frame counts too.
	Answered bool
	// Repaired is the last [Repair.Losses] for which the ledger has taken all states of the region. It may still be joining them.
	Repaired uint64
	// Doubtful has the entries that the states which the link has brought may lack. Its last piece waits for [Repair.Doubtful].
	Doubtful commit.Vector
	// Stuck says that several streams in a row have ended at the same point of a transfer of states.
	Stuck bool
	// States says that the link brings states, or that the ledger is joining those.
	States bool
	// Behind counts the entries that the other region has and this one lacks, and Ahead the reverse. Both go by its last frame.
	Behind, Ahead uint64
	// CaughtUp says that this region has had all that some frame told of, since the machine began.
	CaughtUp bool
	// Lag is how long ago the other region last had nothing that this one lacks now. It is 0 while a link works and is not behind.
	// It grows during a partition, and counts from the start of the machine at most.
	Lag time.Duration
	// Silence is the time since its last frame.
	Silence time.Duration
}

// Status describes each link as of the last step.
func (m *Links) Status() []Status {
	var all []Status
	has := m.region.Has()
	for _, l := range m.all {
		s := Status{
			Region: l.name, Pause: l.pause, States: m.region.Stage.Sender == l.name,
			Has: l.lag.newest.has, Answered: l.answered, Repaired: l.repair.done,
			PausedFor: m.now - l.workedAt, Heard: l.heard, Stuck: l.breaks >= stuckAfter, CaughtUp: l.lag.caughtUp.heard,
			Behind: has.Lacks(l.lag.newest.has), Ahead: l.lag.newest.has.Lacks(has), Silence: m.now - l.lag.newest.at,
		}

		if len(l.queue) > 0 {
			s.Doubtful = l.doubtful(l.queue[0].Import)
		}
		if s.Behind > 0 || s.Pause != nil {
			s.Lag = m.now - l.lag.caughtUp.at
		}

		all = append(all, s)
	}

	return all
}

// lag measures by this silo's clock alone, from the times at which frames arrive. So it leaves out their time in transit.
type lag struct {
	caughtUp report // the last report that this region has all of
	awaited  report // the next report that this region has to catch up with
	newest   report
}

// report is the vector of another region at one time.
type report struct {
	at    time.Duration
	has   commit.Vector
	heard bool // false for the initial report, which no frame has brought
}

func newLag(now time.Duration, has commit.Vector) lag {
	initial := report{at: now, has: has}
	return lag{initial, initial, initial}
}

func (g *lag) hear(now time.Duration, has commit.Vector) { g.newest = report{now, has, true} }

// note takes the vector of this region. A busy region may never have all of the newest report. So one report is awaited at a
// time: when this region has all of it, it becomes caughtUp, and the newest is awaited next.
func (g *lag) note(has commit.Vector) {
	if has.Covers(g.newest.has) { // the awaited report may be of a cluster that was restored since
		g.awaited = g.newest
	}
	if has.Covers(g.awaited.has) {
		g.caughtUp, g.awaited = g.awaited, g.newest
	}
}
