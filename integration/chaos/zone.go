package main

import (
	"context"
	"errors"
	"slices"
	"time"
)

// The method for lost zones.
//
// The fault: all silos of one zone are killed at the same moment. They stay down until calls succeed again, so a cluster
// that needs them cannot pass. Measure and bar are those for stalled disks.

// In both clusters two of the three founders share a zone. Without a spreading by zones, that zone would have most votes.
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
	at := r.locate(ctx, bystanders)
	errs, took := make([]error, len(lost)), make([]time.Duration, len(lost))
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
