package regions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file turns the state of the links into a report for siloctl, and into health warnings. The puller (pull.go) publishes a
// region.Status for each link at each tick. It has these fields:
//   - Pause is the reason why nothing arrives, and is nil while the link works. Two causes may resolve by themselves:
//     LinkUnreachable means that the other region does not answer, and LinkTrimmed means that its log does not go back far
//     enough, so a transfer follows.
//   - States reports that a state transfer is in progress, in which this region fetches whole variables.
//   - Stuck reports that several streams in a row have ended at the same point of a transfer.
//   - Heard reports that a frame has arrived, and Silence is the time since the last frame.

// logNearlyFull is the fraction of its size limit at which the log of writes kept for other regions causes a health warning.
const logNearlyFull = 0.8

// linkCondition describes the state of a link. Unless the link works or is removed, problem describes what is wrong, and advice
// says what to do.
type linkCondition struct {
	region.Status
	state, problem, advice string
}

// Report describes the region, or returns nil without links. Only the leader of ledger 0 knows the state of the links.
func (s *Regions) Report() *trouble.Region {
	if s == nil {
		return nil
	}

	st := s.state.Load()
	r := &st.Region
	report := &trouble.Region{Name: cmp.Or(s.Settings.Name, r.ID.Name), LogBytes: r.LogBytes, LogLimit: r.LogLimit}
	unpurged := r.Unpurged() // the regions that have yet to confirm an erasure of deleted data
	for _, c := range s.conditions(st) {
		l := trouble.Link{
			Region:     c.Region,
			State:      c.state,
			Lag:        c.Lag.Seconds(),
			Behind:     c.Behind,
			Ahead:      c.Ahead,
			ErasureDue: slices.Contains(unpurged, c.Region),
		}

		if c.problem != "" {
			l.Problem = fmt.Sprintf("%s %s: %s. %s", trouble.AreaRegion, c.Region, c.problem, c.advice)
		}

		report.Links = append(report.Links, l)
	}

	if len(report.Links) == 0 {
		return nil
	}

	return report
}

// conditions returns the condition of the link to each other region that the ledger or the settings name, sorted by name.
func (s *Regions) conditions(st *state) (all []linkCondition) {
	r := &st.Region
	names := slices.Collect(maps.Keys(s.Settings.Addresses))
	for _, other := range r.Others {
		names = append(names, other.ID.Name)
	}

	slices.Sort(names)
	var running []region.Status
	if status := s.status.Load(); status != nil {
		running = *status
	}

	for _, name := range slices.Compact(names) {
		c := linkCondition{Status: region.Status{Region: name}}
		i := slices.IndexFunc(running, func(linkStatus region.Status) bool { return linkStatus.Region == name })
		switch other := r.Other(name); {
		case name == s.Settings.Name:
			continue
		case other == nil:
			c.state = trouble.LinkConnecting
			c.problem = "its link has not begun"
			c.advice = "It begins when the leader of the ledger has its address, and all silos have a build with a global variable"
		case other.Removed:
			c.state = trouble.LinkRemoved
		case i < 0:
			c.state = trouble.LinkUnknown
			c.problem = "no silo runs its link"
			c.advice = "The leader of the ledger begins it within a second. If this lasts, see whether there is a leader"
		default:
			c.Status = running[i]
			c.state, c.problem, c.advice = describeLink(c.Status)
			if c.state == trouble.LinkWorks || c.state == trouble.LinkCatchingUp {
				c.markCatchingUp(st)
			}
		}

		all = append(all, c)
	}

	return all
}

