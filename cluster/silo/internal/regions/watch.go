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

// A link that works says nothing about the opposite direction, or about clocks. So the receiver compares each senderStatus
// (notes.go) with its own ledger and clock. What it finds wrong is a complaint. It reports a complaint as a health warning, and
// opens the stream again with the complaint as an option. The silo that answers then reports it too. That silo cannot find it out
// by itself: a copy of a region's disks makes the same requests as the original.

// The complaints.
const (
	unfetched  = "unfetched"   // the sender's region does not fetch the caller's writes
	clockAhead = "clock-ahead" // the sender's clock is ahead of the caller's
)

const (
	// mostSkew is how far the clocks of two regions may differ. Each cluster tolerates trouble.ClockOff among its own silos.
	mostSkew = 2 * trouble.ClockOff
	// freshFor is for how long a status or a complaint counts after it has arrived.
	freshFor = 3 * statusEvery
	// switchTime is how long a region may take to fetch from a new or restored cluster that already fetches from it.
	switchTime = time.Minute
)

// stallTime is how long a region may fetch nothing although it lacks writes. The largest frame takes minutes on the slowest link.
var stallTime = switchTime + region.TimeFor(region.MaxFrame)

// senderWatch is what a receiver has learned from the statuses of one region. Its times are by the idle clock.
type senderWatch struct {
	heardAt time.Time
	// The sender's region lacks so many entries of awaited, which this region had at one time. New writes do not raise that number.
	awaited commit.Vector
	lacking uint64
	// fetchedAt is when it was last seen to fetch from this cluster, or to need nothing.
	fetchedAt time.Time
	unfetched bool

	ahead   time.Duration // by how much its clock was ahead at aheadAt, which is the last time that this was too much
	aheadAt time.Time
}

// hear takes a status. own is this region, and clock its time of day.
func (w *senderWatch) hear(now, clock time.Time, status senderStatus, own *commit.Region) {
	// The time in transit makes the sender's clock seem behind, and never ahead. If it is behind, the other region finds that out.
	if ahead := status.Clock.Sub(clock); ahead > mostSkew {
		w.ahead = ahead
		w.aheadAt = now
	}

	has := own.Has()
	origin := own.ID.Origin()

	// A copy of this cluster's disks has its id, but makes other writes.
	knowsUs := status.Fetches == own.ID.Cluster && status.Has.Of(origin) <= has.Of(origin) && own.Contradicts(status.Has) == nil
	lacking := status.Has.Lacks(w.awaited)
	fetches := knowsUs && (lacking == 0 || lacking < w.lacking || status.InTransfer)

	// Silence proves nothing, and a region that has removed this one has refused the link, which says so.
	if fetches || now.Sub(w.heardAt) > freshFor || !status.Linked {
		w.fetchedAt = now
	}
	if lacking == 0 {
		w.awaited, lacking = has, status.Has.Lacks(has)
	}

	patience := switchTime
	if knowsUs {
		patience = stallTime
	}

	w.heardAt, w.lacking, w.unfetched = now, lacking, now.Sub(w.fetchedAt) >= patience
}

func (w *senderWatch) complaints(now time.Time) (all []string) {
	if w.unfetched && now.Sub(w.heardAt) <= freshFor {
		all = append(all, unfetched)
	}
	if now.Sub(w.aheadAt) <= freshFor {
		all = append(all, clockAhead)
	}

	return all
}

// watches has the complaints of a silo about other regions, and theirs about this one.
type watches struct {
	mu      sync.Mutex
	senders map[string]senderWatch
	told    map[complaint]time.Time // when each was last made
}

type complaint struct{ region, about string }

// hearStatus takes the status of a region that this silo fetches from.
func (s *Regions) hearStatus(sender string, status senderStatus) {
	own := s.Ledger.Region()
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()

	w := s.watches.senders[sender]
	w.hear(s.Views.Lull.Now(), time.Now(), status, &own)
	s.watches.senders[sender] = w
}

// complaintsAbout returns the options that a request to a region must have now.
func (s *Regions) complaintsAbout(sender string) []string {
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()
	w := s.watches.senders[sender]
	return w.complaints(s.Views.Lull.Now())
}

// hearComplaints takes those of a request that this silo is answering.
func (s *Regions) hearComplaints(g greeting) {
	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()

	for _, about := range []string{unfetched, clockAhead} {
		if g.has(about) {
			s.watches.told[complaint{g.from, about}] = s.Views.Lull.Now()
		}
	}
}

// examineWatches reports the complaints that this silo makes or is told.
func (s *Regions) examineWatches(f *wire.Findings) {
	const setClocks = "Set the clocks of both regions, and keep them right with NTP. Of two concurrent writes to a register, the one with the later time wins"
	now := s.Views.Lull.Now()
	r := s.state.Load()

	s.watches.mu.Lock()
	defer s.watches.mu.Unlock()

	for _, other := range r.Others {
		name := other.ID.Name
		report := func(applies bool, what, next string) {
			if applies && !other.Removed {
				f.Trouble(wire.Trouble{Area: trouble.AreaRegion, Name: name, What: what, Next: next})
			}
		}

		w := s.watches.senders[name]
		made := w.complaints(now)
		told := func(about string) bool { return now.Sub(s.watches.told[complaint{name, about}]) <= freshFor }
		report(slices.Contains(made, unfetched), "it does not fetch the writes of this cluster",
			"If this cluster is a copy, stop it, or start it without Config.Region. Otherwise see siloctl status in that region, "+
				"and whether its address for this region leads here")
		report(told(unfetched), "a cluster that uses its name and the secret reports that its writes are not fetched here",
			"Repair the link from that region if it does not work. If this lasts for a minute while it works, there are two such clusters: "+
				"stop the copy and rotate the secret, or correct the address")
		report(slices.Contains(made, clockAhead), "its clock is ahead of this region's",
			fmt.Sprintf("They differ by at least %.1f s. %s", w.ahead.Seconds(), setClocks))
		report(told(clockAhead), "its clock is behind this region's", fmt.Sprintf("They differ by more than %v. %s", mostSkew, setClocks))
	}
}

// examineSchemas reports each global variable whose schemas conflict, also before a write has paused a link.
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
