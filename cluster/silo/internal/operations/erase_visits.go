package operations

import "time"

// A purge fetches temporary replicas of the ledgers that have moved away from this silo (ledgers.Set.Visit), which changes the
// silo's stamp. If each purge fetched them again, two overlapping erasures could make each other start over forever. So the silo
// keeps the temporary replicas for a while after a purge.

// minLinger and maxLinger bound that time.
const minLinger, maxLinger = 30 * time.Second, time.Hour

// lingeringVisit keeps the temporary replicas of the last purge open. The zero value keeps none.
type lingeringVisit struct {
	end             func()
	purgedAt, until time.Time
}

// replace ends the current visit, and keeps a newer one instead. While purges repeat, the newer one lasts for twice their
// interval, so that it is still there for the next purge.
func (v *lingeringVisit) replace(end func()) {
	now := time.Now()
	linger := minLinger
	if v.end != nil {
		v.end()
		if interval := now.Sub(v.purgedAt); interval < maxLinger {
			linger = min(max(linger, 2*interval, v.until.Sub(now)), maxLinger)
		}
	}

	*v = lingeringVisit{end, now, now.Add(linger)}
	time.AfterFunc(linger, end)
}
