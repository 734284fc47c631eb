package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// The method for lost zones.
//
// The fault: all silos of one zone are killed at the same moment. They stay down until calls succeed again, so a cluster
// that needs them cannot pass. Measure and bar are those for stalled disks.
//
// Faults follow each other. A silo that the fault before has replaced gets its vote a moment after it serves, so the fault waits
// until the metrics say that the zone can be lost. It is a violation if they do not within spreadWithin.

const spreadWithin = 10 * time.Second

// In both clusters two of the three bootstrap silos share a zone. Without a spreading by zones, that zone would have most votes.
var (
	fourSilos = []string{"a", "a", "b", "c"}
	sixSilos  = []string{"a", "a", "b", "b", "c", "c"}
)

// replacedWithin is longer than six ledgers wait for a lost zone before they replace their replicas.
const replacedWithin = 70 * time.Second

// loseZone kills the silos of a zone, measures the recovery, and starts them again.
func (r *run) loseZone(ctx context.Context, f fault) error {
	var lost []*member
	for i, s := range r.silos {
		if r.zones[i] == f.Zone {
			s.fault.Lock()
			defer s.fault.Unlock()
			lost = append(lost, s)
		}
	}

	r.awaitSpread(ctx, f.Zone)
	at := r.locate(ctx, bystanders)
	errs := make([]error, len(lost))
	took := make([]time.Duration, len(lost))
	began := time.Now()
	each(len(lost), func(i int) { errs[i] = lost[i].kill() })
	each(len(lost), func(i int) { _, took[i] = r.load.recovery(at, lost[i].number, began, diskTimeout+recoveryWithin) })
	r.say("%s: calls succeed %v after zone %s was lost", r.name, slices.Max(took).Round(time.Millisecond), f.Zone)
	hold(ctx, f.For-time.Since(began))
	each(len(lost), func(i int) { r.revive(ctx, lost[i]) })

	r.mu.Lock()
	defer r.mu.Unlock()

	r.result.AfterZone = append(r.result.AfterZone, slices.Max(took))
	return errors.Join(errs...)
}

// awaitSpread waits until the silos' metrics say that the loss of a zone would stop nothing, and both logs have a leader who says so.
func (r *run) awaitSpread(ctx context.Context, zone string) {
	bounded, cancel := context.WithTimeout(ctx, spreadWithin)
	defer cancel()

	for ; bounded.Err() == nil; hold(bounded, 200*time.Millisecond) {
		report, err := r.load.clients[0].Inspect(bounded, cluster.Inspection{})
		stops := func(s *member) bool { return s.needsZone(bounded, zone) }
		if err == nil && report.Leader != "" && report.LedgerLeader != "" && !slices.ContainsFunc(r.silos, stops) {
			return
		}
	}

	if ctx.Err() == nil {
		r.violate(found(checkSilosStand, "the loss of zone %s would still stop something, %v after all silos are back", zone, spreadWithin))
	}
}

// needsZone asks a silo whether the loss of a zone would stop what it leads. It is true if the silo does not answer.
func (s *member) needsZone(ctx context.Context, zone string) bool {
	p := s.current()
	if p == nil {
		return true
	}
	if err := p.Tell(tellZone + zone); err != nil {
		return true
	}

	select {
	case needs := <-p.needs:
		return needs
	case <-ctx.Done():
		return true
	}
}

// answerZone is the answer of a silo to needsZone.
func answerZone(s *silo.Silo, zone string) string {
	page := httptest.NewRecorder()
	s.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if strings.Contains(page.Body.String(), fmt.Sprintf("\nmartinelli_zone_loss_stops{zone=%q} 0\n", zone)) {
		return saysSpares
	}

	return saysNeeds
}

func afterZone(r *result) []time.Duration { return r.AfterZone }

// losingZones loses each zone of six silos in turn, and kills one silo before that. The cluster has six ledgers, unless
// --ledgers names another number.
func losingZones(ctx context.Context, e *experiment) error {
	var z runs
	defer func() {
		z.sum(e.report, "lost zone")
		requireRecovery(e.report, "lost zone", afterZone, z.result)
	}()

	faults := []fault{
		{Kind: killed, Silo: 3}, {Kind: lostZone, Zone: "a"},
		{Kind: killed, Silo: 5}, {Kind: lostZone, Zone: "b"},
		{Kind: killed, Silo: 1}, {Kind: lostZone, Zone: "c", For: replacedWithin},
	}

	if e.short {
		faults = faults[:2]
	}

	later := len(sixSilos) - silos
	return z.run(ctx, e, &run{zones: sixSilos, spare: later, joined: later, ledgers: 6}, func(r *run) func(context.Context) error {
		return func(ctx context.Context) error {
			return r.underLoad(ctx, func(ctx context.Context) error {
				for _, f := range faults {
					if _, err := r.settled(ctx, bystanders); err != nil {
						return err
					}
					if err := r.make(ctx, f); err != nil {
						return err
					}
				}

				_, err := r.settled(ctx, bystanders) // replicas move back meanwhile
				return err
			})
		}
	})
}
