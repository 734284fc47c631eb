package cluster

import (
	"context"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A dead silo may have the only copy of some writes, unless it has handed its variables over. Consistency levels and full
// backups then need it, so the status is unhealthy and a drain fails. Releases up to 2c29b50 do not report handovers. Their
// drained silos look like crashed ones, and must not hold up a rolling upgrade.

// lacksHandover says that a dead silo is still a member, and has not handed its variables over.
func (s *SiloReport) lacksHandover() bool {
	return s.State == stateDead && s.Log != LogNone && !s.handedOver && !s.handoverUnknown
}

// hasHandedOver says whether any silo knows that an incarnation has handed its variables over. The others may lag.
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

// askReleases fetches the membership table if a silo is dead. Only that table shows which release the silo had.
func (in *inspection) askReleases(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	inDoubt := func(m link.ReportMember) bool { return m.State == stateDead && !m.HandedOver }
	behind := in.behind()
	for _, addr := range slices.Sorted(maps.Keys(in.reports)) {
		if slices.Contains(behind, addr) || !slices.ContainsFunc(in.reports[addr].Members, inDoubt) {
			continue
		}
		b, err := in.node.Request(ctx, addr, link.ServiceView, nil)
		if err != nil {
			continue
		}
		if table, err := view.DecodeTable(b); err == nil {
			in.table = table
			return
		}
	}
}

// isHandoverUnknown says that a silo has a release that does not report handovers, or that all others that answer have one.
func (in *inspection) isHandoverUnknown(id view.SiloID) bool {
	if in.table == nil {
		return false
	}
	for _, r := range in.reports {
		if r.Silo != id && reportsHandovers(in.table, r.Silo) {
			return !reportsHandovers(in.table, id)
		}
	}
	return true
}

// reportsHandovers says whether a member has a release after 2c29b50. That release was the first with format 7, and the last
// to show the version "oldest".
func reportsHandovers(t *view.Table, id view.SiloID) bool {
	m, known := t.Member(id)
	return known && m.Format() >= 7 && !slices.Contains(m.Versions, view.Pair{Name: "oldest", Value: "6"})
}
