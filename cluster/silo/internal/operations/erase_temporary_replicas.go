package operations

import "time"

// A purge is the step of an erasure that rewrites a silo's files. It fetches temporary replicas of the ledgers that have moved
// away from this silo (ledgers.Set.Visit), which changes the silo's storage version (erasure.storageVersion), so that other
// purges must be repeated. If each purge fetched them again, two overlapping erasures could make each other start over forever.
// So the silo keeps the temporary replicas for a while after a purge.

// minLinger and maxLinger bound that time.
const minLinger, maxLinger = 30 * time.Second, time.Hour

// lingeringReplicas keeps the temporary replicas of the last purge open. The zero value keeps none.
type lingeringReplicas struct {
	end             func()
	purgedAt, until time.Time
}

// replace releases the current temporary replicas, and keeps newer ones instead. The function end releases the newer ones. While
// purges repeat, the newer ones last for twice their interval, so that they are still there for the next purge.
func (v *lingeringReplicas) replace(end func()) {
	now := time.Now()
	linger := minLinger
	if v.end != nil {
		v.end()
		if interval := now.Sub(v.purgedAt); interval < maxLinger {
			linger = min(max(linger, 2*interval, v.until.Sub(now)), maxLinger)
		}
	}

	*v = lingeringReplicas{end, now, now.Add(linger)}
	time.AfterFunc(linger, end)
}
