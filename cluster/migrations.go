package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// Operator.Migrations asks all live silos concurrently, over link.ServiceMigrations. Several silos report the same migration. The
// entry with the worst phase is kept, with the failures from all silos.

// Migration describes how far the stored values of one kind are converted to a new version, or moved to another provider. The
// backfill is the background work that converts or moves them.
//
//	Kind      string
//	Part      string             // the name of a state or a signal, "data" for a saga, or "event" for a stream; "" for a move
//	Version   uint32             // what the values are converted to; 0 for a move, or if Part is copied to the ledger for an index
//	Phase     MigrationPhase     // MigrationWaiting or one of the constants beside it
//	Percent   int                // the share of the slots that are finished
//	Converted int64              // the records that the backfill has converted or moved, without those that grains have saved
//	Failed    int                // the records that failed at their last attempt
//	Failures  []MigrationFailure // the Key and Error of at most ten of those; only for administrators
//	Detail    string             // what the migration waits for, or what to do next
type Migration = link.Migration

// The phases of a [Migration].
const (
	MigrationWaiting = link.MigrationWaiting // usually for silos with another build or Config
	MigrationRunning = link.MigrationRunning
	MigrationFailing = link.MigrationFailing // some values have failed, and are being retried
	MigrationOnUse   = link.MigrationOnUse   // values are converted only on use: no backfill reaches them, so it never finishes
	MigrationDone    = link.MigrationDone
)

// Migrations is what the silos report about the migrations of their builds, and of the moves in their Config.States.
type Migrations struct {
	// All is sorted by kind and part.
	All []Migration `json:"migrations"`
	// Silent lists the silos that are up but did not report, each with the reason. Silos of earlier releases never report.
	Silent []string `json:"silent,omitempty"`
}

// maxFailures is how many failures of a migration are shown.
const maxFailures = 10

// phases go from the worst to the best. Where silos differ, the worse one is shown.
var phases = []link.MigrationPhase{MigrationFailing, MigrationWaiting, MigrationRunning, MigrationOnUse, MigrationDone}

// Migrations asks each silo that is up. Anybody may ask, and administrators are also told the keys that have failed. The error is a
// *NoSilo.
func (o *Operator) Migrations(ctx context.Context) (Migrations, error) {
	r, err := inspect(ctx, nodeOf(o), o.seeds, Inspection{})
	if err != nil {
		return Migrations{}, err
	}

	up := slices.DeleteFunc(r.Silos, func(s SiloReport) bool { return s.State == stateDead || s.State == stateAbsent })
	reported := make([][]Migration, len(up))
	errs := make([]error, len(up))
	var group errgroup.Group
	group.SetLimit(maxConcurrentRequests)

	for i, s := range up {
		group.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, commandTimeout)
			defer cancel()

			var b []byte
			b, errs[i] = nodeOf(o).Request(ctx, s.Addr, link.ServiceMigrations, nil)
			if errs[i] == nil {
				errs[i] = json.Unmarshal(b, &reported[i])
			}

			return nil
		})
	}

	_ = group.Wait() // the errors are in errs
	m := Migrations{All: append([]Migration{}, slices.Concat(reported...)...)}
	for i, err := range errs {
		if err != nil {
			m.Silent = append(m.Silent, fmt.Sprintf("%s: %v", up[i].Addr, err))
		}
	}

	compareNames := func(a, b Migration) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Part, b.Part), cmp.Compare(a.Version, b.Version))
	}
	slices.SortFunc(m.All, func(a, b Migration) int {
		return cmp.Or(compareNames(a, b), cmp.Compare(slices.Index(phases, a.Phase), slices.Index(phases, b.Phase)), cmp.Compare(b.Converted, a.Converted))
	})

	for i := len(m.All) - 1; i > 0; i-- { // each silo knows the failures of its own slots
		if first := &m.All[i-1]; compareNames(*first, m.All[i]) == 0 {
			for _, f := range m.All[i].Failures {
				if len(first.Failures) < maxFailures && !slices.Contains(first.Failures, f) {
					first.Failures = append(first.Failures, f)
				}
			}
		}
	}

	m.All = slices.CompactFunc(m.All, func(a, b Migration) bool { return compareNames(a, b) == 0 })
	return m, nil
}
