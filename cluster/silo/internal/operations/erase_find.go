package operations

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file contains the find step of an erasure. Schemas may lack fields that a grain has stored long ago, so a replica of each
// ledger is scanned for the keys. siloctl passes the results on to the delete step.

// find lists the records of the grains in one ledger.
func (e *erasure) find(ctx context.Context) error {
	ledger, err := e.upToDateLedger(ctx, e.request.Ledger)
	if err != nil {
		return err
	}

	stored, err := findStoredStates(ledger.Scan, e.grains)
	e.Found = make([][]records.Found, len(e.grains))
	for _, key := range stored {
		i := slices.Index(e.grains, key.Grain)
		e.Found[i] = append(e.Found[i], records.Found{Ledger: e.request.Ledger, Number: key.State})
	}

	return err
}

// maxScanGap is how many unwanted states a scan skips on its way to the next key, before a new scan begins at that key.
const maxScanGap = 1 << 15

// findStoredStates returns the keys of the states that a replica stores for the given grains. Starting a scan delays commits, so
// the keys of a kind share one scan. But a kind may be too large to read completely, so a long gap between keys starts a new
// scan.
func findStoredStates(scan func(commit.Range, func(commit.Write) bool) error, grains []wire.ID) (stored []commit.StateKey, _ error) {
	byKind := map[string][]string{}
	for _, id := range grains {
		byKind[id.Kind()] = append(byKind[id.Kind()], id.Key())
	}

	for kind, keys := range byKind {
		slices.Sort(keys)

		// gap counts the unwanted states since the last wanted key. Only a scan that maxScanGap has ended is followed by
		// another.
		for gap := maxScanGap; gap == maxScanGap; {
			r := commit.OfKind(kind)
			r.From = keys[0]
			r.Sorted = true

			gap = 0
			err := scan(r, func(w commit.Write) bool {
				for len(keys) > 0 && keys[0] < w.Key.Grain.Key() {
					keys = keys[1:]
					gap = 0
				}

				switch {
				case len(keys) == 0:
					return false
				case keys[0] == w.Key.Grain.Key():
					stored = append(stored, w.Key)
				default:
					gap++
				}

				return gap < maxScanGap
			})
			if err != nil {
				return nil, err
			}
		}
	}

	return stored, nil
}
