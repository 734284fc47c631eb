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

// leaderTime is how long a scrape waits for the leader of ledger 0.
const leaderTime = time.Second

// catchUpTime is how long a report waits until that leader has confirmed that its ledger is current.
const catchUpTime = leaderTime / 2

// measureRegion tells the figures of the links from other regions. Each silo tells the same.
func (s *Reporter) measureRegion(out Sink) {
	r := s.Hosts.Regions.Report()
	if r == nil {
		return
	}

	if told := s.regionAtLeader(); told != nil {
		r = told
	} else {
		s.confirmErasures(s.Life.Context(), r)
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

// regionAtLeader asks the silo that runs the links. It returns nil if that is this one, or does not answer.
func (s *Reporter) regionAtLeader() *trouble.Region {
	now, _ := s.Ledgers.LedgerLog.Leadership()
	if now.Self || now.Leader.ID == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(s.Life.Context(), leaderTime)
	defer cancel()

	b, err := s.Self.Peers.With(link.ServiceReport).Request(ctx, view.SiloID(now.Leader.ID), link.ReportRequest{}.Append(nil))
	if err != nil {
		return nil
	}

	var told trouble.Region
	if r, err := link.DecodeReport(b); err != nil || json.Unmarshal(r.Region, &told) != nil {
		return nil
	}

	return &told
}

// confirmErasures updates which erasures are due, or marks that as unknown. Administrators wait for that answer, and a silo
// that lags or is starting would report a due erasure as complete.
func (s *Reporter) confirmErasures(ctx context.Context, r *trouble.Region) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()

	_, err := s.Ledgers.LedgerLog.ReadIndex(ctx) // It fails at once unless this silo leads.
	isCurrent := err == nil

	state := s.Ledgers.Ledger.Region()
	unpurged := state.Unpurged()

	for i := range r.Links {
		l := &r.Links[i]
		l.ErasureDue = !isCurrent || slices.Contains(unpurged, l.Region) // Earlier releases do not read ErasureUnknown.
		l.ErasureUnknown = !isCurrent
	}
}