// markCatchingUp marks a running link as catching up if this region lacks data that the other region has.
func (c *linkCondition) markCatchingUp(st *state) {
	switch {
	case slices.Contains(st.record.Repair.From, c.Region):
		c.state = trouble.LinkCatchingUp
		c.problem = "this region may have lost replicas of global variables, and fetches its states to repair them"
		c.advice = "This resolves by itself. If it lasts, see siloctl status in that region, and upgrade it if it runs an earlier release"
	case c.state == trouble.LinkCatchingUp:
	case slices.Contains(st.record.Awaited(&st.Region), c.Region), c.Behind > 0 && (!c.CaughtUp || c.Lag >= health.TroubleAfter || st.record.Waits(&st.Region)):
		c.state = trouble.LinkCatchingUp
		c.problem = "this region fetches writes that it lacks"
		c.advice = "This resolves by itself. If it lasts, check the bandwidth between the regions"
	}
}

// describeLink describes a running link. Proxies end streams from time to time, so a link that reconnects within seconds counts
// as working.
func describeLink(l region.Status) (state, problem, advice string) {
	var cause commit.LinkCause
	if l.Pause != nil {
		cause = l.Pause.Cause
	}

	switch {
	case cause == commit.LinkUnreachable && max(l.PausedFor, l.Silence) >= health.TroubleAfter:
		return trouble.LinkSilent, "its link is silent",
			fmt.Sprintf("Check that region, its address and the network (%.500v). If it is gone permanently, run siloctl remove-region", l.Pause)
	case cause != 0 && cause != commit.LinkUnreachable && cause != commit.LinkTrimmed:
		return trouble.LinkPaused, "its link is paused", fmt.Sprintf("The cause: %.500s", l.Pause.Text)
	case l.Stuck:
		return trouble.LinkPaused, "the state transfer keeps being interrupted at the same point",
			"Let the proxies and load balancers in front of that region keep responses open for longer, until this region has caught up"
	case l.States || cause == commit.LinkTrimmed:
		return trouble.LinkCatchingUp, "this region fetches its states", "This resolves by itself. If it begins again and again, raise Region.LogBytes there"
	case !l.Heard:
		return trouble.LinkConnecting, "it has not answered yet", "This resolves within seconds"
	}

	return trouble.LinkWorks, "", ""
}

// examine reports the health warnings of the region, if this silo leads ledger 0.
func (s *Regions) examine(f *wire.Findings) {
	if !s.Log.IsLeader() {
		return
	}

	st := s.state.Load()
	r := &st.Region
	report := func(name, problem, advice string, since time.Time) {
		f.Trouble(wire.Trouble{Area: trouble.AreaRegion, Name: name, What: problem, Next: advice, Since: since})
	}
	switch {
	case st.record.Waits(r):
		report(r.ID.Name, "this region is new or restored, and serves no global variable until it has caught up", describeWait(st), time.Time{})
	case st.record.Unconfirmed(r):
		report(r.ID.Name, "this region is new or restored, and serves global variables that may be empty or outdated, because no other region answered in time",
			"This resolves when it has caught up with another region. If there is none, run siloctl remove-region", time.Time{})
	}

	for _, c := range s.conditions(st) {
		// With a zero time, a health warning counts from when it was first found.
		switch c.state {
		case trouble.LinkConnecting, trouble.LinkCatchingUp:
			report(c.Region, c.problem, c.advice, time.Time{})
		case trouble.LinkSilent, trouble.LinkPaused:
			duration := max(c.PausedFor, c.Silence)
			if c.Stuck { // such a link is never paused for long
				duration = max(c.Lag, health.TroubleAfter)
			}
			report(c.Region, c.problem, c.advice, time.Now().Add(-duration))
		}
	}

	if r.LogLimit > 0 && float64(r.LogBytes) >= logNearlyFull*float64(r.LogLimit) {
		report("Region.LogBytes", "the log for other regions is near its bound, beyond which they must fetch all states",
			"Fix the link of the region that lacks these writes, remove that region, or raise the bound", time.Time{})
	}

	for _, kind := range r.Families {
		if !r.IsDropped(kind) && !s.Builds.Anywhere(kind) {
			report(kind, "no build declares this global variable, so links pause when its data must be replicated",
				"Declare it again, or delete it in all regions with siloctl drop-global", time.Time{})
		}
	}
}
