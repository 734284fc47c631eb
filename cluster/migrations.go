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

// Operator.Migrations asks all living silos at once, by link.ServiceMigrations. Several silos report the same migration. The
// entry with the worst phase is kept, with the failures of all.

// Migration says how far the stored values of one kind are converted to a new version, or moved to another provider.
//
//	Kind      string
//	Part      string             // the name of a state or a signal, "data" for a saga, or "event" for a stream; "" for a move
//	Version   uint32             // what the values are converted to; 0 for a move, or with a Part for the copies of an index
//	Phase     MigrationPhase     // MigrationWaiting or one of the constants beside it
//	Percent   int                // the share of the slots that are finished
//	Converted int64              // the records that the backfill has converted or moved, without those that grains have saved
//	Failed    int                // the records that failed at their last try
//	Failures  []MigrationFailure // the Key and Error of ten of those at most; only for administrators
//	Detail    string             // what the migration waits for, or what to do next
type Migration = link.Migration

// The phases of a [Migration].
const (
	MigrationWaiting = link.MigrationWaiting // for silos with another build or Config, as a rule
	MigrationRunning = link.MigrationRunning
	MigrationFailing = link.MigrationFailing // some values have failed, and are tried again
	MigrationOnUse   = link.MigrationOnUse   // no backfill reaches the values, so it never finishes
	MigrationDone    = link.MigrationDone
)

// Migrations is what the silos say of the migrations of their builds, and of the moves in their Config.States.
type Migrations struct {
	// All is sorted by kind and part.
	All []Migration `json:"migrations"`
	// Silent has the silos that are up and did not tell, each with the reason. Earlier releases never do.
	Silent []string `json:"silent,omitempty"`
}

// mostFailures is how many failures of a migration are shown.
const mostFailures = 10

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
	told := make([][]Migration, len(up))
	errs := make([]error, len(up))
	var asks errgroup.Group
	asks.SetLimit(asksAtOnce)

	for i, s := range up {
		asks.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, orderTimeout)
			defer cancel()

			var b []byte
			b, errs[i] = nodeOf(o).Request(ctx, s.Addr, link.ServiceMigrations, nil)
			if errs[i] == nil {
				errs[i] = json.Unmarshal(b, &told[i])
			}

			return nil
		})
	}

	_ = asks.Wait() // the errors are in errs
	m := Migrations{All: append([]Migration{}, slices.Concat(told...)...)}
	for i, err := range errs {
		if err != nil {
			m.Silent = append(m.Silent, fmt.Sprintf("%s: %v", up[i].Addr, err))
		}
	}

	name := func(a, b Migration) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Part, b.Part), cmp.Compare(a.Version, b.Version))
	}
	slices.SortFunc(m.All, func(a, b Migration) int {
		return cmp.Or(name(a, b), cmp.Compare(slices.Index(phases, a.Phase), slices.Index(phases, b.Phase)), cmp.Compare(b.Converted, a.Converted))
	})

	for i := len(m.All) - 1; i > 0; i-- { // each silo knows the failures of its own slots
		if first := &m.All[i-1]; name(*first, m.All[i]) == 0 {
			for _, f := range m.All[i].Failures {
				if len(first.Failures) < mostFailures && !slices.Contains(first.Failures, f) {
					first.Failures = append(first.Failures, f)
				}
			}
		}
	}

	m.All = slices.CompactFunc(m.All, func(a, b Migration) bool { return name(a, b) == 0 })
	return m, nil
}
