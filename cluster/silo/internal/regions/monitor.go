package regions

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A working link reveals nothing about the opposite direction, or about clocks. So the receiver compares each senderStatus
// (control_messages.go) with its own ledger and clock. It reports each problem that it finds as a health warning, and reopens the
// stream with the problem as an option of the request. The silo that answers then reports it too. That silo cannot detect the
// problem by itself: a copy of a region's disks makes the same requests as the original.

// The problems that a receiver can detect.
const (
	unfetched  = "unfetched"   // the sender's region does not fetch the caller's writes
	clockAhead = "clock-ahead" // the sender's clock is ahead of the caller's
)

const (
	// maxSkew is how far the clocks of two regions may differ. It is twice the skew that each cluster tolerates among its own
	// silos.
	maxSkew = 2 * trouble.ClockOff
	// statusTTL is how long a status or a reported problem stays valid after it has arrived.
	statusTTL = 3 * statusInterval
	// switchTimeout is how long a region may take to fetch from a new or restored cluster that already fetches from it.
	switchTimeout = time.Minute
)

// stallTimeout is how long a region may fetch nothing although it lacks writes. The largest frame takes minutes on the slowest link.
var stallTimeout = switchTimeout + region.TimeFor(region.MaxFrame)

// senderMonitor is what a receiver has learned from the statuses of one region. Its times are read from Views.Lull, the clock by
// which tests skip idle time.
type senderMonitor struct {
	lastStatusAt time.Time
	// awaited is a version vector that this region had at some point, and lacking is how many of its entries the sender's region lacks.
	// New writes do not increase that number.
	awaited commit.Vector
	lacking uint64
	// fetchedAt is when the sender's region was last seen to fetch from this cluster, or to need nothing.
	fetchedAt time.Time
	unfetched bool

	ahead   time.Duration // how far the sender's clock was ahead at aheadAt, the last time that it exceeded maxSkew
	aheadAt time.Time
}

// update processes a status. own is this region, and clock is this silo's wall-clock time.
func (monitor *senderMonitor) update(now, clock time.Time, status senderStatus, own *commit.Region) {
	// The time in transit makes the sender's clock seem behind, and never ahead. If it is behind, the other region detects that.
	if ahead := status.Clock.Sub(clock); ahead > maxSkew {
		monitor.ahead = ahead
		monitor.aheadAt = now
	}

	applied := own.Has()
	origin := own.ID.Origin() // the key of this region's own writes in a version vector

	// A copy of this cluster's disks has its id, but makes different writes. Contradicts detects different writes under the same
	// sequence numbers.
	fetchesFromThisCluster := status.Fetches == own.ID.Cluster && status.Has.Of(origin) <= applied.Of(origin) && own.Contradicts(status.Has) == nil
	lacking := status.Has.Lacks(monitor.awaited)
	fetches := fetchesFromThisCluster && (lacking == 0 || lacking < monitor.lacking || status.InTransfer)

	// Silence proves nothing. A region that has removed this one refuses the link, and the link reports that itself.
	if fetches || now.Sub(monitor.lastStatusAt) > statusTTL || !status.Linked {
		monitor.fetchedAt = now
	}
	if lacking == 0 {
		monitor.awaited, lacking = applied, status.Has.Lacks(applied)
	}

	timeout := switchTimeout
	if fetchesFromThisCluster {
		timeout = stallTimeout
	}

	monitor.lastStatusAt, monitor.lacking, monitor.unfetched = now, lacking, now.Sub(monitor.fetchedAt) >= timeout
}

func (monitor *senderMonitor) problems(now time.Time) (all []string) {
	if monitor.unfetched && now.Sub(monitor.lastStatusAt) <= statusTTL {
		all = append(all, unfetched)
	}
	if now.Sub(monitor.aheadAt) <= statusTTL {
		all = append(all, clockAhead)
	}

	return all
}

