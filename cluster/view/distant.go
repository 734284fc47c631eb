package view

import "time"

// An election between regions may outlast the usual lease, so silos with distant zones have a longer one. Silos get that setting
// one by one. So a member shows its lease in a version, and every leader waits for that lease before it removes the member.

const distantName = "distant"

// DistantVersion is the version by which a member shows that it is set up for distant zones, and how long its lease runs.
func DistantVersion(lease time.Duration) Pair { return Pair{distantName, lease.String()} }

// DistantLease is the lease that the member shows by DistantVersion, or zero.
func (m *Member) DistantLease() time.Duration {
	for _, v := range m.Versions {
		if v.Name == distantName {
			lease, _ := time.ParseDuration(v.Value) // DistantVersion has made it
			return lease
		}
	}

	return 0
}
