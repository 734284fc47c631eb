package operations

import "time"

// A purge fetches the ledgers that have moved away from this silo, which changes its stamp. If each purge fetched them anew, two
// overlapping erasures could make each other start over without end. So the silo stays a visitor for a while after a purge.

// shortestLinger and longestLinger bound that time.
const shortestLinger, longestLinger = 30 * time.Second, time.Hour

// lingeringVisit is the visit of the last purge. The zero value is none.
type lingeringVisit struct {
	end             func()
	purgedAt, until time.Time
}

// replace ends the visit, and keeps a newer one instead. While purges repeat, the newer one lasts for twice their interval, so
// that it is still there for the next.
func (v *lingeringVisit) replace(end func()) {
	now := time.Now()
	linger := shortestLinger
	if v.end != nil {
		v.end()
		if interval := now.Sub(v.purgedAt); interval < longestLinger {
			linger = min(max(linger, 2*interval, v.until.Sub(now)), longestLinger)
		}
	}

	*v = lingeringVisit{end, now, now.Add(linger)}
	time.AfterFunc(linger, end)
}
