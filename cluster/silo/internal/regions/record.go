package regions

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file writes the region.Record, which tracks whether the region is ready and whether it has lost data, and answers the
// readiness probe from it. The decisions are in package region.
//
// A load balancer that uses that probe keeps other regions away from a region that is not ready. Even so, two such regions cannot
// wait for each other: a region is unready only from its very start, and it waits only for a region that has answered, which is
// therefore permanently ready.

const (
	// newClusterAge is how long after its bootstrap a cluster counts as new.
	newClusterAge = time.Minute
	// reconcileTimeout is how long a leader may leave the record of a waiting region unreconciled. After that, the leader is
	// assumed to run a build without global variables.
	reconcileTimeout = 15 * time.Second
)

// beginJoining records that the region is new or restored, if the command c is about to set it up. A cluster without global
// writes that gets its first links is new too.
func (s *Regions) beginJoining(r *commit.Region, c commit.SetRegion) error {
	begins := !r.Founded || len(r.Others)+len(r.Has()) == 0
	if !begins || len(r.Others)+len(c.Others) == 0 {
		return nil
	}

	rec, version := region.ReadRecord(s.Ledger)
	if rec.Joining != nil && rec.Joining.Cluster == c.Cluster {
		return nil
	}

	rec.Joining = &region.Joining{Cluster: c.Cluster, WasRunning: !s.isNew(r)}

	// Repair tracks lost data that must be fetched from other regions. Founding returns the restore, if any, that this cluster
	// was bootstrapped from. A partial backup counts as a loss.
	rec.Repair = rec.Repair.Restored(r, s.History().Founding().Partial)
	return s.writeRecord(rec, version)
}

// isNew reports whether the cluster has just been bootstrapped, or was restored and is not a region yet.
func (s *Regions) isNew(r *commit.Region) bool {
	// An epoch is a period in the history of ledger 0. Its id is approximately its start time.
	epochs := s.History().Eras
	return r.ID.Cluster != "" && !r.Founded || len(epochs) == 0 || time.Since(time.Unix(0, int64(epochs[0].ID))) < newClusterAge
}

func (s *Regions) writeRecord(rec region.Record, version commit.Attempt) error {
	ctx, cancel := context.WithTimeout(s.Life.Context(), proposalTimeout)
	defer cancel()
	_, err := s.Blocks.Write(ctx, []commit.Read{{Key: region.RecordKey, Version: version}}, []commit.Write{{Key: region.RecordKey, Value: rec.Encode()}})
	return err
}

// maintainRecord reconciles the record while this silo runs the links, until the incarnation ends.
//
// A leader whose build has no global variables serves without reconciling the record, and would leave the other silos waiting for
// as long as it leads. Each leader begins a new epoch of the ledger, and reconcile stores that epoch in the record. So the other
// silos notice that the record was not reconciled, and then serve too.
func (s *Regions) maintainRecord() {
	failing := s.Health.Chore("region-record", "the ledger rejects the record of the region, so a new region stays unready and lost data is not fetched",
		"See the cause, and whether the ledger has a leader")
	reconciledAt := time.Now()
	s.Life.Repeat(region.TickEvery, func() {
		var err error
		if links := s.status.Load(); links != nil {
			reconciledAt, err = time.Now(), s.reconcile(*links)
		} else if !s.isUnreconciled() {
			reconciledAt = time.Now()
		} else if time.Since(reconciledAt) >= reconcileTimeout {
			err = s.stopWaiting()
		}

		failing.Note(err)
	})
}

// isUnreconciled reports whether the region is waiting to catch up with the others, and the current leader of the ledger has not
// reconciled the record.
func (s *Regions) isUnreconciled() bool {
	st := s.state.Load()
	_, hasLeader := s.Log.Leader()
	return hasLeader && st.Serves() && st.record.Waits(&st.Region) && st.record.Joining.Era != s.Ledger.Era()
}

func (s *Regions) stopWaiting() error {
	rec, version := region.ReadRecord(s.Ledger)
	if rec.Joining == nil {
		return nil
	}

	rec.Joining.Serves = true
	return s.writeRecord(rec, version)
}

// recordInputs returns the inputs from which the record is computed. links is nil on a silo that does not run the links.
func (s *Regions) recordInputs(links []region.Status, members *view.Table) region.Facts {
	ledger := s.Ledger
	f := region.Facts{Links: links, Replicas: s.minReplicas(), Era: ledger.Era()}
	for _, m := range members.Keepers() { // the members that store variables
		f.Keepers = append(f.Keepers, string(m.ID))
	}

	// A store does not count as having left while variables are placed on it. A repair would send their states there.
	f.Stores = slices.Compact(slices.Sorted(slices.Values(slices.Concat(ledger.Silos(), f.Keepers))))
	f.HandedOver = func(store string) bool {
		m, known := members.Member(view.SiloID(store))
		return known && rights.HasHandedOver(ledger, m)
	}

	f.Region = ledger.Region()
	f.Pos = ledger.Pos()

	return f
}

// reconcile rewrites the record if the current inputs change it. Record.Review computes the new record from those inputs.
func (s *Regions) reconcile(links []region.Status) error {
	f := s.recordInputs(links, s.Views.Current())
	rec, version := region.ReadRecord(s.Ledger)
	if next := rec.Review(f); !bytes.Equal(next.Encode(), rec.Encode()) {
		return s.writeRecord(next, version)
	}

	return nil
}

// minReplicas returns the smallest number of replicas that this build declares for a global variable.
func (s *Regions) minReplicas() int {
	smallest := math.MaxInt
	for _, kind := range s.global {
		if n := s.Kinds[kind].Variable().Replicas; n != wire.Everywhere {
			smallest = min(smallest, cmp.Or(n, view.DefaultReplicas))
		}
	}

	return smallest
}

// Unready returns an error if no users should be sent to this region yet. s may be nil. A cluster that was running before it
// became a region stays ready, because its application would otherwise be down. Only its global variables wait.
func (s *Regions) Unready() error {
	if s == nil {
		return nil
	}

	st := s.readState() // followLedger may not have run yet
	switch {
	case !st.Founded && len(s.global) > 0 && s.hasAddresses() && s.isNew(&st.Region):
		return errors.New("the region is being set up")
	case st.record.Waits(&st.Region) && !st.record.Joining.WasRunning:
		return fmt.Errorf("the region is new or restored, and has not caught up with the others. %s", describeWait(st))
	}

	return nil
}

// hasAddresses reports whether the settings name another region.
func (s *Regions) hasAddresses() bool {
	for name := range s.Settings.Addresses {
		if name != s.Settings.Name {
			return true
		}
	}

	return false
}

// describeWait describes what a joining region waits for, and what to do about it.
func describeWait(st *state) string {
	awaited := st.record.Awaited(&st.Region)
	if len(awaited) == 0 {
		return fmt.Sprintf("It waits up to %v for their answers", region.AnswerTime)
	}

	return fmt.Sprintf("It waits for the writes of %s. Fix the links that siloctl status lists. "+
		"Run siloctl remove-region here only for a region that is permanently lost",
		strings.Join(awaited, ", "))
}
