package reports

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// leaderTimeout is how long a scrape waits for the leader of ledger 0.
const leaderTimeout = time.Second

// catchUpTimeout is how long a report waits for the leader of ledger 0 to confirm that its ledger is current.
const catchUpTimeout = leaderTimeout / 2

// measureRegion writes the metrics of the links from other regions, which fetch those regions' writes to shared (global)
// variables. All silos report the same values.
func (s *Reporter) measureRegion(out Sink) {
	r := s.Hosts.Regions.Report()
	if r == nil {
		return
	}

	if fromLeader := s.regionAtLeader(); fromLeader != nil {
		r = fromLeader
	} else {
		s.refreshErasureStatus(s.Life.Context(), r)
	}

	out.Gauge("martinelli_region_log_bytes", "Size of the global writes that are kept for other regions.", float64(r.LogBytes))
	out.Gauge("martinelli_region_log_limit_bytes", "The bound of those writes (Region.LogBytes).", float64(r.LogLimit))

	for _, l := range r.Links {
		if l.State == trouble.LinkRemoved {
			continue
		}

		gauge := func(name, help string, value float64) { out.Gauge(name, help, value, "region", l.Region) }
		gauge("martinelli_region_link_up", "Whether the link from another region works: 1 or 0. The command siloctl status says why not.",
			Truth(l.State == trouble.LinkWorks))

		if !l.ErasureUnknown {
			gauge("martinelli_region_erasure_due", "Whether another region has yet to confirm an erasure: 1 or 0.", Truth(l.ErasureDue))
		}

		if l.State != trouble.LinkUnknown {
			gauge("martinelli_region_lag_seconds", "How long ago this region was known to have all writes of another. 0 while it keeps up.", l.Lag)
			gauge("martinelli_region_behind_writes", "Global writes that another region has and this one lacks, by its last message.", float64(l.Behind))
			gauge("martinelli_region_ahead_writes", "Global writes that this region has and another lacks, by its last message.", float64(l.Ahead))
		}
	}
}

// regionAtLeader fetches the region's report from the leader of ledger 0, which runs the links. It returns nil if this silo is
// the leader, or if the leader does not answer.
func (s *Reporter) regionAtLeader() *trouble.Region {
	leadership, _ := s.Ledgers.LedgerLog.Leadership()
	if leadership.Self || leadership.Leader.ID == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(s.Life.Context(), leaderTimeout)
	defer cancel()

	b, err := s.Self.Peers.With(link.ServiceReport).Request(ctx, view.SiloID(leadership.Leader.ID), link.ReportRequest{}.Append(nil))
	if err != nil {
		return nil
	}

	var report trouble.Region
	if r, err := link.DecodeReport(b); err != nil || json.Unmarshal(r.Region, &report) != nil {
		return nil
	}

	return &report
}

// refreshErasureStatus updates which links have an erasure due, or marks their erasure state as unknown. Administrators wait for
// this information, and a silo that lags or is starting would otherwise report a pending erasure as complete.
func (s *Reporter) refreshErasureStatus(ctx context.Context, r *trouble.Region) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	_, err := s.Ledgers.LedgerLog.ReadIndex(ctx) // ReadIndex fails immediately unless this silo is the leader.
	isCurrent := err == nil

	state := s.Ledgers.Ledger.Region()
	unpurged := state.Unpurged()

	for i := range r.Links {
		l := &r.Links[i]
		l.ErasureDue = !isCurrent || slices.Contains(unpurged, l.Region) // Earlier releases do not read ErasureUnknown.
		l.ErasureUnknown = !isCurrent
	}
}
