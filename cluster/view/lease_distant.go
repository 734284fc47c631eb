package view

import "time"

// An election across regions may take longer than the usual lease, so silos whose zones are far apart (silo.Config.DistantZones)
// use a longer lease. That setting is rolled out one silo at a time. So each member advertises its lease duration in a metadata
// entry, and every leader waits for that duration before it removes the member.

const distantName = "distant"

// DistantVersion returns the metadata entry with which a member advertises that it is configured for distant zones, and its lease
// duration.
func DistantVersion(lease time.Duration) Pair { return Pair{distantName, lease.String()} }

// DistantLease returns the lease duration that the member advertises with DistantVersion, or zero.
func (m *Member) DistantLease() time.Duration {
	for _, v := range m.Versions {
		if v.Name == distantName {
			lease, _ := time.ParseDuration(v.Value) // the value was formatted by DistantVersion
			return lease
		}
	}

	return 0
}
