package ledgers

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file describes this silo's replicas for reports. From the leaders' reports it also decides whether a store may be
// removed.

// Report describes the replicas of this silo.
func (s *Set) Report() (all []link.ReportLedger) {
	for _, r := range s.Replicas() {
		stats := r.Group.Stats()
		report := link.ReportLedger{Number: r.Number, Leads: stats.Leadership.Self, Term: stats.Leadership.Term, Applied: stats.Applied}
		report.Prepares = int(r.FSM.prepares.Load())

		members, _ := r.Group.Members()
		for _, m := range members.List {
			id := view.SiloID(m.ID)
			report.Replicas = append(report.Replicas, link.ReportReplica{ID: id, Voter: m.Voter, Current: report.Leads && (id == s.Self.ID || m.CaughtUp)})
		}

		all = append(all, report)
	}

	return all
}

// reportTimeout is how long a silo may take to report the status of its ledgers.
const reportTimeout = time.Second

// Needs returns an error if the ledgers cannot permanently lose a store, and nil if they can. A majority of the silos does not
// imply a majority in each ledger, and a store that was removed can never bring its replicas back. So in each ledger, the other
// voters that answer and are up to date (Current) must be a majority. The store's own vote stays in the total, because the ledger
// has yet to commit its removal.
func (s *Set) Needs(ctx context.Context, store view.SiloID) error {
	if s.Layout.Count == 0 {
		return nil
	}

	reports := s.askLeaders(ctx)
	for number := 1; number <= s.Layout.Count; number++ {
		l, ok := reports[number]
		if !ok {
			return fmt.Errorf("ledger %d has no leader, and may need that store", number)
		}

		voters, others := 0, 0
		for _, r := range l.Replicas {
			if r.Voter {
				voters++
				if r.Current && r.ID != store {
					others++
				}
			}
		}

		if 2*others <= voters {
			return fmt.Errorf("ledger %d would have %d of its %d voters", number, others, voters)
		}
	}

	return nil
}

// askLeaders returns each leader's report on its ledger, keyed by ledger number.
func (s *Set) askLeaders(ctx context.Context) map[int]link.ReportLedger {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()

	live := s.Self.Views.Current().Living()
	reports := make([][]link.ReportLedger, len(live))
	var requests sync.WaitGroup
	for i, m := range live {
		if m.ID == s.Self.ID {
			reports[i] = s.Report()
			continue
		}

		requests.Go(func() {
			if b, err := s.Self.Peers.With(link.ServiceReport).Request(ctx, m.ID, nil); err == nil {
				if r, err := link.DecodeReport(b); err == nil {
					reports[i] = r.Replicas
				}
			}
		})
	}

	requests.Wait()
	byLedger := map[int]link.ReportLedger{}
	for _, l := range slices.Concat(reports...) {
		// A deposed leader may still report that it leads. The newest term wins.
		if l.Leads && l.Term >= byLedger[l.Number].Term {
			byLedger[l.Number] = l
		}
	}

	return byLedger
}
