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
		one := link.ReportLedger{Number: r.Number, Leads: stats.Leadership.Self, Term: stats.Leadership.Term, Applied: stats.Applied}
		one.Prepares = int(r.FSM.prepares.Load())

		members, _ := r.Group.Members()
		for _, m := range members.List {
			id := view.SiloID(m.ID)
			one.Replicas = append(one.Replicas, link.ReportReplica{ID: id, Voter: m.Voter, Current: one.Leads && (id == s.Self.ID || m.CaughtUp)})
		}

		all = append(all, one)
	}

	return all
}

// askTime is how long a silo may take to say how its ledgers are.
const askTime = time.Second

// Needs says why the ledgers cannot do without a store for good, nil if they can. A majority of the silos says nothing about
// the majority of each ledger, and a store that was removed can never bring its replicas back. So in each ledger, the other
// voters that answer and are up to date (Current) must be a majority. The store's own vote stays in the total, because the
// ledger has yet to commit its removal.
func (s *Set) Needs(ctx context.Context, store view.SiloID) error {
	if s.Layout.Count == 0 {
		return nil
	}

	led := s.askLeaders(ctx)
	for number := 1; number <= s.Layout.Count; number++ {
		l, ok := led[number]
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

// askLeaders returns what the leaders of ledgers say of them, by number.
func (s *Set) askLeaders(ctx context.Context) map[int]link.ReportLedger {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()

	living := s.Self.Views.Current().Living()
	told := make([][]link.ReportLedger, len(living))
	var asks sync.WaitGroup
	for i, m := range living {
		if m.ID == s.Self.ID {
			told[i] = s.Report()
			continue
		}

		asks.Go(func() {
			if b, err := s.Self.Peers.With(link.ServiceReport).Request(ctx, m.ID, nil); err == nil {
				if r, err := link.DecodeReport(b); err == nil {
					told[i] = r.Replicas
				}
			}
		})
	}

	asks.Wait()
	led := map[int]link.ReportLedger{}
	for _, l := range slices.Concat(told...) {
		// A deposed leader may still report that it leads. The newest term wins.
		if l.Leads && l.Term >= led[l.Number].Term {
			led[l.Number] = l
		}
	}

	return led
}
