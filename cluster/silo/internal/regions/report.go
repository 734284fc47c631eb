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

// This file turns the state of the links into a report for siloctl, and into troubles. The puller (pull.go) publishes a
// region.Status for each link at each tick. In it, Pause says why nothing arrives, and is nil while the link works. Two
// causes of a pause may pass by themselves. LinkUnreachable: the other region does not answer. LinkTrimmed: its log does not
// go back far enough, so a transfer follows. States says that a transfer is under way, and Stuck that several streams in a
// row have ended at the same point of it. Silence is the time since the last frame.

// logNearlyFull is the share of its bound from which the log is a trouble.
const logNearlyFull = 0.8

// condition is how a link stands. Unless it works or is removed, what says what is wrong, and next what to do.
type condition struct {
	region.Status
	state, what, next string
}

// Report describes the region, or returns nil without links. Only the leader of ledger 0 knows how the links stand.
func (s *Regions) Report() *trouble.Region {
	if s == nil {
		return nil
	}

	st := s.state.Load()
	r := &st.Region
	out := &trouble.Region{Name: cmp.Or(s.Settings.Name, r.ID.Name), LogBytes: r.LogBytes, LogLimit: r.LogLimit}
	unpurged := r.Unpurged()
	for _, c := range s.conditions(st) {
		l := trouble.Link{
			Region:     c.Region,
			State:      c.state,
			Lag:        c.Lag.Seconds(),
			Behind:     c.Behind,
			Ahead:      c.Ahead,
			ErasureDue: slices.Contains(unpurged, c.Region),
		}

		if c.what != "" {
			l.Problem = fmt.Sprintf("%s %s: %s. %s", trouble.AreaRegion, c.Region, c.what, c.next)
		}

		out.Links = append(out.Links, l)
	}

	if len(out.Links) == 0 {
		return nil
	}

	return out
}

// conditions has one for each other region that the ledger or the settings name, sorted by name.
func (s *Regions) conditions(st *state) (all []condition) {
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
		c := condition{Status: region.Status{Region: name}}
		at := slices.IndexFunc(running, func(one region.Status) bool { return one.Region == name })
		switch other := r.Other(name); {
		case name == s.Settings.Name:
			continue
		case other == nil:
			c.state = trouble.LinkConnecting
			c.what = "its link has not begun"
			c.next = "It begins when the leader of the ledger has its address, and all silos have a build with a global variable"
		case other.Removed:
			c.state = trouble.LinkRemoved
		case at < 0:
			c.state = trouble.LinkUnknown
			c.what = "no silo runs its link"
			c.next = "The leader of the ledger begins it within a second. If this lasts, see whether there is a leader"
		default:
			c.Status = running[at]
			c.state, c.what, c.next = judge(c.Status)
			if c.state == trouble.LinkWorks || c.state == trouble.LinkCatchingUp {
				c.noteLack(st)
			}
		}

		all = append(all, c)
	}

	return all
}

// noteLack describes a link that runs, while this region lacks data that the other one has.
func (c *condition) noteLack(st *state) {
	switch {
	case slices.Contains(st.record.Repair.From, c.Region):
		c.state = trouble.LinkCatchingUp
		c.what = "this region may have lost replicas of global variables, and fetches its states to repair them"
		c.next = "That passes by itself. If it lasts, see siloctl status in that region, and upgrade it if it runs an earlier release"
	case c.state == trouble.LinkCatchingUp:
	case slices.Contains(st.record.Awaited(&st.Region), c.Region), c.Behind > 0 && (!c.CaughtUp || c.Lag >= health.TroubleAfter || st.record.Waits(&st.Region)):
		c.state = trouble.LinkCatchingUp
		c.what = "this region fetches writes that it lacks"
		c.next = "That passes by itself. If it lasts, check the bandwidth between the regions"
	}
}

// judge describes a link that runs. Proxies end streams now and then, so a link that is back within seconds works.
func judge(l region.Status) (state, what, next string) {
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
		return trouble.LinkPaused, "each stream ends before a part of its states has passed",
			"Let the proxies and load balancers before that region keep an answer open for longer, until this region has caught up"
	case l.States || cause == commit.LinkTrimmed:
		return trouble.LinkCatchingUp, "this region fetches its states", "That passes by itself. If it begins again and again, raise Region.LogBytes there"
	case !l.Heard:
		return trouble.LinkConnecting, "it has not answered yet", "That passes within seconds"
	}

	return trouble.LinkWorks, "", ""
}

// examine finds the troubles of the region, if this silo leads ledger 0.
func (s *Regions) examine(f *wire.Findings) {
	if !s.Log.IsLeader() {
		return
	}

	st := s.state.Load()
	r := &st.Region
	report := func(name, what, next string, since time.Time) {
		f.Trouble(wire.Trouble{Area: trouble.AreaRegion, Name: name, What: what, Next: next, Since: since})
	}
	switch {
	case st.record.Waits(r):
		report(r.ID.Name, "this region is new or restored, and serves no global variable until it has caught up", waitsFor(st), time.Time{})
	case st.record.Unconfirmed(r):
		report(r.ID.Name, "this region is new or restored, and serves global variables that may be empty or outdated, because no other region answered in time",
			"That passes when it has caught up with another region. If there is none, run siloctl remove-region", time.Time{})
	}

	for _, c := range s.conditions(st) {
		// With a zero time, a trouble counts from when it was first found.
		switch c.state {
		case trouble.LinkConnecting, trouble.LinkCatchingUp:
			report(c.Region, c.what, c.next, time.Time{})
		case trouble.LinkSilent, trouble.LinkPaused:
			lasts := max(c.PausedFor, c.Silence)
			if c.Stuck { // such a link is never paused for long
				lasts = max(c.Lag, health.TroubleAfter)
			}
			report(c.Region, c.what, c.next, time.Now().Add(-lasts))
		}
	}

	if r.LogLimit > 0 && float64(r.LogBytes) >= logNearlyFull*float64(r.LogLimit) {
		report("Region.LogBytes", "the log for other regions is near its bound, beyond which they must fetch all states",
			"Fix the link of the region that lacks these writes, remove that region, or raise the bound", time.Time{})
	}

	for _, kind := range r.Families {
		if !r.IsDropped(kind) && !s.Builds.Anywhere(kind) {
			report(kind, "this global variable is in no build, so links pause when its data must travel",
				"Declare it again, or delete it in all regions with siloctl drop-global", time.Time{})
		}
	}
}