// problemTracker holds the problems that this silo has found with other regions, and those that they have reported about this
// region.
type problemTracker struct {
	mu       sync.Mutex
	senders  map[string]senderMonitor
	received map[linkProblem]time.Time // when each problem was last received
}

type linkProblem struct{ region, problem string }

// recordStatus records the status of a region that this silo fetches from.
func (s *Regions) recordStatus(sender string, status senderStatus) {
	own := s.Ledger.Region()
	s.problemTracker.mu.Lock()
	defer s.problemTracker.mu.Unlock()

	monitor := s.problemTracker.senders[sender]
	monitor.update(s.Views.Lull.Now(), time.Now(), status, &own)
	s.problemTracker.senders[sender] = monitor
}

// problemsWith returns the options that a request to a region must have now.
func (s *Regions) problemsWith(sender string) []string {
	s.problemTracker.mu.Lock()
	defer s.problemTracker.mu.Unlock()
	monitor := s.problemTracker.senders[sender]
	return monitor.problems(s.Views.Lull.Now())
}

// recordProblems records the problems that are reported in a request that this silo is answering.
func (s *Regions) recordProblems(caller handshake) {
	s.problemTracker.mu.Lock()
	defer s.problemTracker.mu.Unlock()

	for _, problem := range []string{unfetched, clockAhead} {
		if caller.has(problem) {
			s.problemTracker.received[linkProblem{caller.from, problem}] = s.Views.Lull.Now()
		}
	}
}

// examineProblems reports the problems that this silo has found, or that other regions have reported to it.
func (s *Regions) examineProblems(f *wire.Findings) {
	const setClocks = "Set the clocks of both regions, and keep them right with NTP. Of two concurrent writes to a register, the one with the later time wins"
	now := s.Views.Lull.Now()
	r := s.state.Load()

	s.problemTracker.mu.Lock()
	defer s.problemTracker.mu.Unlock()

	for _, other := range r.Others {
		name := other.ID.Name
		report := func(applies bool, description, advice string) {
			if applies && !other.Removed {
				f.Trouble(wire.Trouble{Area: trouble.AreaRegion, Name: name, What: description, Next: advice})
			}
		}

		monitor := s.problemTracker.senders[name]
		detected := monitor.problems(now)
		received := func(problem string) bool {
			return now.Sub(s.problemTracker.received[linkProblem{name, problem}]) <= statusTTL
		}
		report(slices.Contains(detected, unfetched), "it does not fetch the writes of this cluster",
			"If this cluster is a copy, stop it, or start it without Config.Region. Otherwise see siloctl status in that region, "+
				"and whether its address for this region leads here")
		report(received(unfetched), "a cluster that uses its name and the secret reports that its writes are not fetched here",
			"Repair the link from that region if it does not work. If this lasts for a minute while it works, there are two such clusters: "+
				"stop the copy and rotate the secret, or correct the address")
		report(slices.Contains(detected, clockAhead), "its clock is ahead of this region's",
			fmt.Sprintf("They differ by at least %.1f s. %s", monitor.ahead.Seconds(), setClocks))
		report(received(clockAhead), "its clock is behind this region's", fmt.Sprintf("They differ by more than %v. %s", maxSkew, setClocks))
	}
}

// examineSchemas reports each global variable whose schemas conflict, even before a write has paused a link.
func (s *Regions) examineSchemas(f *wire.Findings) {
	if !s.Log.IsLeader() {
		return
	}

	conflicts, _ := s.Builds.Conflicts() // a record that cannot be read is reported by package schemas
	reported := map[string]bool{}
	for _, d := range conflicts {
		if !reported[d.Kind] {
			f.Trouble(wire.Trouble{
				Area: trouble.AreaRegion, Name: d.Kind, What: "another region has a conflicting schema of this global variable, so links pause at its writes",
				Next: fmt.Sprintf("The conflict: %s. Deploy one build in all regions, "+
					"and name the variable in Config.AcceptSchemas where the other build has run", d.Text),
			})
		}

		reported[d.Kind] = true
	}
}
