package cluster

import "github.com/martinelli-go/martinelli/cluster/view"

// A dead silo may have the only copy of some writes, unless it has handed its variables over. Consistency levels and full backups
// then need that silo, so the status is unhealthy and a drain fails. SiloReport.Log is the role of a store in the Raft log of the
// membership: voter, non-voter or none.

// lacksHandover reports whether a dead silo is still a member, and has not handed its variables over.
func (s *SiloReport) lacksHandover() bool {
	return s.State == stateDead && s.Log != LogNone && !s.handedOver
}

// describeHandover returns the sentence that an administrator needs before removing a dead silo, followed by a space, or an empty
// string.
func (s *SiloReport) describeHandover() string {
	switch {
	case s.lacksHandover():
		return "It has recorded no handover, so it may have the only copy of some writes. "
	case s.handedOver && s.Log == LogVoter:
		return "It has handed its variables over, but those without another replica are unavailable while it has a vote. "
	}

	return ""
}

// hasHandoverFailed reports whether any silo knows that a store's last handover has failed, which reports call Stranded.
func (in *inspection) hasHandoverFailed(id view.SiloID) bool {
	for _, r := range in.reports {
		for _, m := range r.Members {
			if m.Stranded && m.ID == id {
				return true
			}
		}
	}

	return false
}

// hasHandedOver reports whether any silo knows that an incarnation has handed its variables over. Other silos may lag behind.
func (in *inspection) hasHandedOver(id view.SiloID, incarnation uint64) bool {
	for _, r := range in.reports {
		for _, m := range r.Members {
			if m.HandedOver && m.ID == id && m.Incarnation == incarnation {
				return true
			}
		}
	}

	return false
}
